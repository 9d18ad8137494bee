"""After a kill under random load, Quorate has the state that etcd recovers from a copy of the same files."""

import random
import shutil
import threading
from contextlib import suppress

import grpc
import pytest

from harness import seeds
from harness.callers.rpc import calling
from harness.deadlines import wait_until
from quorate.proto import auth_pb2
from quorate.proto import rpc_pb2 as rpc
from tests.cluster.swap.etcds import VERSIONS, of_etcd, swap

CALLS = 400
FLAGS = ("--bcrypt-cost=4", "--auth-token-ttl=3600")


def login(caller, name):
    caller.metadata = ()
    token = caller.unary("Auth/Authenticate", rpc.AuthenticateRequest(name=name, password="secret")).token
    caller.metadata = (("token", token),)


class Load(threading.Thread):
    """Random calls of root, and of a guest who may write only some keys. Many of them fail."""

    def __init__(self, node, dice):
        super().__init__(daemon=True)
        self.node, self.dice = node, dice
        self.calls, self.revision, self.is_over = 0, 1, False

    def run(self):
        with calling(self.node.endpoint) as root, calling(self.node.endpoint) as guest:
            login(root, "root")
            login(guest, "guest")
            while not self.is_over:
                self.calls += 1
                caller, (name, request) = (guest, self.plain()) if self.dice.random() < 0.2 else (root, self.any())
                with suppress(grpc.RpcError):
                    self.revision = max(self.revision, caller.unary(name, request).header.revision)

    def key(self):
        return b"%d" % self.dice.randrange(10, 40)

    def put(self):
        dice = self.dice
        return rpc.PutRequest(key=self.key(), value=dice.randbytes(dice.randrange(900)), lease=dice.randrange(6))

    def plain(self):
        if self.dice.random() < 0.8:
            return "KV/Put", rpc.PutRequest(key=self.key(), value=b"guest")
        return "KV/DeleteRange", rpc.DeleteRangeRequest(key=self.key())

    def txn(self, depth=1):
        compare = rpc.Compare(key=self.key(), target=rpc.Compare.VERSION, result=rpc.Compare.LESS, version=3)
        other = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=self.key()))
        if depth:
            other = rpc.RequestOp(request_txn=self.txn(depth - 1))
        return rpc.TxnRequest(compare=[compare], success=[rpc.RequestOp(request_put=self.put())], failure=[other])

    def any(self):
        dice = self.dice
        name, lease = f"n{dice.randrange(3)}", dice.randrange(1, 6)
        permission = auth_pb2.Permission(permType=dice.randrange(3), key=self.key(), range_end=b"5")
        return dice.choice(
            [
                *[("KV/Put", self.put()), ("KV/Txn", self.txn())] * 8,
                *[("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=lease, TTL=3600 + dice.randrange(9)))] * 3,
                ("KV/Put", rpc.PutRequest(key=self.key(), ignore_value=True, ignore_lease=True)),
                ("KV/DeleteRange", rpc.DeleteRangeRequest(key=self.key(), range_end=self.key())),
                ("KV/Compact", rpc.CompactionRequest(revision=max(1, self.revision - 30))),
                ("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease)),
                ("Auth/UserAdd", rpc.AuthUserAddRequest(name=name, password="secret")),
                ("Auth/UserDelete", rpc.AuthUserDeleteRequest(name=name)),
                ("Auth/UserChangePassword", rpc.AuthUserChangePasswordRequest(name=name, password="other")),
                ("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user=name, role="guests")),
                ("Auth/UserRevokeRole", rpc.AuthUserRevokeRoleRequest(name=name, role="guests")),
                ("Auth/RoleAdd", rpc.AuthRoleAddRequest(name=name)),
                ("Auth/RoleDelete", rpc.AuthRoleDeleteRequest(role=name)),
                ("Auth/RoleGrantPermission", rpc.AuthRoleGrantPermissionRequest(name=name, perm=permission)),
            ]
        )


def enable_auth(node):
    some = auth_pb2.Permission(permType=auth_pb2.Permission.READWRITE, key=b"1", range_end=b"3")
    with calling(node.endpoint) as caller:
        for user, role in (("root", "root"), ("guest", "guests")):
            caller.unary("Auth/UserAdd", rpc.AuthUserAddRequest(name=user, password="secret"))
            caller.unary("Auth/RoleAdd", rpc.AuthRoleAddRequest(name=role))
            caller.unary("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user=user, role=role))
        caller.unary("Auth/RoleGrantPermission", rpc.AuthRoleGrantPermissionRequest(name="guests", perm=some))
        caller.unary("Auth/AuthEnable", rpc.AuthEnableRequest())


def state_of(node):
    node.wait_answer("/etcdserverpb.Auth/Authenticate", b"\x0a\x04root\x12\x06secret")
    with calling(node.endpoint) as caller:
        login(caller, "root")
        ask = caller.unary
        header = ask("KV/Put", rpc.PutRequest(key=b"last")).header
        leases = sorted(lease.ID for lease in ask("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases)
        lives = [ask("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)) for lease in leases]
        users, roles = ask("Auth/UserList", rpc.AuthUserListRequest()), ask("Auth/RoleList", rpc.AuthRoleListRequest())
        hashed = ask("Maintenance/HashKV", rpc.HashKVRequest())
        return {
            "header": (header.cluster_id, header.member_id, header.revision),
            "pairs": list(ask("KV/Range", rpc.RangeRequest(key=b"\0", range_end=b"\0")).kvs),
            "hash": (hashed.hash, hashed.compact_revision),
            "leases": [(life.ID, life.grantedTTL, sorted(life.keys)) for life in lives],
            "users": {name: list(ask("Auth/UserGet", rpc.AuthUserGetRequest(name=name)).roles) for name in users.users},
            "roles": {
                name: list(ask("Auth/RoleGet", rpc.AuthRoleGetRequest(role=name)).perm)
                for name in set(roles.roles) - {"root"}
            },
            "auth revision": ask("Auth/AuthStatus", rpc.AuthStatusRequest()).authRevision,
            "members": list(ask("Cluster/MemberList", rpc.MemberListRequest()).members),
        }


@VERSIONS
@pytest.mark.parametrize("database", ["as the kill left it", "from before the load"])
@pytest.mark.parametrize("seed", seeds.series(range(1)))
def test_the_state_is_that_which_etcd_recovers(version, database, seed, tmp_path):
    print("seed", seed)
    is_old = database == "from before the load"
    with of_etcd(version, 1, *FLAGS, *([] if is_old else ["--snapshot-count=50"])) as cluster:
        (node,) = cluster.nodes
        if is_old:
            node.stop()
            shutil.copy(node.data_dir / "member/snap/db", tmp_path / "db")
            cluster.start()
        enable_auth(node)
        load = Load(node, random.Random(seed))
        load.start()
        wait_until(lambda: load.calls > CALLS, "enough calls")
        node.kill()
        load.is_over = True
        load.join()
        if is_old:
            shutil.copy(tmp_path / "db", node.data_dir / "member/snap/db")
        shutil.copytree(node.data_dir, tmp_path / "copy")
        node.start()
        expected = state_of(node)
        node.kill()
        shutil.rmtree(node.data_dir)
        shutil.move(tmp_path / "copy", node.data_dir)
        swap(node)
        found = state_of(node)
        assert expected == found
