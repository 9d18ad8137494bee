"""Compaction never moves the revision back, and transactions that read compacted revisions change nothing."""

from __future__ import annotations

from quorate.proto import rpc_pb2
from quorate.wire import errors
from quorate.wire.messages import Op
from tests.refusals import error_of, fails
from tests.storage.member import Member


def put(member: Member, key: bytes, value: bytes = b"v") -> int:
    return int(member.apply(Op.PUT, rpc_pb2.PutRequest(key=key, value=value)).header.revision)


def delete(member: Member, key: bytes) -> int:
    return int(member.apply(Op.DELETE_RANGE, rpc_pb2.DeleteRangeRequest(key=key)).header.revision)


def test_the_revision_stays_after_a_compaction_of_its_last_record(member: Member) -> None:
    """etcd #17780: etcd read the newest revision from the records that compaction had left."""
    put(member, b"k")
    deleted = delete(member, b"k")
    member.apply(Op.COMPACT, rpc_pb2.CompactionRequest(revision=deleted, physical=True))
    member.restart()
    assert member.ask(Op.RANGE, rpc_pb2.RangeRequest(key=b"k")).header.revision == deleted
    assert put(member, b"k") == deleted + 1


def test_the_revision_stays_after_an_interrupted_compaction(member: Member) -> None:
    """etcd #17780, with a crash after the rows were deleted and before the mark was written."""
    for number in range(50):
        put(member, b"k%d" % (number % 5))
        last = delete(member, b"k%d" % (number % 5))
    member.apply(Op.COMPACT, rpc_pb2.CompactionRequest(revision=last))
    member.compaction.advance()
    member.restart()
    assert member.ask(Op.RANGE, rpc_pb2.RangeRequest(key=b"k")).header.revision == last
    while member.compaction.is_due:
        member.compaction.advance()
    member.restart()
    assert put(member, b"k") == last + 1


def test_a_transaction_that_reads_a_compacted_revision_changes_nothing(member: Member) -> None:
    """etcd #18667: if the compaction was late, etcd applied half of the transaction."""
    put(member, b"k")
    last = put(member, b"k")
    member.apply(Op.COMPACT, rpc_pb2.CompactionRequest(revision=last))
    write = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"half", value=b"done"))
    past = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"k", revision=last - 1))
    fails(errors.COMPACTED, member.apply, Op.TXN, rpc_pb2.TxnRequest(success=[write, past]))
    answer = member.ask(Op.RANGE, rpc_pb2.RangeRequest(key=b"half"))
    assert (answer.header.revision, answer.count) == (last, 0)


def test_members_agree_on_such_a_transaction_despite_unequal_compactions(member: Member, other: Member) -> None:
    """etcd #18667 and #21432: members that had already deleted the records refused the transaction, the others applied
    it.
    """
    for one in (member, other):
        for _ in range(50):
            last = put(one, b"k")
        one.apply(Op.COMPACT, rpc_pb2.CompactionRequest(revision=last))
    while member.compaction.is_due:
        member.compaction.advance()
    write = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"half", value=b"done"))
    for revision, refusal in ((last - 1, errors.COMPACTED), (last + 1, errors.FUTURE_REV), (last, None)):
        past = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"k", revision=revision))
        for one in (member, other):
            assert error_of(one.apply, Op.TXN, rpc_pb2.TxnRequest(success=[write, past])) == refusal
    hashes = [one.ask(Op.HASH_KV, rpc_pb2.HashKVRequest(revision=last + 1)).hash for one in (member, other)]
    assert hashes[0] == hashes[1]
