"""kill -9 at every point where a command changes files. It leaves the old state, the new state, or a draft that the
next run of the same command replaces.
"""

from __future__ import annotations

import os
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from hashlib import sha256
from pathlib import Path

import pytest

from harness.faults.system_calls import needs_strace, places, run_killed, spread
from harness.nodes import servers
from quorate.storage.backup import restoration
from quorate.storage.db import snapshot
from tests.storage.member import Member

pytestmark = [needs_strace, pytest.mark.timeout(300)]
PLACES = 10
KEYS = 60
TOOL = (sys.executable, "-m", "quorate.ctl.quorateutl")
INSTALL = """
import sys
from pathlib import Path
from quorate.storage.db import snapshot
snapshot.install(Path(sys.argv[1]), Path(sys.argv[2]))
"""


@pytest.fixture
def environment() -> dict[str, str]:
    return {**os.environ, **servers.quorate().environment, "PYTHONDONTWRITEBYTECODE": "1"}


def member(path: Path, rounds: int = 1) -> Member:
    """A database with some keys, each written `rounds` times."""
    made = Member(path)
    for number in range(rounds):
        for key in range(KEYS):
            made.put(b"k%02d" % key, b"%d " % number + b"v" * 2000)
    made.state.commit()
    return made


@pytest.fixture
def backup(tmp_path: Path) -> Path:
    made = member(tmp_path / "old" / "db")
    content = snapshot.create(made.state.database).path.read_bytes()
    made.close()
    path = tmp_path / "backup.db"
    path.write_bytes(content + sha256(content).digest())
    return path


@pytest.mark.parametrize("wal_dir", [False, True], ids=["inside", "wal-dir"])
def test_a_killed_restore_is_complete_or_can_be_repeated(
    backup: Path, environment: dict[str, str], tmp_path: Path, wal_dir: bool
) -> None:
    place = tmp_path / "place"
    data, log = place / "data", place / "log"
    flags = ("--data-dir", str(data), *(("--wal-dir", str(log)) if wal_dir else ()))
    command = [*TOOL, "snapshot", "restore", str(backup), *flags]
    found = places(command, environment, tmp_path / "trace", place)
    for number, killed_at in enumerate(spread(found, PLACES)):
        shutil.rmtree(place)
        place.mkdir()
        assert run_killed(killed_at, command, environment), killed_at
        if number % 2 and not (data / "member").exists():
            run_killed(killed_at, command, environment)  # kill the second attempt, too
        if not (data / "member").exists():
            again = subprocess.run(command, env=environment, capture_output=True, check=False, text=True)
            assert again.returncode == 0, (killed_at, again.stderr)
        directory = log if wal_dir else data / "member" / "wal"
        assert {"meta.a", "meta.b"} < {path.name for path in directory.iterdir()}, killed_at
        assert restoration.contents(data / "member" / "snap" / "db").live_keys == KEYS, killed_at
        assert not (data / "restoring").exists(), killed_at


def test_a_killed_defragmentation_leaves_the_old_or_the_new_database(
    environment: dict[str, str], tmp_path: Path
) -> None:
    original, data = tmp_path / "original", tmp_path / "data"
    made = member(original / "member" / "snap" / "db", rounds=4)
    made.compact(made.state.store.revision, physical=True)
    made.state.commit()
    made.close()
    command = [*TOOL, "defrag", "--data-dir", str(data)]
    database = data / "member" / "snap" / "db"

    def begin() -> None:
        shutil.rmtree(data, ignore_errors=True)
        shutil.copytree(original, data)

    begin()
    before = database.stat().st_size
    expected = restoration.contents(database)
    found = places(command, environment, tmp_path / "trace", data)
    after = database.stat().st_size
    assert after < before / 2
    for killed_at in spread(found, PLACES):
        begin()
        assert run_killed(killed_at, command, environment), killed_at
        assert restoration.contents(database) == expected, killed_at
        assert database.stat().st_size in (before, after), killed_at
        with closing(sqlite3.connect(database)) as opened:
            assert opened.execute("PRAGMA auto_vacuum").fetchone() == (2,), killed_at
        subprocess.run(command, env=environment, check=True, capture_output=True)
        assert restoration.contents(database) == expected, killed_at
        assert [path.name for path in database.parent.iterdir()] == ["db"], killed_at


def test_a_killed_installation_of_an_image_can_be_completed(environment: dict[str, str], tmp_path: Path) -> None:
    source = member(tmp_path / "source" / "db")
    image = snapshot.create(source.state.database)
    source.close()
    place = tmp_path / "place"
    database, arrived = place / "db", place / image.path.name
    command = [sys.executable, "-c", INSTALL, str(arrived), str(database)]

    def begin() -> None:
        shutil.rmtree(place, ignore_errors=True)
        Member(database).close()
        shutil.copy(image.path, arrived)

    begin()
    found = places(command, environment, tmp_path / "trace", place)
    for killed_at in found:
        begin()
        assert run_killed(killed_at, command, environment), killed_at
        if not arrived.exists():
            assert restoration.contents(database).live_keys == KEYS, killed_at
            continue
        assert restoration.contents(database).live_keys in (0, KEYS), killed_at
        snapshot.check(arrived, image.index)
        subprocess.run(command, env=environment, check=True)
        assert restoration.contents(database).live_keys == KEYS, killed_at


def test_a_killed_backup_is_complete_or_absent(environment: dict[str, str], tmp_path: Path) -> None:
    with servers.running(servers.quorate(), 1) as cluster:
        place = tmp_path / "place"
        file = place / "backup.db"
        flags = ("--endpoints", cluster.endpoints[0], "snapshot", "save", str(file))
        command = [sys.executable, "-m", "quorate.ctl.quoratectl", *flags]
        place.mkdir()
        kills = 0
        for killed_at in spread(places(command, environment, tmp_path / "trace", place), PLACES // 2):
            shutil.rmtree(place)
            place.mkdir()
            kills += run_killed(killed_at, command, environment)  # the number of writes depends on the network
            if file.exists():
                content = file.read_bytes()
                assert sha256(content[:-32]).digest() == content[-32:], killed_at
            subprocess.run(command, env=environment, check=True, capture_output=True)
            assert [path.name for path in place.iterdir()] == ["backup.db"], killed_at
        assert kills >= 2
