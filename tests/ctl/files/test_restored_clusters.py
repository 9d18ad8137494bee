"""Backups of running nodes, of Quorate and of etcd, restored as clusters that serve the same data."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from harness.nodes import servers
from harness.nodes.cluster import product_cluster, quorate_cluster
from harness.nodes.servers import Cluster, Node, restore_flags
from quorate.client import Client, CompactedError, EtcdError, methods
from quorate.client.txn import Txn, put
from quorate.ctl import quoratectl
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.auth_pb2 import Permission
from tests.ctl.importing import etcds
from tests.ctl.offline import assert_refused, utl, utl_ok


def fill(client: Client) -> int:
    """Write keys, history, a compaction, a lease and a user. Returns the last revision."""
    for number in range(5):
        client.put(f"k{number}", f"v{number}")
    client.put("k1", "again")
    client.delete("k2")
    lease = client.grant(1000, lease_id=77)
    client.put("leased", "x", lease=lease.ID)
    client.compact(client.put("k3", "late").header.revision - 3)
    return client.put("last", "1").header.revision


def save(node: Node, path: Path) -> None:
    assert quoratectl.run(["--endpoints", node.endpoint, "snapshot", "save", str(path)]) == 0


@contextmanager
def restored(image: Path, *flags: str, size: int = 1) -> Iterator[Cluster]:
    """A new cluster of Quorate that was started from the image."""
    with quorate_cluster(size, ready=False) as cluster:
        for node in cluster.nodes:
            utl_ok("snapshot", "restore", image, *restore_flags(node.flags), *flags)
        cluster.start()
        yield cluster


@pytest.fixture(
    scope="module", params=[servers.quorate(), *etcds()], ids=lambda product: f"{product.name}-{product.version[:6]}"
)
def product(request: pytest.FixtureRequest) -> servers.Product:
    return request.param


class Saved(NamedTuple):
    """A backup of a filled store, and that store's state."""

    image: Path
    revision: int
    hashed: rpc.HashKVResponse
    everything: rpc.RangeResponse


@pytest.fixture(scope="module")
def saved(product: servers.Product, tmp_path_factory: pytest.TempPathFactory) -> Saved:
    image = tmp_path_factory.mktemp("saved") / "image.db"
    with product_cluster(product) as old, Client(old.endpoints) as client:
        revision = fill(client)
        save(old.nodes[0], image)
        return Saved(image, revision, client.call(methods.HASH_KV, rpc.HashKVRequest()), client.get_prefix(""))


def test_a_restored_cluster_has_the_same_keys_history_and_leases(saved: Saved) -> None:
    image, revision, hashed, before = saved
    status = json.loads(utl("snapshot", "status", image, "-w", "json").stdout)
    assert (status["revision"], status["totalKey"]) == (revision, len(before.kvs))
    found = json.loads(utl("hashkv", image, "-w", "json").stdout)
    assert found == {"hash": hashed.hash, "hashRevision": revision, "compactRevision": hashed.compact_revision}
    with restored(image, size=3) as cluster, Client(cluster.endpoints, timeout_s=20) as client:
        after = client.get_prefix("", revision=revision)
        assert [kv.SerializeToString() for kv in after.kvs] == [kv.SerializeToString() for kv in before.kvs]
        assert client.get("k3", revision=revision - 2).kvs[0].value == b"v3"
        assert client.time_to_live(77, keys=True).keys == [b"leased"]
        assert len(client.call(methods.MEMBER_LIST, rpc.MemberListRequest()).members) == 3
        again = client.call(methods.HASH_KV, rpc.HashKVRequest(revision=revision))
        assert again.hash == hashed.hash
        client.put("k1", "new")


def test_a_restore_keeps_users_roles_passwords_and_many_revisions(product: servers.Product, tmp_path: Path) -> None:
    image, rounds = tmp_path / "image.db", 40
    with product_cluster(product) as old, Client(old.endpoints) as client:
        for number in range(rounds):
            client.commit(Txn().then(*(put(f"k{key}", f"{number}") for key in range(100))))
        client.delete("k7")
        end = client.get("k1").header.revision
        for user, role in (("root", "root"), ("alice", "app")):
            client.call(methods.ROLE_ADD, rpc.AuthRoleAddRequest(name=role))
            client.call(methods.USER_ADD, rpc.AuthUserAddRequest(name=user, password=f"{user}'s"))
            client.call(methods.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user=user, role=role))
        permission = Permission(permType=Permission.READ, key=b"k1", range_end=b"k2")
        client.call(methods.ROLE_GRANT_PERMISSION, rpc.AuthRoleGrantPermissionRequest(name="app", perm=permission))
        save(old.nodes[0], image)
    refused_when_altered(image, tmp_path / "altered")
    with restored(image) as cluster:
        with Client(cluster.endpoints) as client:
            for number in (0, rounds // 2, rounds - 1):
                then = client.get_prefix("k", revision=end - rounds + number)
                assert {kv.value for kv in then.kvs} == {b"%d" % number}
            client.call(methods.AUTH_ENABLE, rpc.AuthEnableRequest())
        with Client(cluster.endpoints, user="alice", password="alice's") as alice:
            assert alice.get("k1").kvs[0].version == rounds
            with pytest.raises(EtcdError, match="permission denied"):
                alice.get("k2")
        with Client(cluster.endpoints, user="root", password="root's") as root:
            assert root.call(methods.USER_LIST, rpc.AuthUserListRequest()).users == ["alice", "root"]


def refused_when_altered(image: Path, directory: Path) -> None:
    whole = image.read_bytes()
    altered = bytearray(whole)
    altered[len(whole) // 2] ^= 1
    other = image.with_name("altered.db")
    for content, text in (
        (bytes(altered), "expected sha256 ["),
        (whole[: len(whole) // 2 // 4096 * 4096], "it is cut off"),
        (whole[:-32], "snapshot missing hash"),
        (whole[:-4096], "it is cut off"),
    ):
        other.write_bytes(content)
        refused = utl("snapshot", "restore", other, "--data-dir", directory)
        assert_refused(refused, text)
        assert not (directory / "member").exists()
    other.write_bytes(whole[:-32])
    assert utl("snapshot", "restore", other, "--data-dir", directory, "--skip-hash-check").exit_code == 0


def test_a_bumped_revision_makes_watchers_read_again(saved: Saved) -> None:
    image, revision, *_ = saved
    with restored(image, "--bump-revision", "1000", "--mark-compacted") as cluster, Client(cluster.endpoints) as client:
        assert client.get("last").header.revision > revision + 1000
        assert client.get("k1").kvs[0].value == b"again"
        with pytest.raises(CompactedError):
            client.get("k1", revision=revision)
        with client.watch("k1", start_revision=revision) as watch, pytest.raises(CompactedError):
            next(iter(watch))
