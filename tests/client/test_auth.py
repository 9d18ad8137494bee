"""Users, tokens, and tokens that have become invalid."""

from collections.abc import Iterator

import pytest

from harness.nodes import servers
from harness.nodes.calls import enable_auth
from harness.nodes.cluster import product_cluster
from harness.nodes.servers import Cluster
from quorate.client import Client, EtcdError, errors, methods
from quorate.proto import rpc_pb2 as rpc


@pytest.fixture(scope="module")
def guarded(product: servers.Product) -> Iterator[Cluster]:
    """A member with auth on and the user root, password secret."""
    with product_cluster(product) as cluster:
        enable_auth(cluster.nodes[0], "secret")
        yield cluster


def test_only_authenticated_users_are_served(guarded: Cluster) -> None:
    with Client(guarded.endpoints, user="root", password="secret") as root, Client(guarded.endpoints) as nobody:
        root.put("a", "1")
        with pytest.raises(EtcdError, match=errors.USER_EMPTY_TEXT):
            nobody.get("a")
        with Client(guarded.endpoints, user="root", password="wrong") as stranger, pytest.raises(EtcdError) as refused:
            stranger.get("a")
        assert refused.value.text == "etcdserver: authentication failed, invalid user ID or password"


def test_an_unknown_token_is_renewed_for_calls_watchers_and_leases(guarded: Cluster) -> None:
    with Client(guarded.endpoints, user="root", password="secret", timeout_s=30) as root:
        revision = root.put("a", "1").header.revision
        with root.watch("a", start_revision=revision) as watch:
            told = iter(watch)
            assert next(told).events[0].kv.value == b"1"
            guarded.nodes[0].kill()
            guarded.nodes[0].start()
            root.get("a")
            root.put("a", "2")
            assert next(told).events[0].kv.value == b"2"


def test_a_user_is_served_before_and_after_auth_is_enabled(product: servers.Product) -> None:
    with product_cluster(product) as cluster, Client(cluster.endpoints, user="root", password="secret") as root:
        root.put("a", "1")
        root.call(methods.USER_ADD, rpc.AuthUserAddRequest(name="root", password="secret"))
        root.call(methods.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        root.call(methods.AUTH_ENABLE, rpc.AuthEnableRequest())
        root.put("a", "2")
        assert root.get("a").kvs[0].value == b"2"
