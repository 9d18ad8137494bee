"""Makes the database of a moment from a continuous backup: a full backup with later edits laid over its buckets."""

from __future__ import annotations

import pickle
from collections import deque
from collections.abc import Generator, Iterator
from concurrent.futures import Future
from contextlib import closing, suppress
from itertools import chain, islice
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Final, NamedTuple

from quorate.backup import pieces
from quorate.backup.archive import Archive, BadFile, full_name
from quorate.backup.catalog import Point, Segment
from quorate.backup.pieces import Header
from quorate.proto import kv_pb2
from quorate.storage.backup import changes, etcd_reader, restoration
from quorate.storage.backup.bbolt.reader import BboltError, BboltFile
from quorate.storage.backup.changes import EVERYTHING, KEYS, LEASES, META, MOMENTS, TABLES, Edit, Step
from quorate.storage.backup.etcd_writer import LEASE_ID_TAG, NUMBER, TTL_TAG, lease_key
from quorate.storage.db.records import integer_field
from quorate.wire import system

READ_AHEAD: Final = 16  # pieces; with S3 most of the time goes into waiting
UNKNOWN_TTL_S: Final = 10  # of a lease that was granted and ended between two whole steps

Item = tuple[bytes, bytes]


class Mismatch(Exception):
    """All files are intact, but together they do not give the keys that the member had."""


class Reached(NamedTuple):
    """The state that was restored."""

    time_ms: int  # of its last change, or of the full backup
    revision: int


def write_database(archive: Archive, segment: Segment, point: Point, target: Path) -> Reached:
    """Write the database of a point that the segment covers. BadFile names a file that is missing or damaged."""
    base, way = segment.way()
    name, copy = full_name(base.history, base.segment), target.with_name("full.tmp")
    try:
        path = archive.full_file(name, copy)
        with etcd_reader.opened(path) as file, TemporaryFile(dir=target.parent) as spool:
            if dict(file.items(META)).get(b"consistent_index") != NUMBER.pack(base.position.applied_index):
                raise BadFile(name, "is the full backup of another moment")
            overlay = Overlay(file, base, spool)
            with closing(_read_pieces(archive, base.history, way)) as read:
                last = overlay.replay(read, point)
            etcd_reader.write_database(overlay, target)
    except BboltError as error:
        raise BadFile(name, f"is damaged: {error}") from None
    finally:
        copy.unlink(missing_ok=True)
    _check(target, last, overlay.reached.revision)
    restoration.finish_compaction(target)
    return overlay.reached


def _read_pieces(
    archive: Archive, history: str, way: list[tuple[str, int]]
) -> Generator[tuple[Header, bytes], None, None]:
    """The pieces in order; several are read at once."""
    with system.thread_pool(READ_AHEAD, "pieces") as pool:
        begun = (pool.submit(archive.read_piece, history, *place) for place in way)
        window: deque[Future[tuple[Header, bytes]]] = deque(islice(begun, READ_AHEAD))
        while window:
            window.extend(islice(begun, 1))
            yield window.popleft().result()


class Overlay:
    """The buckets of a full backup after later steps. Records go to the file `spool`, the rest stays in memory."""

    def __init__(self, file: BboltFile, base: Header, spool: IO[bytes]) -> None:
        self.reached = Reached(base.time_ms, base.position.revision)
        self._file = file
        self._base = base
        self._spool = spool
        self._tables = {name: dict(file.items(name)) for name in (META, *TABLES)}
        self._moments: list[Item] = []
        self._leased: dict[bytes, int] = {}  # the lease of each key that was put since the last whole step

    def replay(self, read: Iterator[tuple[Header, bytes]], point: Point) -> Header:
        """Apply the steps up to the point. Returns the last piece that was applied entirely."""
        last = self._base
        for header, body in read:
            steps = pieces.unpack_steps(body)
            for step in steps:
                if not point.includes(step.time_ms, step.revision):
                    self._apply_part(step, point)
                    later = chain.from_iterable(pieces.unpack_steps(each) for _, each in read)
                    self._add_leases(chain([step], steps, later))
                    return last
                self._apply(step)
            last = header
        self._add_leases(iter(()))
        return last

    def buckets(self) -> list[bytes]:
        names = [name for name, content in self._tables.items() if content]
        return [KEYS, *names, *([MOMENTS] if next(self.items(MOMENTS), None) else [])]

    def items(self, bucket: bytes) -> Iterator[Item]:
        if bucket == KEYS:
            return chain(self._file.items(KEYS), self._spooled())
        if bucket == MOMENTS:  # a restored cluster has a row for its next revision, which the steps have too
            revision = self._base.position.revision
            return chain((item for item in self._file.items(MOMENTS) if _revision(item[0]) <= revision), self._moments)
        return iter(sorted(self._tables[bucket].items()))

    def _apply_part(self, step: Step, point: Point) -> None:
        """Apply the records of a step up to the point's revision."""
        if point.revision is not None and self.reached.revision < point.revision:
            edits = [edit for edit in step.edits if _revision(edit[1]) <= point.revision]
            self._apply(step._replace(revision=point.revision, edits=edits))

    def _apply(self, step: Step) -> None:
        records: list[Item] = []
        for bucket, key, value in step.edits:
            if value is None:
                if key == EVERYTHING:
                    self._tables[bucket].clear()
                else:
                    del self._tables[bucket][key]
            elif bucket == KEYS:
                records.append((key, value))
            elif bucket == MOMENTS:
                self._moments.append((key, value))
            else:
                self._tables[bucket][key] = value
        if step.is_whole:
            self._leased.clear()
        if records:
            pickle.dump(records, self._spool)
            self._leased |= {pair.key: pair.lease for pair in (kv_pb2.KeyValue.FromString(each) for _, each in records)}
        if step.edits:
            self.reached = Reached(step.time_ms, step.revision)

    def _add_leases(self, later: Iterator[Step]) -> None:
        """Add the leases of keys that were put after the last whole step. The next whole step has their TTLs."""
        leases = self._tables[LEASES]
        wanted = {lease_key(lease): lease for lease in self._leased.values() if lease}
        if not wanted.keys() - leases.keys():
            return
        edits: list[Edit] = []
        with suppress(BadFile):
            edits = next((step.edits for step in later if step.is_whole), [])
        granted = {key: value for bucket, key, value in edits if bucket == LEASES}
        for key in wanted.keys() - leases.keys():
            unknown = integer_field(LEASE_ID_TAG, wanted[key]) + integer_field(TTL_TAG, UNKNOWN_TTL_S)
            leases[key] = granted.get(key) or unknown

    def _spooled(self) -> Iterator[Item]:
        self._spool.seek(0)
        with suppress(EOFError):
            while True:
                yield from pickle.load(self._spool)  # noqa: S301 - an unnamed file that this process wrote


def _check(database: Path, last: Header, revision: int) -> None:
    """Compare the new database with the digest that the member computed from its own."""
    if changes.digest_of(database, last.position.revision) != (revision, last.position.digest):
        raise Mismatch(f"the restored keys differ from those that {last.member} had at revision {revision}")


def _revision(key: bytes) -> int:
    return int.from_bytes(key[:8], "big")
