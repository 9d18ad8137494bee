"""A member that lost its files. Without its log: which members it asks for a new id, and when it gets its vote back.
Without its database: when that counts as rebuilt.
"""

from http import HTTPStatus
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from harness.deadlines import until
from harness.fakes.neighbours import Applied, FakeApi, FakeStorage, grown
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.members.membership import Member
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.raft.messages import ConfState
from quorate.consensus.recovery.lost_log import MARK, Hooks, Rejoining, heal
from quorate.consensus.recovery.replacement import Grant, ReplacementClaim, refusal
from quorate.node.settings.config import Config
from tests.consensus.local_member import connected_api, local_member

LEARNER = ConfState(voters=(1, 2), learners=(3,))
JOINT = ConfState(voters=(1, 2, 3), outgoing=(1, 2))
VOTER = ConfState(voters=(1, 2, 3))
ENTRIES = 100


class Situation:
    """The state of the member with id 3. `log` holds the configuration at each index."""

    def __init__(self, directory: Path, *confs: ConfState) -> None:
        (directory / MARK).write_text('{"votes": true}')
        self.asked: list[bytes] = []
        self.core = SimpleNamespace(leader_id=1, commit_index=1, conf_state_at=lambda index: confs[index - 1])
        self.applied_index = self.core.commit_index
        own = Member(3, ("http://10.0.0.3:2380",), is_learner=3 not in confs[-1].voters)
        replica: Any = SimpleNamespace(core=self.core, own=own)
        stream: Any = SimpleNamespace(has=lambda index: self.applied_index >= index)
        calls: Any = SimpleNamespace(perform=lambda _op, request, _done: self.asked.append(request))
        self.rejoining = Rejoining(replica, stream, calls, directory)


def test_a_learner_asks_for_its_vote_once_a_second(tmp_path: Path) -> None:
    made = Situation(tmp_path, LEARNER)
    for now in (9.9, 10.0, 10.5, 11.0, 11.9):
        made.rejoining.advance(now)
    assert len(made.asked) == 2
    assert made.rejoining.is_recovering


def test_under_constant_writes_a_member_catches_up_to_the_previous_tick(tmp_path):
    made = Situation(tmp_path, *[LEARNER] * 30)
    for commit_index in range(10, 30, 5):
        made.core.commit_index = commit_index
        made.applied_index = commit_index - 3  # storage reports its progress from time to time
        made.rejoining.advance(float(commit_index))
    assert len(made.asked) == 3


def test_a_member_with_lagging_storage_does_not_ask_for_its_vote(tmp_path: Path) -> None:
    made = Situation(tmp_path, *[LEARNER] * 30)
    made.core.commit_index, made.applied_index = 20, 0
    for now in (10.0, 20.0, 30.0):
        made.rejoining.advance(now)
        made.applied_index += 9
    assert not made.asked
    made.applied_index = 20
    made.rejoining.advance(40.0)
    assert made.asked


@pytest.mark.parametrize("committed", [LEARNER, JOINT])
def test_an_uncommitted_vote_does_not_end_the_recovery(tmp_path: Path, committed: ConfState) -> None:
    """The leader and the entry may be lost together, and the next leader may not have it."""
    made = Situation(tmp_path, committed, VOTER)
    for now in (10.0, 10.1):
        made.rejoining.advance(now)
    assert made.rejoining.is_recovering
    assert (tmp_path / MARK).exists()
    made.core.commit_index = made.applied_index = 2
    made.rejoining.advance(10.2)
    assert not made.rejoining.is_recovering
    assert not (tmp_path / MARK).exists()


FOLLOWER, LEADER = "http://10.0.0.1:2380", "http://10.0.0.4:2380"


def test_a_healing_member_asks_the_leader_that_another_member_names(tmp_path: Path) -> None:
    """The membership is lost with the log, and the one in the flags may be outdated."""
    asked: list[str] = []

    def ask(url: str, _claim: ReplacementClaim) -> Grant:
        asked.append(url)
        if url == FOLLOWER:
            raise refusal(url, HTTPStatus.MISDIRECTED_REQUEST, b'{"leader": ["%s"]}' % LEADER.encode())
        return Grant(7, 12, True, (Member(12, ("http://10.0.0.3:2380",), is_learner=True),))

    config = Config(
        name="n3",
        data_dir=str(tmp_path),
        initial_advertise_peer_urls=["http://10.0.0.3:2380"],
        initial_cluster=f"n1={FOLLOWER},n3=http://10.0.0.3:2380",
    )
    config.wal_path.mkdir(parents=True)
    heal(config, DamagedLog("1.wal", 0, "is damaged"), Hooks(ask), 1 << 20)
    assert asked == [FOLLOWER, LEADER]
    meta = MetaFiles(config.wal_path).read()
    assert meta is not None
    assert meta.member_id == 12


def test_an_invalid_answer_names_no_leader() -> None:
    found = refusal(FOLLOWER, HTTPStatus.SERVICE_UNAVAILABLE, b"no leader\n")
    assert (str(found), found.leader_urls) == (f"{FOLLOWER} answered 503: no leader", ())
    for body in (b"", b"[]", b"{}", b'{"leader": 3}', b"\xff"):
        with pytest.raises(ValueError):
            refusal(FOLLOWER, HTTPStatus.MISDIRECTED_REQUEST, body)


async def test_a_database_rebuilt_from_the_log_is_counted_once(tmp_path: Path) -> None:
    state: list[Applied] = []
    async with local_member(tmp_path) as made, connected_api(tmp_path) as api:
        rebuilding = made.rebuilding
        with FakeStorage(tmp_path, state):
            for number in range(ENTRIES):
                api.propose(b"%d" % number)
            await grown(state, ENTRIES)
            assert (rebuilding.rebuilt, rebuilding.is_waiting) == (0, False)
        for times in (1, 2):
            with FakeStorage(tmp_path, state) as storage:
                storage.is_anew = True
                await until(lambda: rebuilding.rebuilt == times)  # noqa: B023 - awaited at once
                assert len(state) == ENTRIES
                assert not rebuilding.is_waiting


async def test_a_storage_without_its_last_rows_is_not_counted_as_rebuilt(tmp_path: Path) -> None:
    state: list[Applied] = []
    async with local_member(tmp_path) as made:
        rebuilding = made.rebuilding
        with FakeStorage(tmp_path, state), FakeApi(tmp_path) as api:
            await until(lambda: api.channel.opened)
            api.propose(b"a")
            await grown(state, 1)
        with FakeStorage(tmp_path, state):
            await grown(state, 1)
            await until(lambda: made.driver.stream.has(made.driver.core.commit_index))
            rebuilding.advance(0.0)
        assert (rebuilding.rebuilt, rebuilding.is_waiting) == (0, False)
