"""Handles consensus' requests for images: make one for another member, or install one that another member sent.

`snapshot` knows the format of images. This module decides when an image is made and reports to consensus.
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
from quorate.wire.messages import IMAGE, Kind
from quorate.wire.sockets import Channel

RETRY_SECONDS: Final = 10.0


class ImageOrders:
    """Makes one image at a time, on a reader thread."""

    def __init__(self, state: State, readers: Readers, consensus: Channel, log: Log) -> None:
        self.again_at = inf  # when to call `take` again, because the disk was full
        self.to_install: Path | None = None  # a checked image, for the caller to install
        self._state = state
        self._readers = readers
        self._consensus = consensus
        self._log = log
        self._full_disk = ProblemLog(log, "images for other members can be written again")
        self._is_taking = False
        self._failure = ""  # the error of the last failed image
        snapshot.drop_drafts(state.database.path)

    def take(self) -> None:
        """Make an image, unless one is being made already, and tell consensus its path."""
        self.again_at = inf
        if self._is_taking:
            return
        self._is_taking = True
        self._readers.submit(self._taken, Task(max(0, self._state.store.compact_revision), self._work))

    def install(self, body: bytes) -> None:
        """Check an image that was received. BadImage if it is damaged."""
        index, _ = IMAGE.unpack_from(body)
        path = Path(body[IMAGE.size :].decode())
        self._log.info("installing an image", path=str(path), index=index)
        snapshot.check(path, index)
        self.to_install = path

    def _work(self) -> bytes:
        started = system.clock.perf_counter()
        try:
            image = snapshot.take(self._state.database)
        except (OSError, sqlite3.OperationalError) as error:
            self._failure = str(error)
            return b""
        self._readers.image_seconds.add(system.clock.perf_counter() - started)
        return IMAGE.pack(image.index, image.term) + str(image.path).encode()

    def _taken(self, body: bytes) -> None:
        self._is_taking = False
        if body:
            self._full_disk.report_success(self._state.now)
            self._consensus.send(Kind.IMAGE_TAKEN, body)
        else:
            now = self._state.now
            self._full_disk.report(now, "cannot write an image for another member", error=self._failure)
            self.again_at = now + RETRY_SECONDS
