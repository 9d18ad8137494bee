"""PyPI's python-etcd, unmodified, over the v2 API: the same outcome with Quorate and with etcd 3.4."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

import pytest

from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from harness.programs import etcd as installed
from quorate.testing.ports import HOST

etcd = pytest.importorskip("etcd", reason="no python-etcd found: `pip install python-etcd`")
auth = pytest.importorskip("etcd.auth")

pytestmark = pytest.mark.clients
WAIT_S = 20


@pytest.fixture(scope="module")
def both() -> Iterator[list[Any]]:
    """A client of etcd and one of Quorate."""
    with ExitStack() as stack:
        products = (servers.etcd(installed.generation("3.4").server), servers.quorate())
        nodes = [stack.enter_context(product_cluster(product, 1, "--enable-v2")).nodes[0] for product in products]
        yield [etcd.Client(host=HOST, port=node.client_port, read_timeout=WAIT_S) for node in nodes]


def keys(client: Any) -> Any:
    client.write("/k/a", "one")
    client.write("/k/b", "two", ttl=100)
    client.write("/k/c/d", "three")
    seen = [(leaf.key, leaf.value, leaf.dir) for leaf in client.read("/k", recursive=True, sorted=True).leaves]
    client.test_and_set("/k/a", "uno", "one")
    for attempt, refusal in (
        (lambda: client.test_and_set("/k/a", "x", "one"), etcd.EtcdCompareFailed),
        (lambda: client.write("/k/a", "x", prevExist=False), etcd.EtcdAlreadyExist),
        (lambda: client.write("/k", "x"), etcd.EtcdNotFile),
        (lambda: client.delete("/k", dir=True), etcd.EtcdDirNotEmpty),
        (lambda: client.read("/missing"), etcd.EtcdKeyNotFound),
        (lambda: client.delete("/"), etcd.EtcdRootReadOnly),
    ):
        with pytest.raises(refusal):
            attempt()
    client.refresh("/k/b", ttl=300)
    return seen, client.read("/k/a").value, client.read("/k/b").ttl > 200, client.delete("/k", recursive=True).action


def watches(client: Any) -> Any:
    with ThreadPoolExecutor() as threads:
        first = client.write("/w/a", "one").modifiedIndex
        client.write("/w/a", "two")
        past = client.watch("/w/a", index=first).value
        now = threads.submit(client.watch, "/w", index=first + 2, recursive=True, timeout=WAIT_S)
        client.delete("/w/a")
        return past, now.result().action, now.result()._prev_node.value


def locks(client: Any) -> Any:
    first, second = etcd.Lock(client, "one"), etcd.Lock(client, "one")
    outcome = [first.acquire(lock_ttl=60), second.acquire(blocking=False, lock_ttl=60), second.is_acquired]
    with ThreadPoolExecutor() as threads:
        waiting = threads.submit(second.acquire, lock_ttl=60, timeout=WAIT_S)
        first.release()
        outcome += [waiting.result(WAIT_S), first.is_acquired, second.is_acquired]
    second.release()
    return outcome


def cluster(client: Any) -> Any:
    (member,) = client.members.values()
    return (
        member["name"],
        client.leader["name"],
        len(client.machines),
        sorted(client.stats),
        client.leader_stats["followers"],
    )


def users(client: Any) -> Any:
    role = auth.EtcdRole(client, "readers")
    role.grant("/open/*", "R")
    role.write()
    user = auth.EtcdUser(client, "ann")
    user.password = "pw"
    user.roles = ["readers"]
    user.write()  # takes the roles from the server's answer; `read` fails with every etcd since 2.2
    outcome = user.names, sorted(user.roles), role.names, role.acls
    user.delete()
    role.delete()
    return outcome


@pytest.mark.parametrize("scenario", [keys, watches, locks, cluster, users])
def test_outcome_is_etcds(both: list[Any], scenario: Callable[[Any], Any]) -> None:
    theirs, ours = (scenario(client) for client in both)
    assert theirs == ours
