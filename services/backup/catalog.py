"""The moments that an archive can restore, and the files that a restore of one of them reads.

A catalog reads only the first and the last piece of each segment. Its user reports other damaged files to it (`bad`),
and gets a catalog without them: a restore then takes another way, or says how far it can go.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

from quorate.backup.archive import Archive, BadBackupFile, KeyMissing, cluster_of, full_name, piece_name
from quorate.backup.pieces import Header


class Point(NamedTuple):
    """A moment: a time, or the last state with a revision, or with neither the newest state."""

    time_ms: int | None = None
    revision: int | None = None

    def includes(self, time_ms: int, revision: int) -> bool:
        """Whether a state is at or before this moment."""
        is_early = self.time_ms is None or time_ms <= self.time_ms
        return is_early and (self.revision is None or revision <= self.revision)


@dataclass(frozen=True, slots=True)
class BackupSegment:
    """The part of a segment that can be restored."""

    first: Header
    last: Header
    full_bytes: int | None  # None without a usable full backup
    parent: BackupSegment | None  # None unless the parent piece can be restored

    def covers(self, point: Point) -> bool:
        if point.time_ms is not None:
            return self.first.time_ms <= point.time_ms <= self.last.time_ms
        return point.revision is None or self.first.position.revision <= point.revision <= self.last.position.revision

    def way(self) -> tuple[Header, list[tuple[str, int]]]:
        """Piece 0 of the nearest full backup, and segment and number of all pieces from there to this segment's end."""
        segment, last, way = self, self.last.number, list[tuple[str, int]]()
        while True:
            way[:0] = [(segment.first.segment, number) for number in range(1, last + 1)]
            if segment.full_bytes is not None:
                return segment.first, way
            assert segment.parent is not None
            segment, last = segment.parent, segment.first.parent_number


class HistoryCatalog:
    """The catalog of one history. `bad` has the sentences about unusable files, by their names."""

    def __init__(self, archive: Archive, name: str, bad: Mapping[str, str]) -> None:
        self.name = name
        self.segments: dict[str, BackupSegment] = {}  # the oldest first
        self.faults: list[str] = []  # a sentence for each file that is missing or damaged
        self.is_locked = False
        self._cut: dict[str, str] = {}  # by segment: why it has pieces that cannot be restored
        self._archive = archive
        self._bad = dict(bad)
        for segment in archive.segments(name):
            self._add(segment)

    def segment_for(self, point: Point) -> BackupSegment | None:
        """The segment to restore from. None for the newest state if newer pieces exist that cannot be restored, and
        for a time that is ambiguous.
        """
        covering = [segment for segment in self.segments.values() if segment.covers(point)]
        if not covering or (point.time_ms is not None and self.is_ambiguous(point.time_ms)):
            return None
        if point.revision is not None:  # leases and users may change after the last revision of an earlier segment
            return max(reversed(covering), key=lambda each: each.last.position.applied_index)
        if point.time_ms is not None:
            return covering[-1]
        newest = max(reversed(covering), key=lambda each: (each.last.position.revision, each.last.position[0]))
        needed = (name for name in self._cut if name >= newest.first.segment)
        return newest if all(self._is_superseded(name, newest.last) for name in needed) else None

    def is_ambiguous(self, time_ms: int) -> bool:
        """Whether a clock was wrong at this time: two clocks showed it, or longer running ones contradict it."""
        periods: dict[str, tuple[int, int]] = {}  # by clock, in the order of the changes
        for segment in self.segments.values():
            first, last = periods.get(segment.first.clock, (segment.first.time_ms, segment.last.time_ms))
            periods[segment.first.clock] = min(first, segment.first.time_ms), max(last, segment.last.time_ms)
        clocks = list(periods.values())
        showing = [place for place, (first, last) in enumerate(clocks) if first <= time_ms <= last]
        if len(showing) != 1:
            return bool(showing)
        (own,) = showing
        against_ms = sum(last - first for first, last in clocks[:own] if first > time_ms)
        against_ms += sum(last - first for first, last in clocks[own:] if last < time_ms)
        return against_ms > clocks[own][1] - clocks[own][0]

    def _is_superseded(self, segment: str, newest: Header) -> bool:
        """Whether the last piece of a segment can be read, and has nothing beyond another piece."""
        numbers = self._archive.numbers(self.name, segment)
        last = self._header(segment, numbers[-1]) if numbers else None
        return last is not None and last.position[:2] <= newest.position[:2]

    def obstacles(self) -> list[str]:
        """The faults, and the reasons why pieces cannot be restored although nothing is damaged."""
        return list(dict.fromkeys([*self.faults, *self._cut.values()]))

    def spans(self) -> list[tuple[Header, Header]]:
        """The first and last state of each period without a gap and on one clock."""
        spans: dict[str, tuple[Header, Header]] = {}
        roots: dict[str, str] = {}
        for name, segment in self.segments.items():
            continues = segment.parent is not None and segment.parent.first.clock == segment.first.clock
            root = roots[name] = roots[segment.first.parent_segment] if continues else name
            first, last = spans.get(root, (segment.first, segment.last))
            spans[root] = first, max(last, segment.last, key=lambda each: (each.position.revision, each.time_ms))
        return list(spans.values())

    def described(self) -> dict[str, Any]:
        """The catalog as JSON."""
        return {
            "id": self.name,
            "cluster_id": f"{cluster_of(self.name):x}",
            "spans": [{"first": state_of(first), "last": state_of(last)} for first, last in self.spans()],
            "full_backups": [
                {**state_of(each.first), "file": full_name(self.name, name), "size_bytes": each.full_bytes}
                for name, each in self.segments.items()
                if each.full_bytes is not None
            ],
            "faults": self.faults,
        }

    def _add(self, name: str) -> None:
        numbers, full = self._archive.numbers(self.name, name), full_name(self.name, name)
        full_bytes = self._archive.full_bytes(self.name, name)
        if not numbers and full_bytes is None:
            return  # its writer has just begun, or ended before the first piece
        if full_bytes is not None and full in self._bad:
            full_bytes = None
            self._note(self._bad[full])
        first = self._header(name, 0)
        if first is None:
            self._cut[name] = self._reason(name, 0)
            return
        last = self._last(first, numbers)
        parent = self.segments.get(first.parent_segment)
        if parent is not None and parent.last.number < first.parent_number:
            self._note(self._reason(first.parent_segment, parent.last.number + 1))
            parent = None
        if full_bytes is not None or parent is not None:
            self.segments[name] = BackupSegment(first, last, full_bytes, parent)
        elif first.parent_segment in self._cut:
            self._cut[name] = self._cut[first.parent_segment]
        elif first.parent_segment in self.segments:
            self._cut[name] = self._reason(first.parent_segment, self.segments[first.parent_segment].last.number + 1)
        elif last.had_base or full in self._bad:
            lost = f", and so is the segment {first.parent_segment} before it" if first.parent_segment else ""
            self._cut[name] = self._note(self._bad.get(full, f"{full} is missing{lost}"))
        else:
            self._cut[name] = f"{full} is missing: it was not finished"

    def _last(self, first: Header, numbers: list[int]) -> Header:
        """The last piece before the first one that is missing or known as damaged."""
        name, present = first.segment, set(numbers)
        faulty = [number for number in range(max(present, default=0) + 1) if number not in present]
        if self._bad:
            faulty += [number for number in numbers if piece_name(self.name, name, number) in self._bad]
        for number in sorted(faulty):
            if number - 1 in present:  # one sentence for a row of missing pieces
                self._note(self._reason(name, number))
        ends = range(min(faulty, default=max(present, default=0) + 1) - 1, 0, -1)
        last = next(filter(None, (self._header(name, number) for number in ends)), first)
        if last.number < max(present, default=0):
            self._cut[name] = self._reason(name, last.number + 1)
        return last

    def _header(self, segment: str, number: int) -> Header | None:
        try:
            return self._archive.header(self.name, segment, number)
        except BadBackupFile as error:
            self.is_locked |= isinstance(error, KeyMissing)
            self._bad[error.name] = self._note(str(error))
            return None

    def _reason(self, segment: str, number: int) -> str:
        name = piece_name(self.name, segment, number)
        return self._bad.get(name, f"{name} is missing")

    def _note(self, fault: str) -> str:
        if fault not in self.faults:
            self.faults.append(fault)
        return fault


def histories(archive: Archive, bad: Mapping[str, str]) -> list[HistoryCatalog]:
    """The histories that have any piece, the one that began first at the front."""
    found = [HistoryCatalog(archive, name, bad) for name in archive.histories()]
    kept = [history for history in found if history.segments or history.obstacles()]
    return sorted(kept, key=lambda history: min((first.time_ms for first, _ in history.spans()), default=0))


def lines(described: list[dict[str, Any]]) -> Iterator[str]:
    """Described histories for people, with times that `quorateutl restore --at` reads."""
    for history in described:
        yield f"history {history['id']}"
        for span in history["spans"]:
            first, last = (f"{span[end]['time']} (revision {span[end]['revision']})" for end in ("first", "last"))
            yield f"  from {first} to {last}"
        if not history["spans"]:
            yield "  nothing can be restored"


def time_text(time_ms: int) -> str:
    """RFC 3339 in UTC. The milliseconds keep `--at` from taking it for a whole second."""
    instant = datetime.fromtimestamp(time_ms // 1000, UTC)
    return f"{instant:%Y-%m-%dT%H:%M:%S}.{time_ms % 1000:03}Z"


def state_of(header: Header) -> dict[str, Any]:
    """Time and revision of a piece as JSON."""
    return {"time": time_text(header.time_ms), "revision": header.position.revision}
