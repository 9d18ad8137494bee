"""A process that hangs is noticed and restarted, whichever of the four it is."""

import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from harness.callers.rpc import calling, refusal
from harness.deadlines import wait_until
from harness.nodes.calls import ask
from harness.nodes.cluster import SERVICES, Service, page, service_pid, single_node, wait_restarted
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2 as rpc

WATCH = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k"))
WITHIN_S = 120.0


def hang(service: Service) -> None:
    with single_node() as node:
        assert page(node, "/livez")[0] == 200
        pids = {each: service_pid(node, each) for each in SERVICES}
        with calling(node.endpoint, (("hasleader", "true"),)) as demanding, calling(node.endpoint) as patient:
            streams = [caller.stream("Watch/Watch", [WATCH], WITHIN_S) for caller in (demanding, patient)]
            assert all(next(stream).created for stream in streams)
            os.kill(pids[service], signal.SIGSTOP)
            with pytest.raises(grpc.RpcError) as ended:
                next(streams[0])
            if service == "api":
                assert refusal(ended.value)[0] == "UNAVAILABLE"
            else:
                assert refusal(ended.value) == ("UNAVAILABLE", "etcdserver: no leader")
                expect_reports(node, service)
            wait_restarted(node, service, pids.pop(service))
            wait_until(lambda: page(node, "/livez")[0] == page(node, "/readyz")[0] == 200, "the member is well again")
            if service != "api":
                patient.unary("KV/Put", rpc.PutRequest(key=b"k", value=b"v"))
                assert [b"v"] == [event.kv.value for event in next(streams[1]).events]
        assert pids == {each: service_pid(node, each) for each in pids}
        lines = [json.loads(line) for line in node.log_path.read_text().splitlines()]
        assert [service] == [line["service"] for line in lines if line["msg"] == "service hangs; killing it"]


def expect_reports(node: Node, service: Service) -> None:
    complaint = f"quorate: the {service} process does not respond"
    status = ask(node, "Maintenance/Status", rpc.StatusRequest())
    assert complaint in status.errors
    assert status.header.member_id
    assert status.dbSize, "etcdctl divides by it"
    for path in ("/livez", "/readyz", "/health"):
        code, text = page(node, path)
        assert 503 == code, path
        assert complaint in text, path


def test_each_service_is_reported_and_restarted_when_it_hangs() -> None:
    with ThreadPoolExecutor(len(SERVICES)) as pool:  # at once, because each mostly waits
        list(pool.map(hang, SERVICES))
