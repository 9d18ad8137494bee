"""Members of an earlier release and of this one agree on the leases of a caller that is no user."""

from contextlib import AbstractContextManager, suppress
from itertools import product
from pathlib import Path

import grpc
import pytest

from harness.callers.rpc import Caller, calling
from harness.deadlines import wait_until
from harness.nodes import releases
from harness.nodes.calls import enable_auth, login
from harness.nodes.cluster import page, quorate_cluster
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.versions import CLUSTER_VERSION, CLUSTER_VERSION_OF_LEVEL_0

PATIENT = ("--election-timeout", "3000", "--bcrypt-cost", "4")


def acting(node: Node, token: str) -> AbstractContextManager[Caller]:
    return calling(node.endpoint, (("token", token),))


def deleted_user(node: Node) -> str:
    """Enable auth. Returns the JWT of a user that no longer exists."""
    enable_auth(node, "p", "app")
    token = login(node, "app", "p")
    with acting(node, login(node, "root", "p")) as root:
        root.unary("Auth/UserDelete", rpc.AuthUserDeleteRequest(name="app"))
    return token


def leases(node: Node, token: str) -> set[int]:
    """The leases of a member, once it has applied everything."""
    with acting(node, token) as root:
        root.unary("KV/Range", rpc.RangeRequest(key=b"k"))
        return {lease.ID for lease in root.unary("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases}


def cluster_version(node: Node) -> str:
    with suppress(grpc.RpcError), calling(node.endpoint) as caller:
        return str(caller.unary("Maintenance/Status", rpc.StatusRequest()).storageVersion)
    return ""


@pytest.mark.parametrize(
    ("commit", "version"), [(releases.FIRST, CLUSTER_VERSION_OF_LEVEL_0), (releases.SECOND, CLUSTER_VERSION)]
)
def test_members_of_two_releases_have_the_same_leases(tmp_path: Path, commit: str, version: str) -> None:
    (tmp_path / "secret").write_text("s" * 40)
    jwt = ("--auth-token", f"jwt,priv-key={tmp_path}/secret,sign-method=HS256,ttl=30m")
    with quorate_cluster(2, *jwt, *PATIENT, ready=False) as cluster:
        new, old = cluster.nodes
        old.product = releases.release(commit)
        cluster.start()
        wait_until(lambda: cluster_version(new) == version, f"the cluster version is {version}")
        stranger = deleted_user(new)
        token = login(new, "root", "p")
        for is_restarted, node in product((False, True), cluster.nodes):
            if is_restarted and node is new:  # storage then learns the cluster version from consensus
                new.stop()
                new.start()
                wait_until(lambda: page(new, "/health")[0] == 200, "the member serves again")
            number = 100 * is_restarted + 10 * cluster.nodes.index(node)
            with acting(node, token) as root, acting(node, stranger) as caller:
                root.unary("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=number + 1, TTL=600))
                for name, request in (
                    ("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=number + 1)),
                    ("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=number + 2, TTL=600)),
                ):
                    with suppress(grpc.RpcError):
                        caller.unary(name, request)
            found = leases(new, token)
            assert leases(old, token) == found
            is_refused = node is old and commit == releases.FIRST
            assert {number + 1 if is_refused else number + 2} == found & {number + 1, number + 2}
