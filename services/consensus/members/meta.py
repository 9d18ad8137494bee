"""Two copies of a member's state beside its log: `meta.a` and `meta.b` in the log's directory.

Each file is replaced as a whole, one after the other. At least one is therefore intact after a crash, and damage to one
of them does no harm. They are written when the beginning of the log changes: when the log is created, before segments
are dropped, and when a snapshot replaces the log.
"""

from __future__ import annotations

from pathlib import Path

from quorate.consensus.log.segments import write_durably
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.members.membership import Meta, pack_meta, unpack_meta
from quorate.node import logs
from quorate.node.disk.space import is_full

log = logs.named("bootstrap")

_NAMES = ("meta.a", "meta.b")


class MetaFiles:
    """The two files in one directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._counter = 0

    def read(self) -> Meta | None:
        """The newest intact copy; None if there is no file at all. DamagedLog if none is intact.

        A missing, older or damaged copy is replaced, if the disk has room for it.
        """
        newest: Meta | None = None
        counters: list[int] = []
        present = False
        for path in self.paths():
            if not path.exists():
                continue
            present = True
            try:
                counter, meta = unpack_meta(path.read_bytes())
            except ValueError:
                log.warn("a copy of the membership is damaged; it is made anew", path=str(path))
                continue
            counters.append(counter)
            if counter > self._counter:
                self._counter, newest = counter, meta
        if present and newest is None:
            raise DamagedLog(str(self._directory / _NAMES[0]), 0, "neither copy of the membership is intact")
        if newest is not None and counters != [self._counter] * len(_NAMES):
            try:
                self.write(newest)
            except OSError as error:
                if not is_full(error):
                    raise
                log.warn("no room for a second copy of the membership", directory=str(self._directory))
        return newest

    def paths(self) -> list[Path]:
        """The paths of both copies."""
        return [self._directory / name for name in _NAMES]

    def write(self, meta: Meta) -> None:
        """Write both copies; durable on return."""
        self._counter += 1
        data = pack_meta(self._counter, meta)
        for name in _NAMES:
            write_durably(self._directory / name, data)
