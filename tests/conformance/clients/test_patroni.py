"""Debian's Patroni keeps PostgreSQL's leader key in a three-node Quorate, over the JSON gateway.

Takes more than a minute, mostly for PostgreSQL, so only `make clients` runs it.
"""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import quorate_cluster
from harness.nodes.secure import secured_cluster
from quorate.client import Client, methods
from quorate.proto import auth_pb2
from quorate.proto import rpc_pb2 as rpc
from tests.conformance.clients import patroni

TTL_S: Final = 10
LOOP_WAIT_S: Final = 2
DYNAMIC: Final[dict[str, Any]] = {
    "ttl": TTL_S,
    "loop_wait": LOOP_WAIT_S,
    "retry_timeout": 3,
    "postgresql": {"use_pg_rewind": True, "use_slots": True, "parameters": {"wal_keep_size": "64MB"}},
}
PROMOTED_AFTER_EXPIRY_S: Final = 15.0
STARTED_WITHIN_S: Final = 90.0

pytestmark = [
    pytest.mark.clients,
    pytest.mark.skipif(bool(patroni.missing()), reason=patroni.missing()),
    pytest.mark.timeout(400),
]


@pytest.fixture
def cluster() -> Iterator[servers.Cluster]:
    with quorate_cluster(3) as started:
        yield started


@contextmanager
def replicating_pair(cluster: servers.Cluster, **reach: str | bool) -> Iterator[tuple[patroni.Member, patroni.Member]]:
    """A leader, and a replica that has replicated the leader's data."""
    with patroni.patroni_members(cluster.endpoints, ("alpha", "beta"), DYNAMIC, **reach) as (first, second):
        first.start()
        wait_until(first.is_leader, "the first member leads", STARTED_WITHIN_S)
        second.start()
        wait_until(second.is_replica, "the second member follows", STARTED_WITHIN_S)
        first.sql("create table kept (word text)")
        keep(first, second, "before")
        yield first, second


def keep(leader: patroni.Member, replica: patroni.Member, word: str) -> None:
    """Write a word and wait until the replica has it."""
    leader.sql(f"insert into kept values ('{word}')")
    wait_until(lambda: word in replica.words(), f"{word} is replicated", STARTED_WITHIN_S)


def kill_and_wait_for_promotion(killed: patroni.Member, survivor: patroni.Member) -> None:
    """The survivor must lead after the dead member's lease has expired and Patroni has run its next round."""
    killed.kill()
    wait_until(survivor.is_leader, "the survivor leads", TTL_S + PROMOTED_AFTER_EXPIRY_S)


def test_the_other_member_is_promoted_when_the_leader_is_killed(cluster: servers.Cluster) -> None:
    with replicating_pair(cluster) as (first, second):
        kill_and_wait_for_promotion(first, second)
        first.start()
        wait_until(first.is_replica, "the killed one follows the new leader", STARTED_WITHIN_S)
        keep(second, first, "after")
        assert ["before", "after"] == first.words()


def test_the_other_member_is_promoted_over_the_v2_api() -> None:
    with quorate_cluster(3, "--enable-v2") as cluster, replicating_pair(cluster, section="etcd") as (first, second):
        kill_and_wait_for_promotion(first, second)
        first.start()
        wait_until(first.is_replica, "the killed one follows the new leader", STARTED_WITHIN_S)
        keep(second, first, "after")
        assert ["before", "after"] == first.words()
        assert not Client(cluster.endpoints).get_prefix("/service/").kvs


def test_patroni_continues_with_any_node_down_and_with_auth(cluster: servers.Cluster) -> None:
    grant_patroni(cluster)
    with replicating_pair(cluster, username="patroni", password="secret", use_proxies=True) as (
        first,
        second,
    ):
        for dead in cluster.nodes:
            dead.kill()
            alive = [node.endpoint for node in cluster.nodes if node is not dead]
            with Client(alive, user="root", password="secret", timeout_s=30) as root:
                revision = status_revision(root)
                keep(first, second, dead.name)
                wait_until(lambda: status_revision(root) > revision, "the leader reports its position", TTL_S)  # noqa: B023 - called in its turn
            if dead is not cluster.nodes[-1]:
                dead.start()
                with Client([dead.endpoint], user="root", password="secret", timeout_s=30) as root:
                    root.get("linearizable reads are served again")
        timeline = first.state()["timeline"]
        assert [True, True, 1] == [first.is_leader(), second.is_replica(), timeline]
        kill_and_wait_for_promotion(first, second)
        assert ["before", *(node.name for node in cluster.nodes)] == second.words()


@pytest.mark.skipif(not patroni.IDNA.exists(), reason="Debian's urllib3 lacks idna: `apt-get install python3-idna`")
def test_patroni_connects_with_its_certificate(directory_for_all: Path) -> None:
    with secured_cluster(directory_for_all, 3) as secured:
        Path(secured.key).chmod(0o644)
        files = {"cacert": str(secured.authority.ca_file), "cert": secured.cert, "key": secured.key}
        with replicating_pair(secured.cluster, protocol="https", **files) as (first, second):
            kill_and_wait_for_promotion(first, second)
            assert ["before"] == second.words()


@pytest.fixture
def directory_for_all() -> Iterator[Path]:
    """A directory that the user postgres can enter, unlike those of pytest."""
    with tempfile.TemporaryDirectory(prefix="certificates-") as name:
        Path(name).chmod(0o755)
        yield Path(name)


def grant_patroni(cluster: servers.Cluster) -> None:
    """Enable auth. The user patroni may access only Patroni's prefix."""
    with Client(cluster.endpoints) as root:
        for user in ("root", "patroni"):
            root.call(methods.USER_ADD, rpc.AuthUserAddRequest(name=user, password="secret"))
            root.call(methods.ROLE_ADD, rpc.AuthRoleAddRequest(name=user))
            root.call(methods.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user=user, role=user))
        service = auth_pb2.Permission(permType=auth_pb2.Permission.READWRITE, key=b"/service/", range_end=b"/service0")
        root.call(methods.ROLE_GRANT_PERMISSION, rpc.AuthRoleGrantPermissionRequest(name="patroni", perm=service))
        root.call(methods.AUTH_ENABLE, rpc.AuthEnableRequest())


def status_revision(root: Client) -> int:
    """Revision of the leader's last report about its database."""
    kvs = root.get(f"/service/{patroni.SCOPE}/status").kvs
    return kvs[0].mod_revision if kvs else 0
