"""Several api workers behind one client port behave like one."""

import json
import urllib.request

from harness.deadlines import wait_until
from harness.nodes.cluster import quorate_cluster
from harness.nodes.servers import Node

WORKERS = 3
PUTS = 24  # each on a separate connection, which the kernel assigns to one of the workers


def test_a_scrape_includes_the_counts_of_all_workers() -> None:
    with quorate_cluster(1, f"--api-workers={WORKERS}") as cluster:
        node = cluster.nodes[0]
        before = counted(node)  # the fixture has put one key
        for number in range(PUTS):
            asked(node, "/v3/kv/put", json.dumps({"key": "aw==", "value": "", "lease": "0"}).encode())
            assert counted(node) == before + number + 1


def counted(node: Node) -> int:
    """The count of all workers. A page leaves out workers that are starting or answer late, and reports how many it
    includes.
    """
    page = ""

    def is_whole() -> bool:
        nonlocal page
        page = asked(node, "/metrics")
        return sample(page, "quorate_api_workers") == WORKERS

    wait_until(is_whole, "a page has the figures of all workers")
    return sample(
        page,
        'grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}',
    )


def sample(page: str, name: str) -> int:
    return sum(int(line.rpartition(" ")[2]) for line in page.splitlines() if line.startswith(f"{name} "))


def asked(node: Node, path: str, body: bytes | None = None) -> str:
    with urllib.request.urlopen(f"http://{node.endpoint}{path}", body, timeout=10) as answer:
        return str(answer.read().decode())
