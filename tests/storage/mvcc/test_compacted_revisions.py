"""Compaction never moves the revision back, and transactions that read compacted revisions change nothing."""

from quorate.proto import rpc_pb2
from quorate.wire import errors
from quorate.wire.messages import Op
from tests.refusals import error_of, fails
from tests.storage.member import Member


def test_the_revision_stays_after_a_compaction_of_its_last_record(member: Member) -> None:
    """etcd #17780: etcd read the newest revision from the records that compaction had left."""
    member.put(b"k", b"v")
    deleted = member.delete(b"k").header.revision
    member.apply(Op.COMPACT, rpc_pb2.CompactionRequest(revision=deleted, physical=True))
    member.restart()
    assert member.range(b"k").header.revision == deleted
    assert member.put(b"k", b"v").header.revision == deleted + 1


def test_the_revision_stays_after_an_interrupted_compaction(member: Member) -> None:
    """etcd #17780, with a crash after the rows were deleted and before the mark was written."""
    for number in range(50):
        member.put(b"k%d" % (number % 5), b"v")
        last = member.delete(b"k%d" % (number % 5)).header.revision
    member.compact(last)
    member.compaction.advance()
    member.restart()
    assert member.range(b"k").header.revision == last
    member.finish_compaction()
    member.restart()
    assert member.put(b"k", b"v").header.revision == last + 1


def test_a_transaction_that_reads_a_compacted_revision_changes_nothing(member: Member) -> None:
    """etcd #18667: if the compaction was late, etcd applied half of the transaction."""
    member.put(b"k", b"v")
    last = member.put(b"k", b"v").header.revision
    member.compact(last)
    write = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"half", value=b"done"))
    past = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"k", revision=last - 1))
    fails(errors.COMPACTED, member.apply, Op.TXN, rpc_pb2.TxnRequest(success=[write, past]))
    answer = member.range(b"half")
    assert (answer.header.revision, answer.count) == (last, 0)


def test_members_agree_on_such_a_transaction_despite_unequal_compactions(member: Member, other: Member) -> None:
    """etcd #18667 and #21432: members that had already deleted the records refused the transaction, the others applied
    it.
    """
    for one in (member, other):
        for _ in range(50):
            last = one.put(b"k", b"v").header.revision
        one.compact(last)
    member.finish_compaction()
    write = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"half", value=b"done"))
    for revision, refusal in ((last - 1, errors.COMPACTED), (last + 1, errors.FUTURE_REV), (last, None)):
        past = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"k", revision=revision))
        for one in (member, other):
            assert error_of(one.apply, Op.TXN, rpc_pb2.TxnRequest(success=[write, past])) == refusal
    hashes = [one.ask(Op.HASH_KV, rpc_pb2.HashKVRequest(revision=last + 1)).hash for one in (member, other)]
    assert hashes[0] == hashes[1]
