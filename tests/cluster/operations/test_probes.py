"""The pages that machines poll: light from the first call, and with counters that survive restarts."""

import socket
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from harness.deadlines import wait_until
from harness.nodes.cluster import SERVICES, page, restart_service, service_pid
from quorate.api.metrics.page import RESTARTS

PAGES = ("/health", "/livez", "/readyz", "/readyz/non_learner", "/livez/nothing", "/version", "/metrics")


def counters(node) -> dict:
    families = text_string_to_metric_families(page(node, "/metrics")[1])
    counting = (family for family in families if family.type in ("counter", "histogram"))
    return {(one.name, *sorted(one.labels.values())): one.value for family in counting for one in family.samples}


def test_no_probe_loads_the_web_framework(node) -> None:
    maps = Path(f"/proc/{service_pid(node, 'api')}/maps")
    assert [200, 200, 200, 200, 404, 200, 200] == [page(node, path)[0] for path in PAGES]
    assert "pydantic" not in maps.read_text()
    page(node, "/v1/status")
    assert "pydantic" in maps.read_text()


def test_a_small_answer_arrives_in_one_read(node) -> None:
    host, _, port = node.endpoint.removeprefix("http://").rpartition(":")
    for _ in range(50):
        with socket.create_connection((host, int(port)), 30) as connection:
            connection.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert connection.recv(4096).endswith(b"\r\n\r\nok\n")


@pytest.mark.parametrize("service", SERVICES)
def test_no_counter_falls_when_a_process_restarts(node, service) -> None:
    def put() -> bool:
        return page(node, "/v3/kv/put", '{"key": "aw=="}')[0] == 200

    for _ in range(10):
        assert put()
    before = counters(node)
    restart_service(node, service)
    wait_until(put, "a put after the restart")
    wait_until(lambda: counters(node)[RESTARTS, service] > before[RESTARTS, service], "the new process runs")
    unlabelled = {name for name in before if len(name) == 1}  # a label appears with its first use
    wait_until(lambda: counters(node).keys() >= unlabelled, "the metrics of all processes")
    after = counters(node)
    assert {} == {name: (value, after[name]) for name, value in before.items() if after.get(name, value) < value}
    assert before[RESTARTS, service] + 1 == after[RESTARTS, service]
    assert before["etcd_mvcc_put_total",] < after["etcd_mvcc_put_total",]
