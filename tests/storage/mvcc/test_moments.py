"""Who changed what, when and why: rows that all members make alike, compared with a simple twin."""

import random
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from quorate.proto import auth_pb2, rpc_pb2
from quorate.proto import explore_pb2 as explore
from quorate.storage.backup import etcd_reader as backups
from quorate.storage.backup import restoration
from quorate.storage.db import schema
from quorate.storage.machine.apply import EXPIRE
from quorate.storage.mvcc.moments import Moment
from quorate.wire.identity import Caller
from quorate.wire.messages import MAIN_SHIFT, STORAGE_WORKER, Op, split_stamp, stamp
from tests.storage.backup.files import written
from tests.storage.explore.requests import ask, grant
from tests.storage.member import Member, command
from tests.storage.v2.members import member_of

NOON = 1_700_000_000
PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Member]:
    with closing(member_of(tmp_path / "db")) as member:
        yield member


def change(
    member: Member, unix_s: int, op: Op = Op.PUT, request: Any = PUT, identity: bytes = b"", worker: int = 0
) -> int:
    """Apply a command whose chunk has a stamp, unless `unix_s` is 0. Returns the revision."""
    member.apply_all([(stamp(unix_s) if unix_s else b"") + command(op, request, identity)], worker)
    return member.state.store.revision


def rows(member: Member) -> list[tuple[Any, ...]]:
    """The committed rows, without their checksums."""
    member.state.commit()
    return list(schema.verified(member.state.database.connection.execute("SELECT * FROM moment ORDER BY revision")))


def test_a_stamp_is_no_command_of_its_own() -> None:
    put = command(Op.PUT, b"body")
    assert split_stamp(stamp(NOON + 0.9) + put) == (NOON, put)
    assert split_stamp(put) == (0, put)
    assert split_stamp(stamp(NOON)[:-1]) == (0, stamp(NOON)[:-1])


def test_a_row_is_made_only_where_something_differs(member: Member) -> None:
    first = change(member, NOON)
    for _ in range(3):
        change(member, NOON)
    second = change(member, NOON + 1)
    third = change(member, NOON + 1, Op.DELETE_RANGE, rpc_pb2.DeleteRangeRequest(key=b"k"))
    change(member, NOON + 2, Op.DELETE_RANGE, rpc_pb2.DeleteRangeRequest(key=b"k"))  # changes nothing
    assert rows(member) == [
        (first, NOON, b"", Op.PUT),
        (second, NOON + 1, b"", Op.PUT),
        (third, NOON + 1, b"", Op.DELETE_RANGE),
    ]


def test_a_change_without_a_stamp_counts_as_not_recorded(member: Member) -> None:
    change(member, 0)
    recorded = change(member, NOON)
    unknown = change(member, 0)
    change(member, 0)
    again = change(member, NOON)
    assert [row[:2] for row in rows(member)] == [(recorded, NOON), (unknown, 0), (again, NOON)]


def test_a_clock_that_is_slightly_behind_does_not_show(member: Member) -> None:
    change(member, NOON)
    change(member, NOON - 3)
    earlier = change(member, NOON - 3600)
    assert [row[1] for row in rows(member)] == [NOON, NOON - 3600]
    assert member.state.store.moments.at(earlier - 1).unix_s == NOON


def test_the_history_names_user_time_and_cause(member: Member) -> None:
    change(member, NOON, Op.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=7, TTL=60))
    change(member, NOON, request=rpc_pb2.PutRequest(key=b"k", value=b"v", lease=7))
    expired = EXPIRE.pack(7, member.state.lessor.leases[7].renewed_index)
    change(member, NOON + 60, Op.LEASE_EXPIRE, expired, worker=STORAGE_WORKER)
    identity = grant(member, "alice", b"k", b"l")
    root = Caller("root", member.state.auth.revision).pack()
    put = rpc_pb2.RequestOp(request_put=PUT)
    change(member, NOON + 90, Op.TXN, rpc_pb2.TxnRequest(success=[put]), root)
    versions = ask(member, identity, history=explore.History(key=b"k")).versions
    assert [(each.unix_s, each.user, each.cause) for each in versions] == [
        (NOON + 90, "root", Op.TXN),
        (NOON + 60, "", Op.LEASE_EXPIRE),
        (NOON, "", Op.PUT),
    ]
    (difference,) = ask(member, identity, differences=explore.Differences(key=b"k", since=1)).differences
    assert (difference.after.user, difference.after.unix_s) == ("root", NOON + 90)


def test_only_callers_that_may_read_a_key_learn_who_changed_it(member: Member) -> None:
    identity = grant(member, "alice", b"a", b"b")
    root = Caller("root", member.state.auth.revision).pack()
    own = change(member, NOON, request=rpc_pb2.PutRequest(key=b"a"), identity=root)
    other = change(member, NOON, request=rpc_pb2.PutRequest(key=b"b"), identity=root)
    changes = [explore.Change(key=b"a", revision=own), explore.Change(key=b"b", revision=other)]
    told = ask(member, identity, moments=explore.Moments(changes=changes)).versions
    assert [(each.revision, each.user) for each in told] == [(own, "root")]


def test_a_damaged_row_is_noticed(member: Member) -> None:
    change(member, NOON)
    member.state.commit()
    member.state.database.connection.execute("UPDATE moment SET user = x'6576696c'")
    with pytest.raises(schema.DamagedDatabase):
        member.restart()


def test_a_backup_holds_the_moments_and_a_restored_cluster_begins_unrecorded(member: Member, tmp_path: Path) -> None:
    revision = change(member, NOON)
    change(member, NOON + 5)
    target = tmp_path / "restored" / "db"
    target.parent.mkdir()
    backups.convert(written(member, tmp_path / "backup.db"), target)
    restoration.renew(target, 0, 1)
    restored = Member(target)
    assert rows(restored)[:2] == rows(member)
    assert restored.state.store.moments.at(revision).unix_s == NOON
    assert not restored.state.store.moments.is_on
    restored.close()


@pytest.mark.parametrize("restores", [1, 2])
def test_a_restored_cluster_can_record_its_first_change(member: Member, tmp_path: Path, restores: int) -> None:
    before = change(member, NOON)
    target = tmp_path / "restored" / "db"
    target.parent.mkdir()
    backups.convert(written(member, tmp_path / "backup.db"), target)
    for _ in range(restores):
        restoration.renew(target, 0, 1)
    restored = Member(target)
    first = change(restored, NOON + 5)
    assert [row[:2] for row in rows(restored)] == [(before, NOON), (first, NOON + 5)]
    restored.close()


@pytest.mark.parametrize("seed", range(4))
def test_every_change_keeps_its_moment_until_compaction_deletes_it(seed: int, member: Member) -> None:
    dice = random.Random(seed)
    users = ("",)
    if seed % 2:
        grant(member, "alice", b"a", b"b")
        everything = auth_pb2.Permission(permType=auth_pb2.Permission.READWRITE, key=b"\0", range_end=b"\0")
        for_alice = rpc_pb2.AuthRoleGrantPermissionRequest(name="reader", perm=everything)
        member.apply(Op.ROLE_GRANT_PERMISSION, for_alice, Caller("root", member.state.auth.revision).pack())
        users = ("root", "alice")
    twin: dict[int, tuple[int, bytes, int]] = {}
    unix_s = NOON
    for step in range(300):
        unix_s += dice.choice((0, 0, 1, 30))
        user = dice.choice(users)
        op = dice.choice((Op.PUT, Op.PUT, Op.DELETE_RANGE))
        key = b"k%d" % dice.randrange(8)
        request: Any = rpc_pb2.PutRequest(key=key) if op == Op.PUT else rpc_pb2.DeleteRangeRequest(key=key)
        is_stamped = dice.random() < 0.8
        before = member.state.store.revision
        identity = Caller(user, member.state.auth.revision).pack() if user else b""
        after = change(member, unix_s if is_stamped else 0, op, request, identity)
        if after > before:
            twin[after] = (unix_s, user.encode(), op) if is_stamped else (0, b"", 0)
        if dice.random() < 0.1:
            member.state.commit()
        if dice.random() < 0.05:
            member.restart()
        if dice.random() < 0.05 and after > max(1, member.state.store.compact_revision):
            target = dice.randint(max(1, member.state.store.compact_revision) + 1, after)
            root = Caller("root", member.state.auth.revision).pack() if seed % 2 else b""
            change(member, 0, Op.COMPACT, rpc_pb2.CompactionRequest(revision=target), root)
            member.finish_compaction()
        if dice.random() < 0.1:
            stored = rows(member)
            records = member.state.database.connection.execute("SELECT id FROM history").fetchall()
            kept = {record >> MAIN_SHIFT for (record,) in records}
            found = {revision: member.state.store.moments.at(revision)[1:] for revision in kept}
            assert found == {revision: twin[revision] for revision in kept}, (seed, step)
            ends = [row[0] for row in stored[1:]]
            for row, end in zip(stored, ends, strict=False):
                assert any(row[0] <= revision < end for revision in kept), (seed, step, Moment(*row))
