"""When followers learn the commit index.

Which followers are asked to confirm a round of reads.
"""

from types import SimpleNamespace

import pytest

from quorate.consensus.loop.delays import CommitNews, ReadQuorum
from quorate.consensus.raft.messages import Append, Commit, Heartbeat, ReadResp

FOLLOWERS = (2, 3, 4, 5)


class Wire:
    """The network and the timers behind both kinds of delay."""

    def __init__(self):
        self.sent = []
        self.flushes = 0
        self.timers = []
        self.news = CommitNews(self, self.later)
        self.quorum = ReadQuorum(self, self.later)

    def send(self, message):
        self.sent.append(message)

    def flush(self):
        self.flushes += 1

    def later(self, _seconds, callback):
        self.timers.append(callback)
        return SimpleNamespace(cancel=lambda: self.timers.remove(callback))


@pytest.fixture
def wire() -> Wire:
    return Wire()


def commit(to_id: int, index: int) -> Commit:
    return Commit(1, to_id, 3, index)


def test_the_timer_sends_only_the_latest_commit_index(wire: Wire) -> None:
    for index in (5, 6, 7):
        wire.news.send(commit(2, index))
        wire.news.send(commit(3, index))
    assert [] == wire.sent
    assert 1 == len(wire.timers)
    wire.timers.pop()()
    assert [commit(2, 7), commit(3, 7)] == wire.sent
    assert 1 == wire.flushes


def test_an_append_with_the_commit_index_replaces_the_message(wire: Wire) -> None:
    wire.news.send(commit(2, 5))
    append = Append(1, 2, 3, 5, 3, 5, ())
    wire.news.send(append)
    assert [append] == wire.sent
    assert [] == wire.timers


def test_an_append_with_an_older_commit_index_does_not_replace_it(wire: Wire) -> None:
    wire.news.send(commit(2, 5))
    append = Append(1, 2, 3, 5, 3, 4, ())
    wire.news.send(append)
    wire.timers.pop()()
    assert [append, commit(2, 5)] == wire.sent


def test_a_member_that_forwarded_a_write_gets_the_commit_index_at_once(wire: Wire) -> None:
    wire.news.expect(2, 8)
    wire.news.send(commit(2, 7))
    wire.news.send(commit(2, 8))
    wire.news.send(commit(3, 8))
    assert [commit(2, 7), commit(2, 8)] == wire.sent
    wire.news.send(commit(2, 9))
    assert [commit(2, 7), commit(2, 8)] == wire.sent


def test_a_read_answer_follows_the_commit_index_that_it_needs(wire: Wire) -> None:
    wire.news.send(commit(2, 5))
    answer = ReadResp(1, 2, 3, 77, 5)
    wire.news.send(answer)
    assert [commit(2, 5), answer] == wire.sent


class Leader(Wire):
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
