"""Commands that the twin does not cover: alarms, quota, auth, maintenance, headers and malformed requests."""

from pathlib import Path
from typing import Any

import pytest

from quorate.proto import auth_pb2, rpc_pb2
from quorate.storage.machine.apply import EXPIRE, UnknownCommand
from quorate.storage.machine.headers import MALFORMED, failed
from quorate.wire import errors
from quorate.wire.identity import Caller, TokenGrant
from quorate.wire.messages import STORAGE_WORKER, Op, Origin, chunks_of, pack_chunk, pack_command
from quorate.wire.requests import PUT_COST_BYTES, check_txn, txn_cost
from tests.refusals import fails
from tests.storage.guarded import Guarded
from tests.storage.member import CLUSTER_ID, MEMBER_ID, ORIGIN, Member, command

ABSENT = rpc_pb2.Compare(key=b"absent", target=rpc_pb2.Compare.VERSION, version=1)  # this compare is false

ALARM = rpc_pb2.AlarmRequest


def alarm(member: Member, action: Any, kind: Any, member_id: int = MEMBER_ID) -> list[tuple[int, int]]:
    response = member.apply(Op.ALARM, ALARM(action=action, memberID=member_id, alarm=kind))
    return [(each.memberID, each.alarm) for each in response.alarms]


def error_ids(member: Member, *commands: bytes, origin: Origin = ORIGIN) -> list[int]:
    """Apply one chunk, whose results must all be final."""
    (chunk,) = chunks_of(pack_chunk(origin, 0, list(commands)))
    return [result[0] for result in member.applier.chunk(chunk)]


def put_txn(key: bytes) -> rpc_pb2.TxnRequest:
    txn = rpc_pb2.TxnRequest()
    txn.success.add().request_put.key = key
    return txn


# --- alarms and quota ------------------------------------------------------------------------------------------------


def test_alarms_are_switched_listed_and_kept_over_a_restart(member: Member) -> None:
    assert [(MEMBER_ID, rpc_pb2.NOSPACE)] == alarm(member, ALARM.ACTIVATE, rpc_pb2.NOSPACE)
    assert [(MEMBER_ID, rpc_pb2.NOSPACE)] == alarm(member, ALARM.ACTIVATE, rpc_pb2.NOSPACE)
    assert [] == alarm(member, ALARM.ACTIVATE, rpc_pb2.NONE)
    alarm(member, ALARM.ACTIVATE, rpc_pb2.CORRUPT, 1)
    member.commit_and_restart()
    assert [(MEMBER_ID, rpc_pb2.NOSPACE), (1, rpc_pb2.CORRUPT)] == alarm(member, ALARM.GET, rpc_pb2.NONE)
    assert [(1, rpc_pb2.CORRUPT)] == alarm(member, ALARM.GET, rpc_pb2.CORRUPT)
    assert [(1, rpc_pb2.CORRUPT)] == alarm(member, ALARM.DEACTIVATE, rpc_pb2.CORRUPT, 1)
    assert [] == alarm(member, ALARM.DEACTIVATE, rpc_pb2.CORRUPT, 1)


def test_without_space_only_commands_that_free_some_are_accepted(member: Member) -> None:
    member.put(b"a")
    member.grant(1, 10)
    alarm(member, ALARM.ACTIVATE, rpc_pb2.NOSPACE)
    fails(errors.NO_SPACE, member.put, b"a", b"v")
    fails(errors.NO_SPACE, member.put, b"a", prev_kv=True)
    fails(errors.NO_SPACE, member.apply, Op.TXN, put_txn(b"a"))
    fails(errors.NO_SPACE, member.apply, Op.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=2, TTL=10))
    assert 1 == member.range(b"a").count
    assert 1 == member.delete(b"a").deleted
    member.apply(Op.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=1))
    member.apply(Op.TXN, rpc_pb2.TxnRequest())
    member.compact(3)
    alarm(member, ALARM.DEACTIVATE, rpc_pb2.NOSPACE)
    member.put(b"a")


def test_a_corrupt_cluster_accepts_no_changes(member: Member) -> None:
    member.put(b"a")
    alarm(member, ALARM.ACTIVATE, rpc_pb2.CORRUPT)
    fails(errors.CORRUPT, member.put, b"a")
    fails(errors.CORRUPT, member.delete, b"a")
    fails(errors.CORRUPT, member.apply, Op.TXN, put_txn(b"a"))
    fails(errors.CORRUPT, member.compact, 2)
    fails(errors.CORRUPT, member.apply, Op.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=2, TTL=10))
    assert 1 == member.range(b"a").count


def test_in_a_corrupt_cluster_no_lease_expires(member: Member) -> None:
    member.grant(1, 10)
    member.put(b"a", lease=1)
    expire = [pack_command(Op.LEASE_EXPIRE, EXPIRE.pack(1, 1))]
    alarm(member, ALARM.ACTIVATE, rpc_pb2.CORRUPT)
    member.apply_all(expire, STORAGE_WORKER)
    assert 1 == member.range(b"a").count
    alarm(member, ALARM.DEACTIVATE, rpc_pb2.CORRUPT)
    member.apply_all(expire, STORAGE_WORKER)
    assert 0 == member.range(b"a").count


def test_a_put_that_reaches_the_quota_is_applied_but_gets_an_error(tmp_path: Path) -> None:
    member = Member(tmp_path / "db", quota_bytes=200_000)

    def fill() -> None:
        for number in range(100):
            member.put(b"k%d" % number, b"v" * 10_000)

    fails(errors.NO_SPACE, fill)
    assert member.state.space.wants_alarm
    store = member.state.store
    assert store.revision == len(store.index.live) + 1 == len(member.log) + 1
    member.close()


def test_an_alarm_of_an_unknown_kind_is_rejected(member: Member) -> None:
    fails(errors.UNKNOWN_ALARM, alarm, member, ALARM.ACTIVATE, 125)
    assert [] == alarm(member, ALARM.DEACTIVATE, 125)
    assert [] == alarm(member, ALARM.GET, rpc_pb2.NONE)


def test_storage_also_rejects_a_pair_without_a_key(member: Member) -> None:
    """api rejects such a put first. An entry from another member could still create a record that nobody can read."""
    fails(errors.EMPTY_KEY, member.put, b"")
    fails(errors.EMPTY_KEY, member.put, b"", b"value")
    fails(errors.EMPTY_KEY, member.apply, Op.TXN, put_txn(b""))
    assert 1 == member.state.store.revision


def test_an_alarm_stops_the_commands_behind_it_in_the_same_chunk(member: Member) -> None:
    request = ALARM(action=ALARM.ACTIVATE, memberID=1, alarm=rpc_pb2.NOSPACE)
    assert errors.NO_SPACE.id == error_ids(member, command(Op.ALARM, request), command(Op.PUT, b"\x0a\x01a"))[1]


@pytest.mark.parametrize("kept", ["ignore_value", "ignore_lease"])
@pytest.mark.parametrize("is_nested", [False, True])
def test_ignore_value_fails_for_a_key_deleted_in_the_transaction(member: Member, kept: str, is_nested: bool) -> None:
    """etcd's check misses a deletion of all keys from a key on before such a put, and all its members panic."""
    member.put(b"a", b"1")
    txn = rpc_pb2.TxnRequest()
    branch = txn.success.add().request_txn.success if is_nested else txn.success
    branch.add().request_delete_range.CopyFrom(rpc_pb2.DeleteRangeRequest(key=b"a", range_end=b"\0"))
    txn.success.add().request_put.CopyFrom(rpc_pb2.PutRequest(key=b"a", **{kept: True}))  # type: ignore[arg-type]
    check_txn(txn)
    fails(errors.KEY_NOT_FOUND, member.apply, Op.TXN, txn)
    assert 1 == member.range(b"a").count
    del txn.success[:]
    txn.success.add().request_delete_range.CopyFrom(rpc_pb2.DeleteRangeRequest(key=b"a", range_end=b"A"))
    txn.success.add().request_put.CopyFrom(rpc_pb2.PutRequest(key=b"a", **{kept: True}))  # type: ignore[arg-type]
    assert 2 == len(member.apply(Op.TXN, txn).responses)


# --- headers and malformed requests ----------------------------------------------------------------------------------


def test_a_header_has_member_revision_and_term(member: Member) -> None:
    header = member.put(b"a", b"v").header
    assert (CLUSTER_ID, MEMBER_ID, 2, 3) == (header.cluster_id, header.member_id, header.revision, header.raft_term)
    assert header == member.range(b"a").header
    assert header == member.delete(b"none").header


def test_headers_inside_a_transaction_carry_the_revision_alone(member: Member) -> None:
    txn = rpc_pb2.TxnRequest()
    txn.success.add().request_range.key = b"a"
    txn.success.add().request_put.key = b"a"
    inner = txn.success.add().request_txn
    inner.success.add().request_delete_range.key = b"b"
    response = member.apply(Op.TXN, txn)
    before, after, nested = (each for each in response.responses)
    assert rpc_pb2.ResponseHeader(revision=1) == before.response_range.header
    assert rpc_pb2.ResponseHeader(revision=2) == after.response_put.header
    assert nested.response_txn.HasField("header")
    assert rpc_pb2.ResponseHeader() == nested.response_txn.header
    assert rpc_pb2.ResponseHeader(revision=2) == nested.response_txn.responses[0].response_delete_range.header


@pytest.mark.parametrize("size", [0, 1, 127, 128, 129, 255, 16383, 16384, 70000])
@pytest.mark.parametrize("key_bytes", [1, 127, 128, 20000])
def test_pairs_of_every_size_come_back_as_they_were_put(member: Member, size: int, key_bytes: int) -> None:
    key, value = b"k" * key_bytes, b"v" * size
    member.put(key, value)
    response = member.put(key, value, prev_kv=True)
    assert (key, value, 1) == (response.prev_kv.key, response.prev_kv.value, response.prev_kv.version)
    (pair,) = member.range(key).kvs
    assert (key, value, 2, 3, 2) == (pair.key, pair.value, pair.create_revision, pair.mod_revision, pair.version)
    assert b"" == member.range(key, keys_only=True).kvs[0].value


def test_an_explicitly_empty_value_is_stored_as_none(member: Member) -> None:
    member.apply(Op.PUT, b"\x0a\x01a\x12\x00")
    assert b"" == member.range(b"a").kvs[0].value
    assert member.state.store.blob(member.state.store.alive(b"a")).endswith(b"\x20\x01")


@pytest.mark.parametrize("body", [b"\x0a\x05a", b"\x0a\x01a\x12\x05v", b"\xff\xff\xff", b"\x0a\x01a\x12\x85", b"\x0a"])
def test_an_undecodable_command_changes_nothing(member: Member, body: bytes) -> None:
    fails(errors.MALFORMED_REQUEST, member.apply, Op.PUT, body)
    fails(errors.MALFORMED_REQUEST, member.ask, Op.RANGE, body)
    assert 1 == member.state.store.revision


def test_a_put_with_reordered_or_unknown_fields_is_applied(member: Member) -> None:
    member.apply(Op.PUT, b"\x12\x01v\x0a\x01a")
    member.apply(Op.PUT, b"\x0a\x01b\x12\x01w\x98\x06\x01")
    assert [b"v", b"w"] == [pair.value for pair in member.range(b"a", b"c").kvs]


def test_an_overlong_varint_is_decoded_as_by_protobuf(member: Member) -> None:
    """The number of bytes before the next fields equals the value of the length's first byte alone."""
    first, then = b"\x0a\x01a\x12\x85\x00hello", b"\x0a\x01b\x12\x05other"
    unknown = b"x" * (5 + 0x85 - len(first) - len(then) - 2)
    body = first + then + bytes((0x7A, len(unknown))) + unknown
    assert b"b" == rpc_pb2.PutRequest.FromString(body).key
    member.apply(Op.PUT, body)
    assert 0 == member.range(b"a").count
    (pair,) = member.range(b"b").kvs
    assert (b"b", b"other") == (pair.key, pair.value)


def test_a_command_of_a_newer_version_ends_this_member(member: Member) -> None:
    with pytest.raises(UnknownCommand, match=r"a command of a newer version of Quorate \(number 200\)"):
        error_ids(member, command(200))


def test_a_command_that_does_not_belong_into_the_log_fails_alone(member: Member) -> None:
    assert [errors.UNKNOWN_METHOD.id, 0] == error_ids(member, command(Op.TOKEN), command(Op.PUT, b"\x0a\x01a"))


# --- maintenance -----------------------------------------------------------------------------------------------------


def test_status_has_storages_share(member: Member) -> None:
    alarm(member, ALARM.ACTIVATE, rpc_pb2.NOSPACE)
    member.state.commit()
    status = member.ask(Op.STATUS, rpc_pb2.StatusRequest())
    assert [f"memberID:{MEMBER_ID} alarm:NOSPACE "] == list(status.errors)
    assert status.dbSize == member.state.database.size_bytes >= status.dbSizeInUse > 0
    assert status.raftAppliedIndex == 1


def test_a_hash_does_not_depend_on_the_progress_of_a_compaction(member: Member) -> None:
    for number in range(50):
        member.put(b"k%d" % (number % 7), b"v%d" % number)
    member.delete(b"k3")
    member.put(b"after")
    whole = member.ask(Op.HASH_KV, rpc_pb2.HashKVRequest())
    assert (-1, 53) == (whole.compact_revision, whole.hash_revision)
    member.compact(30)
    scheduled = member.ask(Op.HASH_KV, rpc_pb2.HashKVRequest())
    while member.compaction.is_due:
        member.compaction.advance(3)
    finished = member.ask(Op.HASH_KV, rpc_pb2.HashKVRequest())
    assert scheduled.hash == finished.hash != whole.hash
    assert finished.hash != member.ask(Op.HASH_KV, rpc_pb2.HashKVRequest(revision=40)).hash
    fails(errors.COMPACTED, member.ask, Op.HASH_KV, rpc_pb2.HashKVRequest(revision=29))
    fails(errors.FUTURE_REV, member.ask, Op.HASH_KV, rpc_pb2.HashKVRequest(revision=54))


# --- auth ------------------------------------------------------------------------------------------------------------


def test_permissions_are_checked_when_a_command_is_applied(guarded: Guarded) -> None:
    guarded.add_user("ann", auth_pb2.Permission.WRITE, b"a/", b"a0")
    put = rpc_pb2.PutRequest(key=b"a/1", value=b"v")
    fails(errors.USER_EMPTY, guarded.do, "", Op.PUT, put)
    guarded.do("ann", Op.PUT, put)
    fails(errors.PERMISSION_DENIED, guarded.do, "ann", Op.PUT, rpc_pb2.PutRequest(key=b"b"))
    fails(errors.PERMISSION_DENIED, guarded.do, "ann", Op.COMPACT, rpc_pb2.CompactionRequest(revision=1))
    guarded.do("root", Op.COMPACT, rpc_pb2.CompactionRequest(revision=1))
    txn = rpc_pb2.TxnRequest()
    txn.success.add().request_txn.failure.add().request_put.key = b"b"
    fails(errors.PERMISSION_DENIED, guarded.do, "ann", Op.TXN, txn)


def test_storages_own_commands_need_no_permission(guarded: Guarded) -> None:
    request = ALARM(action=ALARM.ACTIVATE, memberID=MEMBER_ID, alarm=rpc_pb2.NOSPACE)
    assert [0] == error_ids(guarded, command(Op.ALARM, request), origin=Origin(MEMBER_ID, 1, 0xFFFF))


def test_users_roles_and_tokens_survive_a_restart(guarded: Guarded) -> None:
    guarded.applier.index = 77
    grant = TokenGrant("alice", "abcdefghijklmnop", guarded.applier.auth.revision)
    guarded.applier.authenticate(grant.pack())
    guarded.commit_and_restart()
    auth = guarded.applier.auth
    assert auth.enabled
    assert Caller("alice", auth.revision) == auth.caller_of("abcdefghijklmnop.77", int(guarded.now * 1000))


@pytest.mark.parametrize(
    ("op", "body"),
    [
        (Op.LEASE_EXPIRE, b"short"),
        (Op.LEASE_CHECKPOINT, b"short"),
        (Op.LEASE_RENEW, b"no row of leases"[:15]),
        (Op.CORRUPT_REPORT, b"short"),
        (Op.AUTHENTICATE, b""),
        (Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name="x", hashedPassword="abc").SerializeToString()),
        (Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name="x", hashedPassword="\xe9").SerializeToString()),
        (Op.AUTHENTICATE, b"\0" * 10 + b"\xff"),
    ],
)
def test_an_undecodable_command_of_the_node_fails_alone(member: Member, op: Op, body: bytes) -> None:
    chunk = pack_chunk(ORIGIN, 1, [pack_command(op, body), pack_command(Op.PUT, b"\x0a\x01a\x12\x011")])
    (first, second) = member.applier.chunk(next(chunks_of(chunk)))
    no_hash = failed(errors.NO_PASSWORD_USER)  # etcd has an error text for this
    assert first == (no_hash if op == Op.USER_ADD else MALFORMED)
    assert second != MALFORMED
    assert member.applier.data_reports == []
    member.state.database.marks.revision = member.state.store.revision
    member.commit_and_restart()
    assert member.state.store.revision == 2


def within(branch: str, depth: int, operation: rpc_pb2.RequestOp) -> rpc_pb2.TxnRequest:
    """An operation inside `depth` nested transactions, on the branch that is executed."""
    for _ in range(depth + 1):
        if branch == "success":
            request = rpc_pb2.TxnRequest(success=[operation])
        else:
            request = rpc_pb2.TxnRequest(compare=[ABSENT], failure=[operation])
        operation = rpc_pb2.RequestOp(request_txn=request)
    return request


@pytest.mark.parametrize("depth", [0, 1, 3])
@pytest.mark.parametrize("branch", ["success", "failure"])
def test_a_nested_put_counts_towards_the_quota(member: Member, branch: str, depth: int) -> None:
    """etcd #22140: operations in a nested transaction were counted as free."""
    write = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"k", value=b"v" * 100))
    request = within(branch, depth, write)
    assert txn_cost(request) == PUT_COST_BYTES + 101
    alarm(member, ALARM.ACTIVATE, rpc_pb2.NOSPACE)
    fails(errors.NO_SPACE, member.apply, Op.TXN, request)
    assert member.range(b"k").count == 0
