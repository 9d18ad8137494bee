"""Permissions with auth enabled: every line of the table, over gRPC and the gateway, on leader and follower, before and
after a restart of each process.
"""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Final

import pytest
from google.protobuf.message import Message

from harness.deadlines import wait_until
from harness.nodes.cluster import Service, restart_service
from harness.nodes.servers import Node
from quorate.proto import auth_pb2, rpc_pb2, v3election_pb2, v3lock_pb2
from quorate.wire import errors
from tests.cluster.guarded import (
    ALICES_LEASE,
    EMPTY_LEASE,
    NOBODY,
    RECIPES_LEASE,
    ROOTS_LEASE,
    USERS,
    WAYS,
    Guarded,
    Refused,
    Way,
    guarded_cluster,
)

READERS: Final = ("root", "alice", "reader")
WRITERS: Final = ("root", "alice", "writer")
BOTH: Final = ("root", "alice")
ROOT: Final = ("root",)
ANY: Final = tuple(USERS)
REFUSALS: Final = frozenset(
    (
        errors.PERMISSION_DENIED.text,
        errors.USER_EMPTY.text,
        errors.INVALID_AUTH_TOKEN.text,
        errors.AUTH_OLD_REVISION.text,
    )
)
IN_ELECTION: Final = v3election_pb2.LeaderKey(name=b"a/e", key=b"a/e/4a", rev=1, lease=RECIPES_LEASE)


@dataclass(frozen=True)
class Case:
    """A call and the users who may make it. `spares` are users whose successful call would disturb the test."""

    name: str
    method: str
    request: Message
    allowed: tuple[str, ...]
    spares: tuple[str, ...] = ()


def ranged(key: bytes, end: bytes = b"", serializable: bool = False, count_only: bool = False) -> rpc_pb2.RangeRequest:
    return rpc_pb2.RangeRequest(key=key, range_end=end, serializable=serializable, count_only=count_only)


def operation(request: Message) -> rpc_pb2.RequestOp:
    match request:
        case rpc_pb2.RangeRequest():
            return rpc_pb2.RequestOp(request_range=request)
        case rpc_pb2.PutRequest():
            return rpc_pb2.RequestOp(request_put=request)
        case rpc_pb2.DeleteRangeRequest():
            return rpc_pb2.RequestOp(request_delete_range=request)
        case rpc_pb2.TxnRequest():
            return rpc_pb2.RequestOp(request_txn=request)
    raise AssertionError(request)


def txn(
    compare: bytes = b"", success: Message | None = None, failure: Message | None = None, compare_end: bytes = b""
) -> rpc_pb2.TxnRequest:
    return rpc_pb2.TxnRequest(
        compare=[rpc_pb2.Compare(key=compare, range_end=compare_end)] if compare else [],
        success=[operation(success)] if success else [],
        failure=[operation(failure)] if failure else [],
    )


PUT_A: Final = rpc_pb2.PutRequest(key=b"a", value=b"1")
PUT_Z: Final = rpc_pb2.PutRequest(key=b"z", value=b"1")
ON_ALICES_LEASE: Final = rpc_pb2.PutRequest(key=b"a/l", lease=ALICES_LEASE)
ON_ROOTS_LEASE: Final = rpc_pb2.PutRequest(key=b"a/l", lease=ROOTS_LEASE)
DELETE_A: Final = rpc_pb2.DeleteRangeRequest(key=b"a/gone", range_end=b"a/h")
KEYS: Final = (
    Case("range of a key", "KV/Range", ranged(b"a"), READERS),
    Case("serializable range", "KV/Range", ranged(b"a", serializable=True), READERS),
    Case("range of all that is granted", "KV/Range", ranged(b"a", b"b"), READERS),
    Case("range beyond what is granted", "KV/Range", ranged(b"a", b"c"), ROOT),
    Case("serializable range beyond", "KV/Range", ranged(b"a", b"c", serializable=True), ROOT),
    Case("range without an end", "KV/Range", ranged(b"a", b"\0"), ROOT),
    Case("count of another key", "KV/Range", ranged(b"z", count_only=True), ROOT),
    Case("put", "KV/Put", PUT_A, WRITERS),
    Case("put of another key", "KV/Put", PUT_Z, ROOT),
    Case("put that shows what was", "KV/Put", rpc_pb2.PutRequest(key=b"a", prev_kv=True), BOTH),
    Case("put on a lease of one's own", "KV/Put", ON_ALICES_LEASE, WRITERS),
    Case("put on a lease with another's key", "KV/Put", ON_ROOTS_LEASE, ROOT, ROOT),
    Case("deletion", "KV/DeleteRange", DELETE_A, WRITERS),
    Case("deletion that shows what was", "KV/DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"a/x", prev_kv=True), BOTH),
    Case("deletion beyond", "KV/DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"a/x", range_end=b"\0"), ROOT, ROOT),
    Case("txn", "KV/Txn", txn(b"a", PUT_A), BOTH),
    Case("txn that only reads", "KV/Txn", txn(b"a", ranged(b"a")), READERS),
    Case("txn that compares another key", "KV/Txn", txn(b"z", PUT_A), ROOT),
    Case("txn that compares a range", "KV/Txn", txn(b"a", ranged(b"a"), compare_end=b"c"), ROOT),
    Case("txn with the other branch", "KV/Txn", txn(b"a", ranged(b"a"), ranged(b"z")), ROOT),
    Case("txn that puts in the other branch", "KV/Txn", txn(b"a", PUT_A, PUT_Z), ROOT),
    Case("txn with a put inside", "KV/Txn", txn(b"a", txn(b"a", PUT_Z)), ROOT),
    Case("txn with a read inside", "KV/Txn", txn(b"a", ranged(b"a"), txn(b"a", ranged(b"a"), ranged(b"z"))), ROOT),
    Case("txn with a compare inside", "KV/Txn", txn(b"a", txn(b"z", ranged(b"a"))), ROOT),
    Case("txn that shows what was", "KV/Txn", txn(success=rpc_pb2.PutRequest(key=b"a", prev_kv=True)), BOTH),
    Case("txn on a lease of one's own", "KV/Txn", txn(success=ON_ALICES_LEASE), WRITERS),
    Case("txn on a lease with another's key", "KV/Txn", txn(success=ON_ROOTS_LEASE), ROOT, ROOT),
    Case("txn within on such a lease", "KV/Txn", txn(success=txn(success=ON_ROOTS_LEASE)), ROOT, ROOT),
    Case("compaction", "KV/Compact", rpc_pb2.CompactionRequest(), ROOT),
)
LEASES: Final = (
    Case("grant", "Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=60), ANY),
    Case("time to live", "Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=ROOTS_LEASE), ANY),
    Case("keys", "Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=ALICES_LEASE, keys=True), READERS),
    Case("others' keys", "Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=ROOTS_LEASE, keys=True), ROOT),
    Case("leases", "Lease/LeaseLeases", rpc_pb2.LeaseLeasesRequest(), ROOT),
    Case("revocation", "Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=ALICES_LEASE), WRITERS, WRITERS),
    Case("revocation of another's", "Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=ROOTS_LEASE), ROOT, ROOT),
    Case("revocation of none", "Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=999), ANY),
)
ALARM: Final = rpc_pb2.AlarmRequest
NODE: Final = (
    Case("members", "Cluster/MemberList", rpc_pb2.MemberListRequest(), ANY),
    Case("new member", "Cluster/MemberAdd", rpc_pb2.MemberAddRequest(peerURLs=["nonsense"]), ROOT),
    Case("removal", "Cluster/MemberRemove", rpc_pb2.MemberRemoveRequest(ID=1), ROOT),
    Case("update", "Cluster/MemberUpdate", rpc_pb2.MemberUpdateRequest(ID=1, peerURLs=["http://h:1"]), ROOT),
    Case("promotion", "Cluster/MemberPromote", rpc_pb2.MemberPromoteRequest(ID=1), ROOT),
    Case("alarms", "Maintenance/Alarm", ALARM(), ANY),
    Case("alarm on", "Maintenance/Alarm", ALARM(action=ALARM.ACTIVATE), ROOT),
    Case("alarm off", "Maintenance/Alarm", ALARM(action=ALARM.DEACTIVATE, alarm=rpc_pb2.NOSPACE), ROOT),
    Case("status", "Maintenance/Status", rpc_pb2.StatusRequest(), ANY),
    Case("defragmentation", "Maintenance/Defragment", rpc_pb2.DefragmentRequest(), ROOT),
    Case("hash", "Maintenance/Hash", rpc_pb2.HashRequest(), ROOT),
    Case("hash of keys", "Maintenance/HashKV", rpc_pb2.HashKVRequest(), ROOT),
    Case("move of the leader", "Maintenance/MoveLeader", rpc_pb2.MoveLeaderRequest(targetID=1), ROOT),
    Case("downgrade", "Maintenance/Downgrade", rpc_pb2.DowngradeRequest(version="nonsense"), ROOT),
)
PERMISSION: Final = auth_pb2.Permission(key=b"k")
MANAGEMENT: Final = (
    Case("auth status", "Auth/AuthStatus", rpc_pb2.AuthStatusRequest(), (*ANY, NOBODY)),
    Case("auth on", "Auth/AuthEnable", rpc_pb2.AuthEnableRequest(), ROOT),
    Case("auth off", "Auth/AuthDisable", rpc_pb2.AuthDisableRequest(), ROOT, ROOT),
    Case("new user", "Auth/UserAdd", rpc_pb2.AuthUserAddRequest(name="bob", password="x"), ROOT),
    Case("own user", "Auth/UserGet", rpc_pb2.AuthUserGetRequest(name="alice"), BOTH),
    Case("users", "Auth/UserList", rpc_pb2.AuthUserListRequest(), ROOT),
    Case("end of a user", "Auth/UserDelete", rpc_pb2.AuthUserDeleteRequest(name="ghost"), ROOT),
    Case("password", "Auth/UserChangePassword", rpc_pb2.AuthUserChangePasswordRequest(name="ghost"), ROOT),
    Case("role to a user", "Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="ghost", role="x"), ROOT),
    Case("role from a user", "Auth/UserRevokeRole", rpc_pb2.AuthUserRevokeRoleRequest(name="ghost", role="x"), ROOT),
    Case("new role", "Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name="bob"), ROOT),
    Case("own role", "Auth/RoleGet", rpc_pb2.AuthRoleGetRequest(role="alice"), BOTH),
    Case("roles", "Auth/RoleList", rpc_pb2.AuthRoleListRequest(), ROOT),
    Case("end of a role", "Auth/RoleDelete", rpc_pb2.AuthRoleDeleteRequest(role="ghost"), ROOT),
    Case(
        "range to a role",
        "Auth/RoleGrantPermission",
        rpc_pb2.AuthRoleGrantPermissionRequest(name="ghost", perm=PERMISSION),
        ROOT,
    ),
    Case("range from a role", "Auth/RoleRevokePermission", rpc_pb2.AuthRoleRevokePermissionRequest(role="ghost"), ROOT),
)
RECIPES: Final = (
    Case("lock", "Lock/Lock", v3lock_pb2.LockRequest(name=b"a/lock", lease=RECIPES_LEASE), BOTH),
    Case("lock elsewhere", "Lock/Lock", v3lock_pb2.LockRequest(name=b"z/lock", lease=RECIPES_LEASE), ROOT, ROOT),
    Case("unlock", "Lock/Unlock", v3lock_pb2.UnlockRequest(key=b"a/lock/4a"), WRITERS),
    Case(
        "campaign",
        "Election/Campaign",
        v3election_pb2.CampaignRequest(name=b"a/e", lease=RECIPES_LEASE, value=b"v"),
        BOTH,
    ),
    Case("leader", "Election/Leader", v3election_pb2.LeaderRequest(name=b"a/e"), READERS),
    Case("proclamation", "Election/Proclaim", v3election_pb2.ProclaimRequest(leader=IN_ELECTION), BOTH),
    Case("resignation", "Election/Resign", v3election_pb2.ResignRequest(leader=IN_ELECTION), BOTH),
)
TABLE: Final = (*KEYS, *LEASES, *NODE, *MANAGEMENT, *RECIPES)


@pytest.fixture(scope="module")
def guarded() -> Iterator[Guarded]:
    with guarded_cluster(3) as made:
        made.tokens["forger"] = "abcdefghijklmnop.1"
        yield made


def judge(guarded: Guarded, way: Way, node: Node) -> None:
    assert [] == misjudged(TABLE, partial(outcome, guarded, way, node))


def misjudged(lines: tuple[Case, ...], attempt: Callable[[str, Case], str]) -> list[str]:
    """Make every call as every user, without a token, and with an invalid token. Returns the wrong outcomes."""
    wrong = []
    for line in lines:
        for user in (*USERS, NOBODY, "forger"):
            if user in line.spares:
                continue
            found = attempt(user, line)
            expected = "may" if user in line.allowed else refusal_of(user)
            if found != expected:
                wrong.append(f"{line.name} as {user}: {found}, not {expected}")
    return wrong


def outcome(guarded: Guarded, way: Way, node: Node, user: str, line: Case) -> str:
    try:
        guarded.call(way, node, user, line.method, line.request)
    except Refused as refused:
        return refused.text if refused.text in REFUSALS else "may"
    return "may"


def refusal_of(user: str) -> str:
    if user == "forger":
        return errors.INVALID_AUTH_TOKEN.text
    return errors.USER_EMPTY.text if user == NOBODY else errors.PERMISSION_DENIED.text


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_every_unary_call_needs_its_documented_permission(guarded: Guarded, way: Way, role: str) -> None:
    judge(guarded, way, guarded.leader() if role == "leader" else guarded.follower())


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_every_stream_needs_its_documented_permission(guarded: Guarded, way: Way, role: str) -> None:
    judge_streams(guarded, way, guarded.leader() if role == "leader" else guarded.follower())


@pytest.mark.parametrize("service", ["storage", "api", "consensus", "watch"])
def test_permissions_and_tokens_survive_a_restart(guarded: Guarded, service: Service) -> None:
    leader, follower = guarded.leader(), guarded.follower()
    for node in (leader, follower):
        restart_service(node, service)
    for node in (leader, follower):
        wait_until(lambda: guarded.is_serving(node), f"{node.name} answers after the restart of its {service}")  # noqa: B023 - called in its turn
    doors = [(way, node) for way in WAYS for node in (leader, follower)]
    with ThreadPoolExecutor(len(doors)) as threads:
        for judged in [threads.submit(judge, guarded, way, node) for way, node in doors]:
            judged.result()
    for way, node in doors:
        judge_streams(guarded, way, node)


def watching(key: bytes, end: bytes = b"") -> rpc_pb2.WatchRequest:
    return rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=key, range_end=end))


def renewing(lease_id: int) -> rpc_pb2.LeaseKeepAliveRequest:
    return rpc_pb2.LeaseKeepAliveRequest(ID=lease_id)


OBSERVE: Final = v3election_pb2.LeaderRequest(name=b"a/e")
STREAMS: Final = (
    Case("watch of a key", "Watch/Watch", watching(b"a"), READERS),
    Case("watch of all that is granted", "Watch/Watch", watching(b"a", b"b"), READERS),
    Case("watch without an end", "Watch/Watch", watching(b"a", b"\0"), ROOT),
    Case("watch of everything", "Watch/Watch", watching(b"", b"\0"), ROOT),
    Case("watch of another key", "Watch/Watch", watching(b"z"), ROOT),
    Case("renewal", "Lease/LeaseKeepAlive", renewing(ALICES_LEASE), WRITERS),
    Case("renewal of another's", "Lease/LeaseKeepAlive", renewing(ROOTS_LEASE), ROOT),
    Case("renewal of an empty one", "Lease/LeaseKeepAlive", renewing(EMPTY_LEASE), ANY),
    Case("renewal of none", "Lease/LeaseKeepAlive", renewing(999), ANY),
    Case("snapshot", "Maintenance/Snapshot", rpc_pb2.SnapshotRequest(), ROOT),
    Case("observation", "Election/Observe", OBSERVE, READERS),
)


def judge_streams(guarded: Guarded, way: Way, node: Node) -> None:
    """Check streaming calls as `judge` does. There is a leader to observe, and a key on the lease."""
    campaign = v3election_pb2.CampaignRequest(name=b"a/e", lease=RECIPES_LEASE, value=b"v")
    guarded.call("grpc", node, "root", "Election/Campaign", campaign)
    guarded.call("grpc", node, "root", "KV/Put", rpc_pb2.PutRequest(key=b"a/leased", lease=ALICES_LEASE))
    assert [] == misjudged(STREAMS, partial(first_word, guarded, way, node))


def first_word(guarded: Guarded, way: Way, node: Node, user: str, line: Case) -> str:
    """Return the first response of a stream. A refused watcher is cancelled with the text of Go's client."""
    try:
        answer = guarded.first(way, node, user, line.method, line.request)
    except Refused as refused:
        return refused.text if refused.text in REFUSALS else f"failed: {refused.text}"
    if line.method != "Watch/Watch" or not answer.canceled:
        return "may"
    assert (answer.created, answer.watch_id) == (True, -1)
    code = {NOBODY: "InvalidArgument", "forger": "Unauthenticated"}.get(user, "PermissionDenied")
    head, _, text = str(answer.cancel_reason).partition(" desc = ")
    assert head == f"rpc error: code = {code}"
    return text


def test_a_renewal_returns_the_time_to_live(guarded: Guarded) -> None:
    for lease_id, ttl_s in ((ALICES_LEASE, 3600), (999, 0)):
        answer = guarded.first("grpc", guarded.follower(), "alice", "Lease/LeaseKeepAlive", renewing(lease_id))
        assert answer.TTL == ttl_s


def test_nested_operations_need_their_permissions(guarded: Guarded) -> None:
    """CVE-2026-33343: reads and writes of another user's keys, nested one and three levels deep, in either branch."""
    for inner in (ranged(b"z"), PUT_Z, rpc_pb2.DeleteRangeRequest(key=b"z"), txn(b"z", ranged(b"a"))):
        once, thrice = txn(success=inner), txn(success=txn(failure=txn(success=inner)))
        for outer in (txn(success=once), txn(failure=once), txn(b"a", thrice), txn(b"a", PUT_A, thrice)):
            for way in WAYS:
                with pytest.raises(Refused, match=errors.PERMISSION_DENIED.text):
                    guarded.call(way, guarded.follower(), "alice", "KV/Txn", outer)
    assert guarded.call("grpc", guarded.leader(), "root", "KV/Txn", txn(success=txn(success=ranged(b"z"))))


def test_members_alarms_and_leases_are_hidden_without_a_login(guarded: Guarded) -> None:
    """CVE-2026-33413: 3.6.0 to 3.6.8 answered these calls for anybody."""
    lease = rpc_pb2.LeaseTimeToLiveRequest(ID=ROOTS_LEASE)
    calls: tuple[tuple[str, Message], ...] = (
        ("Cluster/MemberList", rpc_pb2.MemberListRequest()),
        ("Maintenance/Alarm", ALARM()),
        ("Maintenance/Alarm", ALARM(action=ALARM.ACTIVATE, alarm=rpc_pb2.NOSPACE)),
        ("Maintenance/Status", rpc_pb2.StatusRequest()),
        ("Lease/LeaseLeases", rpc_pb2.LeaseLeasesRequest()),
        ("Lease/LeaseTimeToLive", lease),
        ("Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=60)),
        ("KV/Compact", rpc_pb2.CompactionRequest(revision=1)),
    )
    for method, request in calls:
        for way in WAYS:
            for user, text in ((NOBODY, errors.USER_EMPTY.text), ("forger", errors.INVALID_AUTH_TOKEN.text)):
                with pytest.raises(Refused, match=text):
                    guarded.call(way, guarded.follower(), user, method, request)
    wrong = guarded.call("grpc", guarded.leader(), "root", "Maintenance/Alarm", ALARM())
    assert not rpc_pb2.AlarmResponse.FromString(wrong).alarms


def test_login_and_health_need_no_permission(guarded: Guarded) -> None:
    for node in guarded.cluster.nodes:
        guarded.login(node, "alice")
        assert guarded.grpc(node, "forger").raw("/grpc.health.v1.Health/Check", b"") == b"\x08\x01"
