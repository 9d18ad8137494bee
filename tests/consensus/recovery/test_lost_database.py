"""When a lost database counts as rebuilt, from the log or from a snapshot."""

from contextlib import AsyncExitStack
from pathlib import Path

from harness.deadlines import until
from harness.fakes.neighbours import Applied, FakeApi, FakeStorage, grown
from tests.consensus.local_member import local_member

ENTRIES = 100


async def test_a_database_rebuilt_from_the_log_is_counted_once(tmp_path: Path) -> None:
    state: list[Applied] = []
    async with local_member(tmp_path) as made, AsyncExitStack() as stack:
        api = stack.enter_context(FakeApi(tmp_path))
        rebuilding = made.rebuilding
        with FakeStorage(tmp_path, state):
            await until(lambda: api.channel.opened)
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
