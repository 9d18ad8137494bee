"""Each call that changes a cluster, apart from its keys and leases, leaves a line in the log."""

import json

from harness.deadlines import wait_until
from harness.nodes.cluster import page, quorate_cluster
from quorate.api.http.gateway.routes import ROUTES
from quorate.node.settings.flags import FLAGS

SECRET = "a-password"
# Calls without a line: they read, or change keys and leases.
SILENT = {
    *("Range", "RangeStream", "Put", "DeleteRange", "Txn", "Watch", "Status", "Hash", "HashKV", "MemberList"),
    *("LeaseGrant", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases"),
    *("AuthStatus", "Authenticate", "UserGet", "UserList", "RoleGet", "RoleList"),
    *("Lock", "Unlock", "Campaign", "Proclaim", "Leader", "Observe", "Resign"),
}
NEED_OTHERS = {"MemberPromote", "MoveLeader", "Downgrade"}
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
    ("AuthEnable", {}, "enabled authentication"),
)
PATHS = {route.descriptor.name: path for path, route in ROUTES.items()}


def lines(node, message: str) -> list[dict]:
    found = (json.loads(line) for line in node.log_path.read_text().split("\n")[:-1])
    return [line for line in found if line["msg"] == message]


def test_every_call_is_known_to_be_logged_or_silent() -> None:
    assert set() == PATHS.keys() - SILENT - NEED_OTHERS - {name for name, _, _ in STEPS} - {"AuthDisable"}


def test_each_change_and_the_settings_have_a_line() -> None:
    with quorate_cluster(1, "--log-level=info", "--bcrypt-cost=4", f"--discovery-password={SECRET}") as cluster:
        (node,) = cluster.nodes
        member = {}
        for name, request, message in STEPS:
            before = len(lines(node, message))
            status, answer = page(node, PATHS[name], json.dumps(request | member))
            assert 200 == status, (name, answer)
            if name == "MemberAdd":
                member = {"ID": json.loads(answer)["member"]["ID"]}
            wait_until(lambda: len(lines(node, message)) == before + 1, message, 20)  # noqa: B023 - it is called at once
        (settings,) = lines(node, "starting an etcd server")
        assert FLAGS.keys() <= settings.keys()
        assert SECRET not in node.log_path.read_text()
