"""Which followers are asked to confirm a round of reads."""

from types import SimpleNamespace

import pytest

from quorate.consensus.loop.delays import ReadQuorum
from quorate.consensus.raft.messages import Heartbeat
from tests.consensus.held_wire import HeldWire

FOLLOWERS = (2, 3, 4, 5)


class Leader(HeldWire):
    def __init__(self):
        super().__init__()
        self.quorum = ReadQuorum(self, self.later)

    def ask(self, seq):
        """The members that get the round at once."""
        self.sent.clear()
        for member_id in FOLLOWERS:
            self.quorum.send(Heartbeat(1, member_id, 7, 0, seq))
        return [message.to_id for message in self.sent]

    def confirm(self, seq, by):
        self.quorum.confirmed(seq, {one: SimpleNamespace(read_seq=seq if one in by else 0) for one in FOLLOWERS})


@pytest.fixture
def leader():
    made = Leader()
    assert [2, 3, 4, 5] == made.ask(1)
    made.confirm(1, by=(3, 5))
    return made


def test_only_the_members_that_answered_first_get_the_next_round(leader):
    assert [3, 5] == leader.ask(2)
    leader.confirm(2, by=(3, 5))
    assert [] == leader.timers


def test_a_silent_member_is_replaced(leader):
    leader.ask(2)
    leader.timers.pop()()
    assert [3, 5, 2, 4] == [message.to_id for message in leader.sent]
    assert 1 == leader.flushes
    leader.confirm(2, by=(3, 4))
    assert [3, 4] == leader.ask(3)


def test_the_confirmation_of_an_older_round_does_not_drop_a_newer_one(leader):
    leader.ask(2)
    leader.ask(3)
    leader.confirm(2, by=(3, 5))
    leader.timers.pop()()
    assert [(2, 3), (4, 3)] == [(message.to_id, message.read_seq) for message in leader.sent[2:]]


def test_all_members_get_the_heartbeat_of_a_tick(leader):
    leader.quorum.tick()
    assert [2, 3, 4, 5] == leader.ask(1)
