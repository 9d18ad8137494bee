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
from quorate.backup.archive import Archive, BadBackupFile, full_name
from quorate.backup.catalog import BackupSegment, Point, time_text
from quorate.backup.pieces import Header, Period
from quorate.proto import kv_pb2
from quorate.storage.backup import changes, etcd_reader, moments_backup, restoration
from quorate.storage.backup.bbolt.reader import BboltError, BboltFile
from quorate.storage.backup.changes import EVERYTHING, KEYS, LEASES, META, MOMENTS, TABLES, ChangeStep
from quorate.storage.backup.etcd_writer import LEASE_ID_TAG, NUMBER, TTL_TAG, lease_key
from quorate.storage.db.records import integer_field
from quorate.wire import system

READ_AHEAD: Final = 16  # pieces; with S3 most of the time goes into waiting
SEEN_MS: Final = 1000  # after a change, within which a shipper that keeps up has read it
UNKNOWN_TTL_S: Final = 10  # of a lease that was granted and ended between two whole steps

Item = tuple[bytes, bytes]


class Mismatch(Exception):
    """All files are intact, but together they do not give the keys that the member had."""


class Undated(Exception):
    """The backup does not tell which changes were made before the time. The text says why."""


class Reached(NamedTuple):
    """The state that was restored."""

    time_ms: int  # of its last change, or of the full backup
    revision: int
    piece: str = ""  # name of the last piece that was read: the same point with it gives the same state
    doubt: Period | None = None  # leases, users and the v2 API are those of its beginning, and changed within it


def write_database(archive: Archive, segment: BackupSegment, point: Point, target: Path) -> Reached:
    """Write the database of a point that the segment covers. BadFile names a file that is missing or damaged."""
    base, way = segment.way()
    name, copy = full_name(base.history, base.segment), target.with_name("full.tmp")
    try:
        path = archive.full_file(name, copy)
        with etcd_reader.opened(path) as file, TemporaryFile(dir=target.parent) as spool:
            if dict(file.items(META)).get(b"consistent_index") != NUMBER.pack(base.position.applied_index):
                raise BadBackupFile(name, "is the full backup of another moment")
            overlay = Overlay(file, base, spool)
            with closing(_read_pieces(archive, base.history, way)) as read:
                replay = _Replay(overlay, base, segment.first, point, read)
                reached = replay.run()
            etcd_reader.write_database(overlay, target)
    except BboltError as error:
        raise BadBackupFile(name, f"is damaged: {error}") from None
    finally:
        copy.unlink(missing_ok=True)
    _check(target, replay.applied, reached.revision)
    restoration.finish_compaction(target)
    return reached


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


class _Replay:
    """Applies pieces up to a point. The segments before that of `first` are applied whole, whatever their times."""

    def __init__(
        self, overlay: Overlay, base: Header, first: Header, point: Point, read: Iterator[tuple[Header, bytes]]
    ) -> None:
        self.applied = base  # the last piece that was applied entirely
        self._overlay = overlay
        self._point = point
        self._read = read
        self._headers = [first]  # of this segment's pieces, as far as they were read

    def run(self) -> Reached:
        overlay, point = self._overlay, self._point
        later = self._apply_up_to_point()
        if point.time_ms is not None:
            later = self._apply_recorded(point.time_ms, later)
        whole: ChangeStep | None = None
        with suppress(BadBackupFile):
            whole = next((step for step in later if step.is_whole), None)
        overlay.add_leases(whole)
        if point.time_ms is not None:
            self._check_time(point.time_ms, later)
        return Reached(overlay.time_ms, overlay.revision, self._headers[-1].name, self._doubt(whole))

    def _apply_up_to_point(self) -> Iterator[ChangeStep]:
        """Returns the later steps."""
        overlay, point = self._overlay, self._point
        for header, body in self._read:
            steps = pieces.unpack_steps(body)
            if is_own := header.segment == self._headers[0].segment:
                self._headers.append(header)
            for step in steps:
                if is_own and not point.includes(step.time_ms, step.revision):
                    if point.revision is not None:
                        overlay.apply_keys(step, point.revision)
                    return chain([step], steps, self._further_steps())
                overlay.apply(step)
            self.applied = header
            if is_own and point.time_ms is not None and header.clock and header.time_ms > point.time_ms + SEEN_MS:
                break
        return iter(())

    def _further_steps(self) -> Iterator[ChangeStep]:
        for header, body in self._read:
            self._headers.append(header)
            yield from pieces.unpack_steps(body)

    def _apply_recorded(self, time_ms: int, later: Iterator[ChangeStep]) -> Iterator[ChangeStep]:
        """With --record-changes, add the changes that were recorded in the point's second and seen after it, as
        `quoratectl get --at` counts them. Returns the remaining steps.
        """
        if time_ms % 1000 == 999:
            for step in later:
                last = self._overlay.last_recorded(step, time_ms // 1000)
                self._overlay.apply_keys(step, last)
                if last < step.revision or step.time_ms > time_ms + SEEN_MS or not self._overlay.recorded_s:
                    return chain([step], later)
                if step.is_whole:
                    self._overlay.add_leases(step)
        return later

    def _check_time(self, time_ms: int, later: Iterator[ChangeStep]) -> None:
        for since_ms, until_ms in (period for header in self._headers for period in header.unseen):
            if since_ms < time_ms <= until_ms:
                raise Undated(
                    f"{self._headers[0].member} lagged or did not run, and cannot date the changes up to "
                    f"{time_text(until_ms)}, which follow revision {self._overlay.revision} or precede it"
                )
        if not self._headers[0].clock:  # release 0.3.0 kept its segment when the clock was stepped
            with suppress(BadBackupFile):
                if any(step.time_ms < time_ms - SEEN_MS for step in later):
                    raise Undated(f"the clock of {self._headers[0].member} was stepped back over this time")

    def _doubt(self, whole: ChangeStep | None) -> Period | None:
        overlay = self._overlay
        time_ms = overlay.time_ms if self._point.time_ms is None else self._point.time_ms
        if whole is None:
            return (overlay.tables_ms, time_ms) if overlay.time_ms > overlay.tables_ms + SEEN_MS else None
        periods = [period for header in self._headers for period in header.unread]
        if not self._headers[0].clock and any(key == EVERYTHING for _, key, _ in whole.edits):
            periods.append((self._headers[0].time_ms, whole.time_ms))
        found = next((period for period in periods if period[0] < time_ms < period[1]), None)
        return (found[0] or overlay.tables_ms, found[1]) if found and overlay.changes_tables(whole) else None


class Overlay:
    """The buckets of a full backup after later steps. Records go to the file `spool`, the rest stays in memory."""

    def __init__(self, file: BboltFile, base: Header, spool: IO[bytes]) -> None:
        self.revision = base.position.revision
        self.time_ms = base.time_ms  # of the last change
        self.tables_ms = base.time_ms  # of the last whole step
        self._file = file
        self._base = base
        self._spool = spool
        self._tables = {name: dict(file.items(name)) for name in (META, *TABLES)}
        self._moments: list[Item] = []
        self._leased: dict[bytes, int] = {}  # the lease of each key that was put since the last whole step

    @property
    def recorded_s(self) -> int:
        """The time that --record-changes gave the last change; 0 if none."""
        last = self._moments[-1:] or deque(self.items(MOMENTS), maxlen=1)
        return moments_backup.time_of(last[0][1]) if last else 0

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

    def last_recorded(self, step: ChangeStep, unix_s: int) -> int:
        """The revision up to which the changes of the next step were recorded in this second or earlier."""
        rows = {
            _revision(key): moments_backup.time_of(value)
            for bucket, key, value in step.edits
            if bucket == MOMENTS and value
        }
        rows = {self.revision + 1: self.recorded_s} | rows
        return next((revision - 1 for revision, time_s in rows.items() if not 0 < time_s <= unix_s), step.revision)

    def apply_keys(self, step: ChangeStep, revision: int) -> None:
        """Apply the records of a step up to a revision, and nothing else."""
        if self.revision < (revision := min(revision, step.revision)):
            edits = [edit for edit in step.edits if edit[0] in (KEYS, MOMENTS) and _revision(edit[1]) <= revision]
            self.apply(ChangeStep(step.time_ms, revision, False, edits))

    def apply(self, step: ChangeStep) -> None:
        records: list[Item] = []
        for bucket, key, value in step.edits:
            if bucket == KEYS and value is not None:
                records.append((key, value))
            elif bucket == MOMENTS and value is not None:
                self._moments.append((key, value))
            else:
                _edit(self._tables[bucket], key, value)
        if step.is_whole:
            self._leased.clear()
            self.tables_ms = step.time_ms
        if records:
            pickle.dump(records, self._spool)
            self._leased |= {pair.key: pair.lease for pair in (kv_pb2.KeyValue.FromString(each) for _, each in records)}
        if step.edits:
            self.time_ms, self.revision = step.time_ms, step.revision

    def changes_tables(self, whole: ChangeStep) -> bool:
        """Whether the next whole step changes leases, users or the v2 API."""
        after = {name: dict(self._tables[name]) for name in TABLES}
        for bucket, key, value in whole.edits:
            if bucket in after:
                _edit(after[bucket], key, value)
        return any(content != self._tables[name] for name, content in after.items())

    def add_leases(self, whole: ChangeStep | None) -> None:
        """Add the leases of keys that were put after the last whole step. The next whole step has their TTLs."""
        leases = self._tables[LEASES]
        wanted = {lease_key(lease): lease for lease in self._leased.values() if lease}
        granted = {key: value for bucket, key, value in whole.edits if bucket == LEASES} if whole else {}
        for key in wanted.keys() - leases.keys():
            unknown = integer_field(LEASE_ID_TAG, wanted[key]) + integer_field(TTL_TAG, UNKNOWN_TTL_S)
            leases[key] = granted.get(key) or unknown

    def _spooled(self) -> Iterator[Item]:
        self._spool.seek(0)
        with suppress(EOFError):
            while True:
                yield from pickle.load(self._spool)  # noqa: S301 - an unnamed file that this process wrote


def _edit(table: dict[bytes, bytes], key: bytes, value: bytes | None) -> None:
    if value is not None:
        table[key] = value
    elif key == EVERYTHING:
        table.clear()
    else:
        table.pop(key, None)


def _check(database: Path, last: Header, revision: int) -> None:
    """Compare the new database with the digest that the member computed from its own."""
    if changes.digest_of(database, last.position.revision) != (revision, last.position.digest):
        raise Mismatch(f"the restored keys differ from those that {last.member} had at revision {revision}")


def _revision(key: bytes) -> int:
    return int.from_bytes(key[:8], "big")
