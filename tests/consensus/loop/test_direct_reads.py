"""Permission for storage to answer reads without consensus. Only a single-member cluster has it, and it ends before a
second member may vote.
"""

from types import SimpleNamespace
from typing import Any

from quorate.consensus.loop.reads import PAUSE_TICKS, DirectReads
from quorate.consensus.raft.messages import ConfState, Role
from quorate.storage.read_requests import DirectReadPermit
from quorate.wire.messages import DIRECT, Kind

MEMBER, CONSENSUS, STORAGE = 1, 70, 80  # the last two are incarnations of their processes


class Storage:
    """The channel to storage, and storage's side of the permission."""

    def __init__(self) -> None:
        self.peer_incarnation = STORAGE
        self.opened = self.knows_direct_reads = True
        self.sent: list[bytes] = []
        self.consensus = SimpleNamespace(peer_incarnation=CONSENSUS)
        self.permission = DirectReadPermit(self.consensus)  # type: ignore[arg-type]

    def send(self, kind: Kind, body: bytes) -> None:
        assert kind == Kind.DIRECT
        self.sent.append(body)

    def received(self) -> list[bytes]:
        """Receive all sent messages and return the acknowledgements."""
        sent, self.sent = self.sent, []
        return [body for body in sent if self.permission.receive(body)]


class SoleMember:
    def __init__(self) -> None:
        self.core: Any = SimpleNamespace(
            role=Role.LEADER, term=3, commit_index=9, awaits_commit=False, conf_state=ConfState(voters=(MEMBER,))
        )
        self.storage = Storage()
        self.reads = DirectReads(self.core, MEMBER, CONSENSUS, self.storage)  # type: ignore[arg-type]

    def permits(self, applied_index: int = 9) -> bool:
        """Whether reads are permitted after a tick."""
        self.reads.tick(True)
        assert not self.storage.received()
        return self.storage.permission.are_allowed(applied_index)


def test_a_single_member_permits_direct_reads_once_storage_is_up_to_date() -> None:
    member = SoleMember()
    assert member.permits()
    assert not member.permits(applied_index=8)


def test_a_permission_waits_until_the_channel_to_a_restarted_storage_is_open() -> None:
    member = SoleMember()
    member.storage.opened = False
    member.reads.tick(True)
    member.storage.sent.clear()  # as a channel does when it opens
    member.storage.opened = True
    assert member.permits()


def test_other_clusters_permit_no_direct_reads() -> None:
    for name, value in (
        ("role", Role.FOLLOWER),
        ("awaits_commit", True),
        ("conf_state", ConfState(voters=(MEMBER, 2))),
        ("conf_state", ConfState(voters=(MEMBER,), learners=(2,))),
    ):
        member = SoleMember()
        setattr(member.core, name, value)
        assert not member.permits(), name


def test_an_older_storage_gets_no_message_about_direct_reads() -> None:
    member = SoleMember()
    member.storage.knows_direct_reads = False
    assert not member.permits()
    assert member.reads.have_ended()


def test_the_membership_changes_only_after_storage_confirmed_the_end() -> None:
    member = SoleMember()
    assert member.permits()
    assert not member.reads.have_ended()
    assert not member.reads.have_ended()
    (*_, acknowledged) = member.storage.received()
    assert not member.storage.permission.is_given
    member.reads.acknowledge(acknowledged)
    assert member.reads.have_ended()
    assert not member.permits(), "the change may have to wait for another one"


def test_a_confirmation_of_an_earlier_end_does_not_count() -> None:
    member = SoleMember()
    assert member.permits()
    assert not member.reads.have_ended()
    (late,) = member.storage.received()
    member.core.term += 1
    for _ in range(PAUSE_TICKS):
        member.reads.tick(True)
    assert member.permits()
    member.reads.acknowledge(late)
    assert not member.reads.have_ended()


def test_an_unconnected_storage_may_still_have_an_earlier_permission() -> None:
    member = SoleMember()
    member.storage.opened = False
    assert not member.reads.have_ended()
    member.storage.opened = True
    assert member.reads.have_ended()


def test_a_permission_ends_when_consensus_restarts() -> None:
    """A message of the previous consensus may still be unread at that time."""
    storage = Storage()
    storage.consensus.peer_incarnation += 1
    storage.permission.receive(DIRECT.pack(CONSENSUS, 1, 9))
    assert not storage.permission.are_allowed(9)


def test_a_restarted_storage_gets_a_new_permission() -> None:
    member = SoleMember()
    assert member.permits()
    member.storage.permission = DirectReadPermit(member.storage.consensus)  # type: ignore[arg-type]
    member.storage.peer_incarnation += 1
    assert member.permits()
