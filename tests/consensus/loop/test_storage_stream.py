"""Where the stream to storage continues after a restart of either side, and when it cannot."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
import uvloop

from harness.deadlines import until
from harness.fakes.neighbours import Applied, FakeApi, FakeStorage, grown
from quorate.node.process.lifecycle import OperatorError
from quorate.wire.versions import CLUSTER_VERSION
from tests.consensus.local_member import bodies, connected_api, member, put


def test_acknowledged_entries_survive_a_crash_and_storage_continues(tmp_path: Path) -> None:
    state: list[Applied] = []

    async def first() -> None:
        async with member(tmp_path):
            with FakeStorage(tmp_path, state), FakeApi(tmp_path) as api:
                await until(lambda: api.channel.opened)
                for i in range(100):
                    api.propose(b"%d" % i)
                await grown(state, 100)

    async def second(durable_index: int) -> None:
        async with member(tmp_path) as driver:
            with FakeStorage(tmp_path, state, durable_index) as storage, FakeApi(tmp_path):
                await until(lambda: storage.starts)
                await grown(state, 100)
                assert durable_index + 1 == storage.starts[0][2]
                assert [put(b"%d" % i) for i in range(100)] == bodies(state)
                own = driver.member_id
                await until(lambda: driver.membership.members[own].client_urls == ("http://localhost:2379",))
                await until(lambda: driver.membership.cluster_version == CLUSTER_VERSION)

    uvloop.run(first())
    last = state[-1].index
    for durable_index in (0, 5, last - 1, last):
        uvloop.run(second(durable_index))


async def test_a_restarted_storage_gets_its_lost_entries_again(tmp_path: Path) -> None:
    state: list[Applied] = []
    async with member(tmp_path), connected_api(tmp_path) as api:
        for generation in range(5):
            durable = state[len(state) // 2].index - 1 if state else 0
            with FakeStorage(tmp_path, state, durable):
                for i in range(20):
                    api.propose(b"%d.%d" % (generation, i))
                await grown(state, 20 * (generation + 1))
    assert [put(b"%d.%d" % (g, i)) for g in range(5) for i in range(20)] == bodies(state)


async def test_storage_may_be_ahead_of_its_greeting_after_consensus_restarts(tmp_path: Path) -> None:
    with FakeStorage(tmp_path, []) as storage, FakeApi(tmp_path) as api:
        storage.is_lazy = True
        for generation in range(3):
            api.poll()
            api.roles.clear()  # announcements of the previous consensus are void
            async with member(tmp_path, hasten=False, election_timeout=300) as driver:
                await grown(storage.starts, generation + 1)
                await until(lambda: api.roles and api.roles.pop().is_leader)
                for i in range(10):
                    api.propose(b"%d.%d" % (generation, i))
                await grown(storage.state, 10 * (generation + 1))
                assert driver.core.applied_index <= storage.applied_index
    assert [put(b"%d.%d" % (g, i)) for g in range(3) for i in range(10)] == bodies(storage.state)


async def test_a_compacted_log_without_its_database_is_rejected(tmp_path: Path) -> None:
    async with member(tmp_path) as driver:
        with (
            FakeStorage(tmp_path, [], durable_index=1000),
            pytest.raises(OperatorError, match="the database is at log index 1000 and the log ends at"),
        ):
            await asyncio.wait_for(driver.failure, 10)
