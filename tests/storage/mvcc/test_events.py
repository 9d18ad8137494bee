"""An event's previous pair: the pair before the event's revision, whatever the transaction changed in between."""

from collections.abc import Iterable, Iterator

import pytest

from quorate.proto import kv_pb2, rpc_pb2
from quorate.storage.db.database import Row, checked
from quorate.storage.mvcc import events
from quorate.storage.mvcc.events import EventRead, pack_events
from quorate.wire.messages import EVENTS, Op, pack_command
from quorate.wire.watching import HISTORY, HistoryRead, changes_of
from tests.storage.member import Member

Seen = list[tuple[str, bytes | None]]


def put_and_delete(key: bytes) -> rpc_pb2.TxnRequest:
    """The only order in which etcd lets a transaction put a key and delete it."""
    txn = rpc_pb2.TxnRequest()
    txn.success.add().request_txn.success.add().request_put.CopyFrom(rpc_pb2.PutRequest(key=key, value=b"within"))
    txn.success.add().request_txn.success.add().request_delete_range.key = key
    return txn


def caught_up(member: Member) -> Seen:
    history = EventRead(member.state.store, HistoryRead(1, 2, 99, 100, 1 << 20, True, b"k", b""))
    member.state.commit()
    body = history.read()
    return [shown(change) for change in changes_of(body, HISTORY.size, HISTORY.unpack_from(body)[-1])]


def published(member: Member) -> Seen:
    store = member.state.store
    body = b"".join(pack_events(store, store.database.pending, 1, store.revision, True))
    return [shown(change) for change in changes_of(body, EVENTS.size, len(store.database.pending))]


def shown(change: tuple[int, bytes, bytes, bytes]) -> tuple[str, bytes | None]:
    record, _, _, previous = change
    return "DELETE" if record & 1 else "PUT", kv_pb2.KeyValue.FromString(previous).value if previous else None


def test_a_pair_created_and_deleted_in_one_transaction_has_no_previous(member: Member) -> None:
    member.apply(Op.TXN, put_and_delete(b"k"))
    assert [("PUT", None), ("DELETE", None)] == published(member) == caught_up(member)


def test_both_events_of_one_transaction_have_the_earlier_pair(member: Member) -> None:
    member.put(b"k", b"old")
    member.apply(Op.TXN, put_and_delete(b"k"))
    assert [("PUT", None), ("PUT", b"old"), ("DELETE", b"old")] == published(member) == caught_up(member)


def test_a_pair_deleted_and_put_in_one_transaction_is_new(member: Member) -> None:
    member.put(b"k", b"old")
    txn = rpc_pb2.TxnRequest()
    txn.success.add().request_delete_range.CopyFrom(rpc_pb2.DeleteRangeRequest(key=b"k", range_end=b"\0"))
    txn.success.add().request_put.CopyFrom(rpc_pb2.PutRequest(key=b"k", value=b"new"))
    member.apply(Op.TXN, txn)
    assert [("PUT", None), ("DELETE", b"old"), ("PUT", None)] == published(member) == caught_up(member)


@pytest.mark.parametrize("with_previous", [False, True])
@pytest.mark.parametrize("key_bytes", [0x7F, 0x80, 0x3FFF, 0x4000, 0x1FFFFF, 0x200000])
def test_a_key_of_any_size_is_the_key_of_its_event(member: Member, key_bytes: int, with_previous: bool) -> None:
    key = bytes(range(256)) * (key_bytes // 256 + 1)
    member.put(key[:key_bytes])
    store = member.state.store
    body = b"".join(pack_events(store, store.database.pending, 1, store.revision, with_previous))
    ((_, told, _, _),) = changes_of(body, EVENTS.size, 1)
    assert key[:key_bytes] == told


def test_a_slice_of_history_reads_only_the_rows_that_it_returns(member, monkeypatch):
    """etcd #22264: etcd read all missing revisions, sent a thousand of them, and repeated this for each slice."""
    drawn = 0

    def counted(rows: Iterable[tuple[int, int, int, bytes, bytes]]) -> Iterator[Row]:
        nonlocal drawn
        for row in checked(rows):
            drawn += 1
            yield row

    monkeypatch.setattr(events, "checked", counted)
    keys = events.WALKED_KEYS_MAX * 2
    last = put_many(member, keys, 3000)
    member.state.commit()
    first, slice_revisions, slices = 2, 100, 0
    while first <= last:
        question = HistoryRead(1, first, last, slice_revisions, 1 << 20, False, b"k", b"l")
        body = EventRead(member.state.store, question).read()
        _, compacted, complete, count = HISTORY.unpack_from(body)
        assert (compacted, count) == (0, complete - first + 1)
        first, slices = complete + 1, slices + 1
    assert slices == 3000 // slice_revisions
    assert drawn <= 3000 + 2 * slices


def put_many(member: Member, keys: int, count: int) -> int:
    """Put keys, a hundred in an entry. Returns the last revision."""
    for start in range(0, count, 100):
        puts = [rpc_pb2.PutRequest(key=b"k%d" % (number % keys), value=b"v") for number in range(start, start + 100)]
        member.apply_all([pack_command(Op.PUT, each.SerializeToString()) for each in puts])
    return member.state.store.revision


@pytest.mark.parametrize("range_end", [b"", b"l"])
@pytest.mark.parametrize(("first", "needs_reader"), [(2, True), (3, True), (4, False), (5, False)])
def test_history_needs_no_reader_after_the_last_change_of_its_keys(member, range_end, first, needs_reader) -> None:
    member.put(b"k")
    member.delete(b"k")
    member.put(b"other")
    history = EventRead(member.state.store, HistoryRead(1, first, 99, 100, 1 << 20, True, b"k", range_end))
    assert needs_reader == history.needs_reader
    member.state.commit()
    assert (1, 0, 4, max(0, 4 - first)) == HISTORY.unpack_from(history.read())
