"""npm's etcd3, unmodified, over Node's own HTTP/2 (grpc-js): the same results with Quorate and with real etcd."""

from typing import Any, Final

import pytest

from harness.nodes import servers
from harness.nodes.cluster import quorate_cluster
from tests.conformance import npm
from tests.conformance.clients.programs import etcdctl_holding

EXPECTED: Final[dict[str, Any]] = {
    "kv": {
        "text": "1",
        "number": 1,
        "bytes": [0, 255],
        "missing": None,
        "descending": ["kv/b", "kv/a"],
        "limited": {"kv/a": "1"},
        "count": 2,
        "deleted": "2",
        "left": [],
    },
    "txn": {"succeeded": [True, False], "deleted": "1", "buyer": "me"},
    "stm": 10,
    "watch": {
        "seen": [
            ["put", "watch/a", "old", None],
            ["put", "watch/a", "new", "old"],
            ["delete", "watch/a", "", "new"],
            ["put", "watch/last", "", None],
        ],
        "filtered": "watch/a",
    },
    "lease": {"renewed": "3", "once": "3", "attached": True, "left": [], "failure": "EtcdLeaseInvalidError"},
    "lock": {"refused": True, "result": "done", "left": []},
    "election": {"leaders": ["first", "still first", "second"], "asked": "second", "left": None},
    "volume": {"small": True, "large": 3},
    "errors": [
        ["GRPCOutOfRangeError", "11 OUT_OF_RANGE: etcdserver: mvcc: required revision is a future revision"],
        ["GRPCInvalidArgumentError", "3 INVALID_ARGUMENT: etcdserver: key is not provided"],
        [
            "EtcdLeaseInvalidError",
            "Lease 5 NOT_FOUND: etcdserver: requested lease not found is expired or revoked",
        ],
    ],
    "users": {
        "seen": "1",
        "failures": [
            "7 PERMISSION_DENIED: etcdserver: permission denied",
            "3 INVALID_ARGUMENT: etcdserver: authentication failed, invalid user ID or password",
        ],
    },
}


@pytest.fixture(scope="module", params=["quorate", pytest.param("etcd", marks=pytest.mark.clients)])
def product(request: pytest.FixtureRequest) -> servers.Product:
    return servers.product(request.param)


@pytest.mark.parametrize("scenario", EXPECTED)
def test_outcome_equals_etcds(node: servers.Node, scenario: str) -> None:
    with npm.run(scenario, [node.endpoint]) as program:
        assert EXPECTED[scenario] == program.next()


def test_cluster_and_status(node: servers.Node) -> None:
    with npm.run("cluster", [node.endpoint]) as program:
        assert {"members": [[f"http://{node.endpoint}"]], "leads": True, "version": "3"} == program.next()


def test_its_candidates_share_one_queue_with_those_of_etcdctl(node: servers.Node) -> None:
    with (
        etcdctl_holding(node.endpoint, "elect", "election/mixed", "from etcdctl") as first,
        npm.run("candidate", [node.endpoint]) as second,
    ):
        assert "waiting" == second.next()
        first.terminate()
        assert "elected" == second.next()
        second.tell("resign")
        assert "resigned" == second.next()


@pytest.mark.clients
def test_puts_and_watches_continue_when_a_node_dies() -> None:
    with quorate_cluster(3) as cluster, npm.run("relay", cluster.endpoints) as program:
        assert "ready" == program.next()
        words = [f"word{number}" for number in range(6)]
        for number, word in enumerate(words):
            if number == 2:
                cluster.leader().kill()
            program.tell(word)
            assert word == program.next()
        program.hang_up()
        assert words == program.next()
