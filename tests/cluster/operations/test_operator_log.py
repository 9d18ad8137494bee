"""Each call that changes a cluster, apart from its keys and leases, leaves a line in the log."""

import json
from contextlib import contextmanager

from harness.callers.rpc import FILES, calling
from harness.deadlines import wait_until
from harness.nodes import members
from harness.nodes.cluster import page, quorate_cluster
from quorate.api.http.gateway.routes import ROUTES
from quorate.node.settings.flags import FLAGS
from quorate.proto import rpc_pb2 as rpc

SECRET = "a-password"
# Calls without a line: they read, or change keys and leases.
SILENT = {
    *("Range", "RangeStream", "Put", "DeleteRange", "Txn", "Watch", "Status", "Hash", "HashKV", "MemberList"),
    *("LeaseGrant", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases"),
    *("AuthStatus", "Authenticate", "UserGet", "UserList", "RoleGet", "RoleList"),
    *("Lock", "Unlock", "Campaign", "Proclaim", "Leader", "Observe", "Resign"),
}
STEPS = (
    ("Compact", {"revision": 1, "physical": True}, "finished scheduled compaction"),
    ("Defragment", {}, "finished defragmenting directory"),
    ("Snapshot", {}, "successfully sent database snapshot to client"),
    ("Alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 7}, "alarm raised"),
    ("Alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE", "memberID": 7}, "alarm disarmed"),
    ("MemberAdd", {"peerURLs": ["unix://nobody:1"], "isLearner": True}, "added member"),
    ("MemberUpdate", {"peerURLs": ["unix://nobody:2"]}, "updated member"),
    ("MemberRemove", {}, "removed member"),
    ("UserAdd", {"name": "root", "password": "first"}, "added a user"),
    ("UserChangePassword", {"name": "root", "password": SECRET}, "changed a password of a user"),
    ("RoleAdd", {"name": "app"}, "created a role"),
    ("RoleGrantPermission", {"name": "app", "perm": {"key": "/w=="}}, "granted/updated a permission to a user"),
    ("RoleRevokePermission", {"role": "app", "key": "/w=="}, "revoked a permission on range"),
    ("UserGrantRole", {"user": "root", "role": "app"}, "granted a role to a user"),
    ("UserRevokeRole", {"name": "root", "role": "app"}, "revoked a role from a user"),
    ("RoleDelete", {"role": "app"}, "deleted a role"),
    ("UserGrantRole", {"user": "root", "role": "root"}, "granted a role to a user"),
    ("UserAdd", {"name": "other", "options": {"no_password": True}}, "added a user"),
    ("UserDelete", {"name": "other"}, "deleted a user"),
)
SERVICES = [service for file in FILES for service in file.DESCRIPTOR.services_by_name.values()]
CALLS = {method.name for service in SERVICES if service.name != "Health" for method in service.methods}
PATHS = {route.descriptor.name: path for path, route in ROUTES.items()}


def lines(node, message: str) -> list[dict]:
    found = (json.loads(line) for line in node.log_path.read_text().split("\n")[:-1])
    return [line for line in found if line["msg"] == message]


def test_each_change_and_the_settings_have_a_line() -> None:
    checked = set()

    @contextmanager
    def logged(call: str, *messages: str):
        expected = [len(lines(node, message)) + 1 for message in messages]
        yield
        wait_until(lambda: [len(lines(node, message)) for message in messages] == expected, f"the lines of {call}", 20)
        checked.add(call)

    with quorate_cluster(1, "--log-level=info", "--bcrypt-cost=4", f"--discovery-password={SECRET}") as cluster:
        (node,) = cluster.nodes
        member = {}
        for name, request, message in STEPS:
            with logged(name, message):
                status, answer = page(node, PATHS[name], json.dumps(request | member))
                assert 200 == status, (name, answer)
            if name == "MemberAdd":
                member = {"ID": json.loads(answer)["member"]["ID"]}
        with logged("Downgrade", "reject downgrade request"):
            page(node, PATHS["Downgrade"], '{"action": "ENABLE", "version": "3.6"}')
        with logged("MemberPromote", "promote member"):
            second = members.grow(cluster, node, "second")
        with calling(node.endpoint) as caller:
            with logged("MoveLeader", "leadership transfer starting", "leadership transfer finished"):
                caller.unary("Maintenance/MoveLeader", rpc.MoveLeaderRequest(targetID=second.status()["member_id"]))
            with logged("AuthEnable", "enabled authentication"):
                caller.unary("Auth/AuthEnable", rpc.AuthEnableRequest())
            token = caller.unary("Auth/Authenticate", rpc.AuthenticateRequest(name="root", password=SECRET)).token
            caller.metadata = (("token", token),)
            with logged("AuthDisable", "disabled authentication"):
                caller.unary("Auth/AuthDisable", rpc.AuthDisableRequest())
        assert CALLS - SILENT == checked
        (settings,) = lines(node, "starting an etcd server")
        assert FLAGS.keys() <= settings.keys()
        assert SECRET not in node.log_path.read_text()
