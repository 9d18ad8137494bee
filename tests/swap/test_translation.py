"""Entries of etcd have one translation, and the effect that they had in etcd."""

from contextlib import closing, nullcontext

import pytest

from harness.fuzzing.readers.etcd_log import message
from quorate.consensus.raft.messages import EntryKind
from quorate.proto import rpc_pb2 as rpc
from quorate.storage.machine.apply import Applier
from quorate.storage.machine.state import State
from quorate.swap import dry_run
from quorate.swap.etcd_log import EtcdEntry
from quorate.swap.refusal import SwapRefused
from quorate.swap.translation import translate
from quorate.wire.messages import chunks_of

PUT = rpc.PutRequest(key=b"k", value=b"v")
GRANT = rpc.LeaseGrantRequest(ID=5, TTL=60)
NESTED = rpc.TxnRequest(success=[rpc.RequestOp(request_txn=rpc.TxnRequest(success=[rpc.RequestOp(request_put=PUT)]))])


def request(number, body, user=b""):
    return message((number, body.SerializeToString()), (100, message((1, 77), (2, user), (3, 99 if user else 0))))


def translated(data, kind=0):
    return translate(EtcdEntry(8, 3, kind, data, 0))


AUTH = [
    request(1100, rpc.AuthUserAddRequest(name="root")),
    request(1100, rpc.AuthUserAddRequest(name="guest")),
    request(1104, rpc.AuthUserGrantRoleRequest(user="root", role="root")),
    request(1000, rpc.AuthEnableRequest()),
]
NOSPACE = request(10, rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=1, alarm=rpc.NOSPACE))
PUBLISHED = b'{"id": 10, "name": "a", "clientURLs": ["u", "v"]}'


@pytest.mark.parametrize(
    ("data", "kind", "payload"),
    [
        (b"", EntryKind.NOOP, b""),
        (request(1012, rpc.AuthenticateRequest(name="a")), EntryKind.NOOP, b""),
        (
            request(4, PUT, b"u"),
            EntryKind.BATCH,
            bytes(14)
            + bytes.fromhex("0100 0000000000000000 17000000 02000900 06000000 6300000000000000 75 0a016b120176"),
        ),
        (
            request(8, GRANT, b"u"),
            EntryKind.BATCH,
            bytes(12) + bytes.fromhex("ffff 0100 0000000000000000 0c000000 39000000 04000000 083c1005"),
        ),
        (message((1301, message((1, 10), (2, message((1, b"a"), (2, b"u"), (2, b"v")))))), EntryKind.ATTR, PUBLISHED),
        (
            message((1, 1), (2, b"PUT"), (3, b"/0/members/a/attributes"), (4, b'{"name":"a","clientURLs":["u","v"]}')),
            EntryKind.ATTR,
            PUBLISHED,
        ),
    ],
)
def test_the_bytes_of_a_translation_never_change(data, kind, payload):
    assert (8, 3, kind, payload) == translated(data)


@pytest.mark.parametrize(
    ("data", "kind", "reason"),
    [
        (b"", 1, "a change of members is pending"),
        (request(4000, PUT), 0, "unknown kind"),
        (request(1100, rpc.AuthUserAddRequest(name="a", password="plain")), 0, "unknown kind"),
        (message((1, 1), (2, b"PUT"), (3, b"/1/key")), 0, "keys of the v2 API"),
    ],
)
def test_an_entry_without_an_exact_counterpart_is_refused(data, kind, reason):
    with pytest.raises(SwapRefused, match=reason):
        translated(data, kind)


def test_a_granted_lease_expires_like_one_from_the_database(tmp_path):
    with closing(State(tmp_path / "db", 2, 0, 0.0)) as state:
        applier = Applier(state)
        for data in [*AUTH, request(8, GRANT)]:
            applier.chunk(*chunks_of(translated(data).payload))
        assert {5} == state.lessor.leases.keys()
        state.lessor.expire(5, 0)
        assert {} == state.lessor.leases


@pytest.mark.parametrize(
    "log",
    [
        [*AUTH, request(6, NESTED, b"guest")],
        [*AUTH, request(8, GRANT), request(9, rpc.LeaseRevokeRequest(ID=5))],
        [NOSPACE, request(6, NESTED)],
    ],
)
def test_an_entry_that_only_some_versions_allow_is_refused(tmp_path, log):
    with pytest.raises(SwapRefused, match="versions of etcd differ"):
        dry_run.check(tmp_path / "db", [translated(data) for data in log], is_guarded=False)


@pytest.mark.parametrize(
    ("ranges", "is_refused"),
    [
        ([(b"k", b"l"), (b"k", b"l")], False),
        ([(b"k", b"k1"), (b"k", b"l")], False),
        ([(b"k", b"k1"), (b"k", b"l"), (b"k", b"l")], True),  # etcd compares only with the first of a key
        ([(b"", b"")], True),
        ([(b"l", b"k")], True),
    ],
)
def test_a_grant_that_etcd_may_store_otherwise_is_refused(tmp_path, ranges, is_refused):
    log = [request(1200, rpc.AuthRoleAddRequest(name="r"))]
    for key, range_end in ranges:
        log.append(
            request(1203, rpc.AuthRoleGrantPermissionRequest(name="r", perm={"key": key, "range_end": range_end}))
        )
    with pytest.raises(SwapRefused, match="versions of etcd differ") if is_refused else nullcontext():
        dry_run.check(tmp_path / "db", [translated(data) for data in log], is_guarded=False)


MAY_WRITE_K = [
    request(1200, rpc.AuthRoleAddRequest(name="r"), b"root"),
    request(1203, rpc.AuthRoleGrantPermissionRequest(name="r", perm={"permType": "WRITE", "key": b"k"}), b"root"),
    request(1104, rpc.AuthUserGrantRoleRequest(user="guest", role="r"), b"root"),
    request(8, GRANT),
    request(4, rpc.PutRequest(key=b"other", lease=5), b"root"),
]


@pytest.mark.parametrize(
    "disputed",
    [
        {"request_txn": {"success": [{"request_put": {"key": b"other"}}]}},
        {"request_put": {"key": b"k", "lease": 5}},
        {"request_put": {"key": b"k", "prev_kv": True}},
    ],
)
@pytest.mark.parametrize(
    "denied_by_all",
    [
        {},
        {"compare": [{"key": b"other"}]},
        {"failure": [{"request_range": {"key": b"other"}}]},
        {"failure": [{"request_put": {"key": b"other"}}]},
        {"failure": [{"request_delete_range": {"key": b"k", "prev_kv": True}}]},
    ],
)
def test_a_transaction_is_in_doubt_only_if_some_version_allows_it(tmp_path, disputed, denied_by_all):
    log = [*AUTH, *MAY_WRITE_K, request(6, rpc.TxnRequest(success=[disputed], **denied_by_all), b"guest")]
    with nullcontext() if denied_by_all else pytest.raises(SwapRefused, match="versions of etcd differ"):
        dry_run.check(tmp_path / "db", [translated(data) for data in log], is_guarded=False)


def test_a_dry_run_accepts_what_all_versions_judge_alike_and_changes_nothing(tmp_path):
    log = [*AUTH, request(6, NESTED, b"root"), request(4, PUT, b"guest")]
    dry_run.check(tmp_path / "db", [translated(data) for data in log], is_guarded=False)
    with closing(State(tmp_path / "db", 2, 0, 0.0)) as state:
        assert (1, False) == (state.store.revision, state.auth.enabled)
