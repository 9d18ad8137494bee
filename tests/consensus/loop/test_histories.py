"""A database is continued only by the log that it belongs to."""

import asyncio
from pathlib import Path

import pytest

from harness.deadlines import until
from harness.fakes.neighbours import FakeStorage, grown
from quorate.consensus.log.loss_mark import MARK
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.loop.storage_stream import Applied, Comparison, compare_history
from quorate.consensus.raft.messages import Append, Entry, EntryKind
from quorate.node.process.lifecycle import OperatorError
from quorate.wire.lineage import NO_ENTRY, Lineage, checksum_of
from quorate.wire.messages import STORAGE_POSITION, Kind
from quorate.wire.sockets import Channel, Message
from tests.consensus.local_member import TWO, member, neighbours, other_id
from tests.consensus.raft.cores import make_core


@pytest.mark.parametrize(
    ("applied", "verdict", "beside_a_new_log"),
    [
        ((0, 0), Comparison.SAME, Comparison.SAME),
        ((2, 1), Comparison.SAME, Comparison.SAME),
        ((4, 3), Comparison.SAME, Comparison.SAME),  # the same entry, not known to be committed here
        ((3, 1), Comparison.OTHER, Comparison.OTHER),
        ((4, 2), Comparison.LOST, Comparison.AHEAD),
        ((9, 3), Comparison.LOST, Comparison.AHEAD),
    ],
)
def test_the_term_of_the_last_applied_entry_decides(applied, verdict, beside_a_new_log):
    core = make_core([1, 1, 2, 3], commit=3)
    assert compare_history(core, Applied(*applied), False, None) is verdict
    assert compare_history(core, Applied(*applied), True, None) is beside_a_new_log


def test_a_database_beyond_the_commit_index_is_of_another_history() -> None:
    core = make_core([1], commit=1)
    assert compare_history(core, Applied(9, 1), True, 8) is Comparison.OTHER
    assert compare_history(core, Applied(9, 1), True, 9) is Comparison.AHEAD


class PlacedStorage(FakeStorage):
    """Reports the last entry that it applied, as storage does. Starts over if consensus reports another history."""

    def __init__(self, run_directory: Path, index: int, term: int, lineage: Lineage | None = None) -> None:
        self.position = STORAGE_POSITION.pack(index, term) + (b"" if lineage is None else lineage.pack())
        self.disowned: list[str] = []
        super().__init__(run_directory, [], index)

    def hello(self) -> bytes:
        return super().hello() + self.position

    def take(self, channel: Channel, message: Message) -> None:
        if message[0] == Kind.DISOWN:
            self.disowned.append(message[1].decode())
        else:
            super().take(channel, message)


async def test_a_database_of_another_history_is_set_aside(tmp_path: Path) -> None:
    async with member(tmp_path) as driver:
        async with neighbours(tmp_path) as (storage, api):
            api.propose(b"a")
            await grown(storage.state, 1)
            index = storage.state[0].index
        with PlacedStorage(tmp_path, index, 77) as other:
            await until(lambda: other.disowned)
            assert f"{index} of term 77" in other.disowned[0]
            assert not driver.stream.is_open
        with PlacedStorage(tmp_path, 0, 0) as anew:
            await grown(anew.state, 1)


async def test_a_member_without_a_leader_commits_nothing_because_its_database_has_applied_it(tmp_path: Path) -> None:
    """`--force-new-cluster` applies an uncommitted end of the log under its old indexes and terms."""
    async with member(tmp_path, initial_cluster=TWO) as driver:
        other = other_id(driver)
        entries = [Entry(index, 1, EntryKind.NOOP, b"") for index in (1, 2, 3)]
        driver.enqueue([Append(other, driver.member_id, 1, 0, 0, 0, entries)])
        await until(lambda: driver.core.stable_index == 3)
    async with member(tmp_path, initial_cluster=TWO) as driver:
        with PlacedStorage(tmp_path, 2, 1):
            await until(lambda: driver.stream.connections)
            driver.stream.recall_commit()
            assert 0 == driver.core.commit_index


async def test_a_single_member_with_a_foreign_database_ends_with_one_sentence(tmp_path: Path) -> None:
    async with member(tmp_path) as driver:
        with (
            PlacedStorage(tmp_path, 1000, 1),
            pytest.raises(OperatorError, match="the database is at log index 1000 and the log ends at"),
        ):
            await asyncio.wait_for(driver.failure, 10)


async def test_a_log_without_entries_that_storage_applied_is_marked(tmp_path: Path) -> None:
    async with member(tmp_path, initial_cluster=TWO):
        pass
    async with member(tmp_path, initial_cluster=TWO) as driver:
        with (
            PlacedStorage(tmp_path, 1000, 1),
            pytest.raises(DamagedLog, match="storage has applied entry 1000 of term 1, and the log ends at 0"),
        ):
            await asyncio.wait_for(driver.failure, 10)
        assert (driver.wal.directory / MARK).exists()


@pytest.mark.parametrize("witness", ["none", "the same", "another", "of a restore"])
@pytest.mark.parametrize("cluster", ["none", "the same", "another"])
async def test_a_database_at_an_entry_of_this_log_needs_its_lineage_too(tmp_path, cluster, witness):
    async with member(tmp_path) as driver:
        async with neighbours(tmp_path) as (first, api):
            api.propose(b"a")
            await grown(first.state, 1)
        index, own = first.state[0].index, driver.membership.cluster_id
        checksum = checksum_of(driver.core.payload_at(index))
        checksums = {"the same": checksum, "another": checksum ^ 1, "of a restore": NO_ENTRY}
        lineage = Lineage(
            {"none": 0, "the same": own, "another": own ^ 1}[cluster],
            *((index, checksums[witness]) if witness in checksums else ()),
        )
        with PlacedStorage(tmp_path, index, driver.core.term_at(index), lineage) as storage:
            await until(lambda: storage.disowned or storage.starts)
            is_own = cluster != "another" and witness in ("none", "the same")
            assert (is_own, not is_own) == (bool(storage.starts), bool(storage.disowned))
