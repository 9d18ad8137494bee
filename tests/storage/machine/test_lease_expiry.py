"""A lease ends only by a revoke, or by a leader that a quorum has confirmed."""

import pytest

from quorate.node import logs
from quorate.proto import rpc_pb2
from quorate.storage.machine.corruption import Corruption
from quorate.storage.mvcc.auto_compaction import policy
from quorate.storage.proposer import LEASE_CHECK_S, OwnRequests, Proposer
from quorate.wire.messages import STORAGE_WORKER, TERM_BITS, Kind, Op, chunks_of, commands_of, pack_command, term_mark
from tests.consensus.waiting import Listener
from tests.storage.member import Member

LEASE_ID = 7
TTL_S = 10


def grant(member: Member) -> None:
    member.grant(LEASE_ID, TTL_S)
    member.apply(Op.PUT, rpc_pb2.PutRequest(key=b"leased", lease=LEASE_ID))


def test_a_renewal_after_a_revocation_finds_no_lease(member: Member) -> None:
    """etcd #20615: a renewal during a revocation was answered with a TTL."""
    grant(member)
    renewal = rpc_pb2.LeaseKeepAliveRequest(ID=LEASE_ID).SerializeToString()
    commands = [
        pack_command(Op.LEASE_KEEP_ALIVE, renewal),
        pack_command(Op.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=LEASE_ID).SerializeToString()),
        pack_command(Op.LEASE_KEEP_ALIVE, renewal),
        pack_command(Op.LEASE_RENEW, LEASE_ID.to_bytes(8, "little")),
    ]
    before, _, behind, together = member.apply_all(commands)
    assert rpc_pb2.LeaseKeepAliveResponse.FromString(before).TTL == TTL_S
    assert rpc_pb2.LeaseKeepAliveResponse.FromString(behind).TTL == 0
    assert together.endswith(bytes(8))
    assert member.range(b"leased").count == 0


def proposer(member: Member) -> Proposer:
    never = policy("periodic", "0", member.now)
    return Proposer(member.state, never, Corruption(0, 0, wants_initial=False, now=member.now), logs.named("storage"))


def expiries(commands: list[bytes]) -> list[bytes]:
    """The bodies of the proposals to expire among these commands."""
    packed = b"".join(commands)
    return [bytes(body) for op, _, body in commands_of(packed) if op == Op.LEASE_EXPIRE]


def confirmed(asked: Proposer, now: float) -> list[bytes]:
    """The proposals of a leader that a quorum has confirmed."""
    asked.commands(now, is_leader=True)
    asked.confirm(now)
    return asked.expiries(is_leader=True)


def test_a_deposed_leader_ends_no_lease_renewed_at_its_successor(member: Member, other: Member) -> None:
    """etcd #12528 and #15247: a decision of the old leader was applied under the new one."""
    for one in (member, other):
        grant(one)
    member.now += TTL_S + 1
    (proposal,) = expiries(confirmed(proposer(member), member.now))
    for one in (member, other):  # the successor's log: the renewal, then the forwarded proposal
        one.term += 1
        renewal = rpc_pb2.LeaseKeepAliveRequest(ID=LEASE_ID)
        assert one.apply(Op.LEASE_KEEP_ALIVE, renewal).TTL == TTL_S
        one.apply_all([pack_command(Op.LEASE_EXPIRE, proposal)], STORAGE_WORKER)
        assert one.range(b"leased").count == 1
        assert LEASE_ID in one.state.lessor.leases


def test_only_a_leader_proposes_to_end_leases(member: Member) -> None:
    """etcd #15247: a leader that had stepped down continued to revoke leases, because its lessor did not know yet."""
    grant(member)
    member.now += TTL_S + 1
    deposed = proposer(member)
    assert expiries(deposed.commands(member.now, is_leader=False)) == []
    member.now += LEASE_CHECK_S
    assert len(expiries(confirmed(deposed, member.now))) == 1


def test_a_resumed_leader_ends_no_lease_before_a_quorum_confirms_it(member: Member) -> None:
    """etcd #15247: a leader was replaced while it waited for its disk, and did not know it yet."""
    grant(member)
    member.now += TTL_S + 1
    standing = proposer(member)
    assert expiries(standing.commands(member.now, is_leader=True)) == []
    assert standing.wants_confirmation
    assert standing.expiries(is_leader=True) == []
    standing.confirm(member.now - 2)  # the answer to a question from before the end of the lease
    assert standing.expiries(is_leader=True) == []
    standing.confirm(member.now)
    assert standing.expiries(is_leader=False) == []
    assert len(expiries(confirmed(standing, member.now + LEASE_CHECK_S))) == 1


@pytest.mark.parametrize("round_trip_s", [0.0, 0.3, 0.7, 1.5, 6.0, 40.0])
def test_a_lease_ends_however_long_a_confirmation_takes(member: Member, round_trip_s: float) -> None:
    """Far members, slow disks and a backlog of storage all delay the answer. The proposal names its term."""
    grant(member)
    began, consensus = member.now + TTL_S + 1, Listener()
    requests = OwnRequests(proposer(member), member.applier.headers, 1, consensus.channel)
    asked: list[tuple[float, bytes]] = []
    for turn in range(round(10 * round_trip_s) + 3):
        now = began + turn / 10
        while asked and asked[0][0] + round_trip_s <= now:
            requests.answered(*chunks_of(asked.pop(0)[1]))
        known = len(consensus.sent)
        requests.send(now, leading_term=7)
        asked += [(now, body) for kind, body in consensus.sent[known:] if kind == Kind.READ]
    (chunk,) = (chunk for kind, body in consensus.sent if kind == Kind.PROPOSE for chunk in chunks_of(body))
    assert len(expiries([chunk.commands])) == 1
    assert chunk.number & TERM_BITS == term_mark(7)
