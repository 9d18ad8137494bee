"""The content of a backup for etcd's tools and members: all data of a member, in etcd's buckets."""

import json
from pathlib import Path

import pytest

from quorate.proto import auth_pb2, kv_pb2, rpc_pb2
from quorate.storage.backup import etcd_reader as reader
from quorate.storage.backup.bbolt.reader import BboltFile
from quorate.storage.db.schema import DamagedDatabase
from quorate.wire.messages import Op
from quorate.wire.v2 import Ecode, V2Error, V2Method, V2Request, Wait
from tests.storage.backup.files import written
from tests.storage.member import Member
from tests.storage.v2.members import NOON_NS, member_of


@pytest.fixture
def member(tmp_path: Path) -> Member:
    made = Member(tmp_path / "db")
    made.grant(7, 1000)
    made.grant(-8, 10)
    for number in range(300):
        made.put(b"k%d" % (number % 100), b"v" * number)
    made.put(b"leased", b"1", lease=7)
    made.put(b"large", bytes(3_000_000))
    made.delete(b"k", b"k5")
    made.delete(b"leased")
    auth = made.state.auth
    for op, request in (
        (Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name="root", hashedPassword="eA==")),
        (Op.ROLE_ADD, rpc_pb2.AuthRoleAddRequest(name="röle")),
        (Op.USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root")),
    ):
        auth.apply(op, None, request.SerializeToString())
    made.state.alarms.activate(2**64 - 1, rpc_pb2.NOSPACE)
    made.state.commit()
    return made


def test_the_file_has_the_members_history(member: Member, tmp_path: Path) -> None:
    path = written(member, tmp_path / "etcd.db")
    told = member.ask(Op.HASH_KV, rpc_pb2.HashKVRequest())
    revision = member.state.store.revision
    assert told.hash == reader.hash_kv(path, revision, -1)
    found = reader.contents(path)
    assert (revision, 56, "3.6.0") == (found.revision, found.live_keys, found.version)
    with BboltFile(path) as file:
        tombstones = [(key, value) for key, value in file.items(b"key") if key.endswith(b"t")]
    assert 46 == len(tombstones)
    assert all(
        kv_pb2.KeyValue(key=kv_pb2.KeyValue.FromString(value).key).SerializeToString() == value
        for _, value in tombstones
    )


def test_the_file_has_the_compact_revision(member: Member, tmp_path: Path) -> None:
    member.compact(200)
    with BboltFile(written(member, tmp_path / "begun.db")) as file:
        assert (200, -1) == reader.compactions(file)
    member.finish_compaction()
    path = written(member, tmp_path / "done.db")
    with BboltFile(path) as file:
        assert (200, 200) == reader.compactions(file)
    told = member.ask(Op.HASH_KV, rpc_pb2.HashKVRequest())
    assert told.hash == reader.hash_kv(path, member.state.store.revision, 200)


def test_all_other_buckets_are_as_in_etcds_file(member: Member, tmp_path: Path) -> None:
    member.state.auth.apply(Op.AUTH_ENABLE, None, b"")
    with BboltFile(written(member, tmp_path / "etcd.db")) as file:
        content = {bucket.decode(): dict(file.items(bucket)) for bucket in file.buckets() if bucket != b"key"}
    assert {
        (7).to_bytes(8, "big"): b"\x08\x07\x10\xe8\x07",
        (-8).to_bytes(8, "big", signed=True): b"\x08\xf8" + b"\xff" * 8 + b"\x01\x10\x0a",
    } == content["lease"]
    assert {b"authEnabled": b"\1", b"authRevision": (4).to_bytes(8, "big")} == content["auth"]
    assert ["root"] == list(auth_pb2.User.FromString(content["authUsers"][b"root"]).roles)
    assert "röle".encode() == auth_pb2.Role.FromString(content["authRoles"]["röle".encode()]).name
    (alarm,) = map(rpc_pb2.AlarmMember.FromString, content["alarm"])
    assert (2**64 - 1, rpc_pb2.NOSPACE) == (alarm.memberID, alarm.alarm)
    assert {
        b"a": {"id": 10, "name": "a", "peerURLs": ["http://a:2380"], "clientURLs": ["http://a:2379"]},
        b"ffffffffffffffff": {"id": 2**64 - 1, "peerURLs": ["http://b:2380"], "isLearner": True},
    } == {key: json.loads(value) for key, value in content["members"].items()}
    assert ({}, {}) == (content["members_removed"], content["cluster"])
    meta = content["meta"]
    marks = member.state.database.marks
    assert marks.applied_index == int.from_bytes(meta[b"consistent_index"], "big")
    assert marks.applied_term == int.from_bytes(meta[b"term"], "big")
    assert {"voters": [10], "learners": [2**64 - 1], "auto_leave": False} == json.loads(meta[b"confState"])


def test_an_empty_member_has_a_file_too(tmp_path: Path) -> None:
    found = reader.contents(written(Member(tmp_path / "db"), tmp_path / "etcd.db"))
    assert (0, 0) == (found.revision, found.live_keys)


def test_a_damaged_value_ends_the_backup(member: Member, tmp_path: Path) -> None:
    member.state.database.connection.execute("UPDATE history SET kv = zeroblob(length(kv)) WHERE key = x'6b37'")
    with pytest.raises(DamagedDatabase, match="is not what was written"):
        written(member, tmp_path / "etcd.db")


def test_a_lease_keeps_its_remaining_time(member: Member, tmp_path: Path) -> None:
    lease = member.state.lessor.leases[7]
    member.state.lessor.checkpoint(7, lease.renewed_index, 300, member.now)
    path = written(member, tmp_path / "etcd.db")
    reader.convert(path, tmp_path / "again")
    again = Member(tmp_path / "again")
    assert (1000, 300) == (again.state.lessor.leases[7].granted_ttl, again.state.lessor.leases[7].remaining_ttl)
    again.close()


def test_the_keys_of_the_v2_api_are_restored_without_their_history(tmp_path: Path) -> None:
    member = member_of(tmp_path / "db")
    puts = [
        V2Request(V2Method.PUT, b"/1/d/%d" % number, b"v" * number, ttl=number or None, time_ns=NOON_NS)
        for number in range(300)
    ]
    for request in (*puts, V2Request(V2Method.PUT, b"/1/empty", is_dir=True), V2Request(V2Method.DELETE, b"/1/d/7")):
        member.apply(Op.V2, request.pack())
    reader.convert(written(member, tmp_path / "etcd.db"), tmp_path / "again")
    again = Member(tmp_path / "again")
    stores = [each.state.v2 for each in (member, again)]
    read = V2Request(V2Method.GET, b"/1", recursive=True, is_sorted=True)
    before, after = (store.do(read) for store in stores)
    assert before == after
    assert b'"/empty","dir":true' in after.body
    assert len(stores[1].expiry) == len(stores[0].expiry) == 298
    with pytest.raises(V2Error) as refused:
        stores[1].wait(Wait(b"/1/d", True, after.etcd_index))
    assert refused.value.code == Ecode.EVENT_INDEX_CLEARED
    again.close()
