"""Several api workers behind one client port behave like one."""

from harness.deadlines import wait_until
from harness.nodes.cluster import page, single_node
from harness.nodes.servers import Node

WORKERS = 3
PUTS = 24  # each on a separate connection, which the kernel assigns to one of the workers


def test_a_scrape_includes_the_counts_of_all_workers() -> None:
    with single_node(f"--api-workers={WORKERS}") as node:
        before = counted(node)  # the fixture has put one key
        for number in range(PUTS):
            assert 200 == page(node, "/v3/kv/put", '{"key": "aw==", "value": "", "lease": "0"}')[0]
            assert counted(node) == before + number + 1


def counted(node: Node) -> int:
    """The count of all workers. A page leaves out workers that are starting or answer late, and reports how many it
    includes.
    """
    text = ""

    def is_whole() -> bool:
        nonlocal text
        _, text = page(node, "/metrics")
        return sample(text, "quorate_api_workers") == WORKERS

    wait_until(is_whole, "a page has the figures of all workers")
    return sample(
        text,
        'grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}',
    )


def sample(text: str, name: str) -> int:
    return sum(int(line.rpartition(" ")[2]) for line in text.splitlines() if line.startswith(f"{name} "))
