"""Handles consensus' requests for snapshots: make one for another member, or install one that another member sent.

`snapshot` knows the format of snapshots. This module decides when a snapshot is made and reports to consensus.
"""

from __future__ import annotations

import sqlite3
from math import inf
from pathlib import Path
from typing import Final

from quorate.node.logs import Log
from quorate.node.problem_log import ProblemLog
from quorate.storage.db import snapshot
from quorate.storage.machine.state import State
from quorate.storage.reads.readers import Readers
from quorate.storage.reads.scans import Task
from quorate.wire import system
from quorate.wire.messages import SNAPSHOT_POSITION, Kind
from quorate.wire.sockets import Channel

RETRY_S: Final = 10.0


class SnapshotRequests:
    """Makes one snapshot at a time, on a reader thread."""

    def __init__(self, state: State, readers: Readers, consensus: Channel, log: Log) -> None:
        self.again_at = inf  # when to call `create` again, because the disk was full
        self.to_install: Path | None = None  # a checked snapshot, for the caller to install
        self._state = state
        self._readers = readers
        self._consensus = consensus
        self._log = log
        self._full_disk = ProblemLog(log, "images for other members can be written again")
        self._is_creating = False
        self._failure = ""  # the error of the last failed snapshot
        snapshot.drop_drafts(state.database.path)

    def create(self) -> None:
        """Make a snapshot, unless one is being made already, and tell consensus its path."""
        self.again_at = inf
        if self._is_creating:
            return
        self._is_creating = True
        self._readers.submit(self._on_created, Task(max(0, self._state.store.compact_revision), self._work))

    def install(self, body: bytes) -> None:
        """Check a snapshot that was received. BadImage if it is damaged."""
        index, _ = SNAPSHOT_POSITION.unpack_from(body)
        path = Path(body[SNAPSHOT_POSITION.size :].decode())
        self._log.info("installing an image", path=str(path), index=index)
        snapshot.check(path, index)
        self.to_install = path

    def _work(self) -> bytes:
        started = system.clock.perf_counter()
        try:
            made = snapshot.create(self._state.database)
        except (OSError, sqlite3.OperationalError) as error:
            self._failure = str(error)
            return b""
        self._readers.snapshot_seconds.add(system.clock.perf_counter() - started)
        return SNAPSHOT_POSITION.pack(made.index, made.term) + str(made.path).encode()

    def _on_created(self, body: bytes) -> None:
        self._is_creating = False
        if body:
            self._full_disk.report_success(self._state.now)
            self._consensus.send(Kind.SNAPSHOT_READY, body)
        else:
            now = self._state.now
            self._full_disk.report(now, "cannot write an image for another member", error=self._failure)
            self.again_at = now + RETRY_S
