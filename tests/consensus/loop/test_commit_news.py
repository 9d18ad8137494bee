"""When followers learn the commit index."""

from __future__ import annotations

import pytest

from quorate.consensus.loop.delays import CommitNews
from quorate.consensus.raft.messages import Append, Commit, ReadResp
from tests.consensus.held_wire import HeldWire


class Wire(HeldWire):
    def __init__(self) -> None:
        super().__init__()
        self.news = CommitNews(self, self.later)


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
