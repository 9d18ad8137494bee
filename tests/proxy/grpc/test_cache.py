"""Answers to serializable reads: how long they are kept, and which writes remove them."""

import pytest

from quorate.proto import rpc_pb2 as rpc
from quorate.proxy.grpc import cache
from quorate.proxy.grpc.cache import AGE_S, Cache, KeyInterval, written_by


def interval(key: str, end: str = "") -> KeyInterval:
    return KeyInterval.of(rpc.RangeRequest(key=key.encode(), range_end=end.encode()))


def filled(key: str = "b", end: str = "") -> Cache:
    kept = Cache()
    kept.finish("question", kept.begin("question", interval(key, end), 10.0), b"answer")
    return kept


def test_an_answer_is_kept_for_a_moment() -> None:
    kept = filled()
    assert kept.get("question", 10.0 + AGE_S / 2) == b"answer"
    assert kept.get("question", 10.0 + AGE_S) is None
    assert kept.get("another", 10.0) is None
    assert (kept.hits, kept.misses) == (1, 2)


@pytest.mark.parametrize(
    ("read", "written", "is_left"),
    [
        (("b",), ("b",), False),
        (("b",), ("c",), True),
        (("b",), ("a",), True),
        (("b", "d"), ("b",), False),
        (("b", "d"), ("c",), False),
        (("b", "d"), ("d",), True),
        (("b", "\0"), ("z",), False),
        (("b", "\0"), ("a",), True),
        (("c",), ("a", "\0"), False),
        (("c", "e"), ("a", "c"), True),
        (("c", "e"), ("a", "d"), False),
    ],
)
def test_a_write_removes_the_answers_that_it_changes(read, written, is_left):
    kept = filled(*read)
    kept.invalidate(interval(*written))
    assert is_left == (kept.get("question", 10.0) is not None)


def test_an_answer_from_before_a_write_is_not_kept() -> None:
    kept = Cache()
    begun = kept.begin("question", interval("b"), 10.0)
    kept.invalidate(interval("b"))
    kept.finish("question", begun, b"old")
    assert kept.get("question", 10.0) is None


def test_the_oldest_answers_make_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache, "ANSWERS_MAX", 3)
    monkeypatch.setattr(cache, "ANSWERS_BYTES_MAX", 10)
    kept = Cache()
    for number in range(5):
        kept.finish(number, kept.begin(number, interval("b"), 10.0), b"four")
    assert [kept.get(number, 10.0) for number in range(5)] == [None, None, None, b"four", b"four"]


def test_a_transaction_writes_in_both_branches_and_in_inner_ones() -> None:
    put = rpc.RequestOp(request_put=rpc.PutRequest(key=b"p"))
    delete = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"d", range_end=b"e"))
    read = rpc.RequestOp(request_range=rpc.RangeRequest(key=b"r"))
    inner = rpc.RequestOp(request_txn=rpc.TxnRequest(success=[delete]))
    written = list(written_by(rpc.TxnRequest(success=[put, read], failure=[inner])))
    assert written == [KeyInterval(b"p", b"p\0"), KeyInterval(b"d", b"e")]
