"""The real database under its real threads, with each step of SQLite delayed at random.

SQLite before 3.51.3 loses committed pages if something is written to the WAL while a checkpoint begins. The window is
too short to be met in a test, so the test demands more: nothing is ever written to the WAL during a checkpoint.
"""

import random
import sqlite3
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, nullcontext
from pathlib import Path

import pytest

from harness import seeds
from harness.faults.failing_sqlite import CHECKPOINT, LOCKED, UNLOCKED, Failure, failing
from quorate.storage.db import schema
from quorate.storage.db.database import Database
from quorate.storage.db.upkeep import Vacuum
from tests.storage.member import Member

ROUNDS = 60
DELAYS_S = (0.0, 0.0, 0.0, 0.0002, 0.002)


class Witness:
    """Delays each step of SQLite, and records writes to the WAL during a checkpoint of another thread."""

    def __init__(self, seed: int) -> None:
        self.findings = 0
        self.checkpoints = 0
        self._dice = random.Random(seed)
        self._running: int | None = None  # the thread of the running checkpoint

    def step(self, path: str, call: str) -> Failure | None:
        own = threading.get_ident()
        if call == LOCKED.format(CHECKPOINT):
            self._running = own
            self.checkpoints += 1
        elif call == UNLOCKED.format(CHECKPOINT):
            self._running = None
        elif call == "write" and path.endswith("-wal") and self._running not in (None, own):
            self.findings += 1
        time.sleep(self._dice.choice(DELAYS_S))
        return None


@contextmanager
def repeating(*works: object) -> Iterator[None]:
    """Repeat each of these functions in its own thread during the block."""
    stopping = threading.Event()
    errors: list[BaseException] = []

    def repeat(work: object) -> None:
        try:
            while not stopping.is_set():
                work()  # type: ignore[operator]
        except BaseException as error:  # the test has to fail, not only this thread
            errors.append(error)

    threads = [threading.Thread(target=repeat, args=(work,)) for work in works]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stopping.set()
        for thread in threads:
            thread.join()
    assert [] == errors


def lived(path: Path, witness: Witness) -> dict[bytes, bytes]:
    """Write, compact the file, and run checkpoints, while other threads copy and read. Returns the expected content."""
    member = Member(path)
    database = member.state.database

    def copy() -> None:
        with database.held_still():
            time.sleep(0.001)

    def read() -> None:
        with closing(schema.open_reader(path)) as reader:
            reader.execute("SELECT count(*), sum(length(kv)) FROM history").fetchone()

    expected = {}
    with repeating(copy, read):
        for number in range(ROUNDS):
            key, value = b"k%d" % (number % 20), b"%d " % number * 2000
            member.put(key, value)
            expected[key] = value
            member.state.commit()
            if number % 5 == 0:
                database.wait_for_checkpoint()
                database.start_checkpoint()
            if number % 7 == 0:
                Vacuum(database).advance()
        database.wait_for_checkpoint()
    member.close()
    return expected


def test_nothing_is_written_to_the_wal_during_a_checkpoint_of_any_thread(tmp_path: Path) -> None:
    seed = seeds.drawn()
    witness = Witness(seed)
    with failing(witness.step, locks=True):
        expected = lived(tmp_path / "db", witness)
    assert witness.checkpoints > ROUNDS // 10
    assert 0 == witness.findings
    with closing(sqlite3.connect(tmp_path / "db")) as connection:
        assert [("ok",)] == connection.execute("PRAGMA integrity_check").fetchall()
    member = Member(tmp_path / "db")
    assert expected == {key: member.range(key).kvs[0].value for key in expected}
    member.close()


def test_without_the_rule_the_race_is_met(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Database, "alone_in_wal", lambda _database: nullcontext())
    witness = Witness(1)
    with failing(witness.step, locks=True):
        lived(tmp_path / "db", witness)
    assert witness.findings
