"""kill -9 at each file change of a first start or of an arriving snapshot: the next start succeeds."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from harness.faults.system_calls import needs_strace, places, run_killed
from harness.nodes import servers
from tests.consensus.starting import ENTRIES, SNAPSHOT, TERM, VOTE, begin

pytestmark = [needs_strace, pytest.mark.slow]  # a process for each file change


@pytest.fixture
def environment() -> dict[str, str]:
    paths = [*servers.quorate().environment["PYTHONPATH"].split(os.pathsep), str(servers.ROOT)]
    return {**os.environ, "PYTHONPATH": os.pathsep.join(paths), "PYTHONDONTWRITEBYTECODE": "1"}


@pytest.mark.parametrize("state", ["new", "existing"])
def test_a_killed_first_start_is_repeated(state: str, environment: dict[str, str], tmp_path: Path) -> None:
    data = tmp_path / "place" / "data"
    data.parent.mkdir()
    command = [sys.executable, "-m", begin.__module__, "start", str(data), state]
    found = places(command, environment, tmp_path / "trace", data)
    expected = begin(str(data), state)
    expected.wal.close()
    for killed_at in found:
        shutil.rmtree(data)
        assert run_killed(killed_at, command, environment), killed_at
        started = begin(str(data), state)
        assert started.meta == expected.meta, killed_at
        assert (1, 0) == (started.wal.first_index(), started.wal.last_index), killed_at
        started.wal.close()


def test_a_kill_while_a_snapshot_replaces_the_log_keeps_term_and_vote(environment, tmp_path):
    original, data = tmp_path / "original", tmp_path / "place" / "data"
    subprocess.run(
        [sys.executable, "-m", begin.__module__, "entries", str(original), "new"], env=environment, check=True
    )
    command = [sys.executable, "-m", begin.__module__, "snapshot", str(data), "new"]
    shutil.copytree(original, data)
    seen = set()
    for killed_at in places(command, environment, tmp_path / "trace", data):
        shutil.rmtree(data)
        shutil.copytree(original, data)
        assert run_killed(killed_at, command, environment), killed_at
        started = begin(str(data), "new")
        state, snapshot = started.wal.hard_state, started.meta.snapshot_index
        assert (TERM, VOTE) == (state.term, state.vote), killed_at
        first, last = started.wal.first_index(), started.wal.last_index
        if snapshot:
            assert (SNAPSHOT, SNAPSHOT + 1, SNAPSHOT) == (snapshot, first, last), killed_at
        else:
            assert (1, ENTRIES) == (first, last), killed_at
        seen.add(snapshot)
        started.wal.close()
    assert seen == {0, SNAPSHOT}
