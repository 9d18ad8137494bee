"""Decides whether this member ships, and when it makes a full backup.

Members agree through the target alone. A member *stands by* while the newest piece keeps up with its own database, and
takes over when it does not. A member ships until it finds a segment with a higher name than its own. Both may ship for
a moment; that wastes a piece and spoils nothing, because each writes its own segment.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass, replace
from math import inf
from random import Random
from typing import Any, Final

from quorate.backup.archive import Archive, Base, Verdict, full_name, segment_after
from quorate.backup.jobs import in_background
from quorate.backup.pieces import Header
from quorate.backup.shipping import full_backup, retention
from quorate.backup.shipping.kinship import Confirm, Kin, Kinship
from quorate.backup.shipping.sightings import Sightings
from quorate.backup.shipping.writer import Writer
from quorate.backup.targets import sentence
from quorate.node import logs
from quorate.node.backup_state import State
from quorate.node.problem_log import ProblemLog
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2
from quorate.storage.backup import changes
from quorate.storage.backup.changes import Overtaken, Source, Unreadable
from quorate.wire import system

SHIP_S: Final = 2.0  # between two pieces while anything changes
IDLE_S: Final = 10.0  # between two pieces otherwise: they show that the backup reaches up to their time
SURVEY_S: Final = 10.0  # between two looks at a target that seems up to date
ABANDONED_S: Final = 3 * IDLE_S + SURVEY_S  # without a new piece, until the takeover in an idle cluster
RETRY_S: Final = 0.5  # between two looks at one that does not
PATIENCE_S: Final = (4.0, 5.0)  # with a target that lags, until the takeover; random, so that one member is first
PATIENCE_S_MAX: Final = 60.0
CONTEST_S: Final = 300.0  # patience doubles with each further handover within this time: the target is just slow
CHANGES_BYTES_MIN: Final = 256 << 20  # more changes than this and than the full backup make a new one due
DEPTH_MAX: Final = 20  # takeovers between two full backups
FULL_RETRY_S_MAX: Final = 600.0
NOTE: Final = "backup-history"  # in the member's directory

log = logs.named("backup")


class Refused(Exception):
    """A requested full backup was not made. The text is one sentence."""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What a shipper needs of its process."""

    cluster_id: int
    confirm: Confirm
    dice: Random
    clock: Any = system.clock  # `monotonic` and `time`
    spawn: Callable[[Callable[[], None]], Future[None]] = in_background


class Shipper:
    """Call `turn` again and again from one thread. Other threads may read `state` and call `request_full`."""

    def __init__(self, config: Config, archive: Archive, sightings: Sightings, around: Surroundings) -> None:
        self.state = replace(State.load(config.run_path), is_shipping=False)
        self.base: Base | None = None
        self._config = config
        self._archive = archive
        self._sightings = sightings
        self._around = around
        self._source = Source(config.database_path)
        self._kinship = Kinship(archive, self._source, around.cluster_id, around.confirm, config.member_path / NOTE)
        self._problems = ProblemLog(log, "the backup works again")
        self._writer: Writer | None = None
        self._head: Header | None = None
        self._head_at = around.clock.monotonic()  # when the head last moved
        self._lags_since = inf  # since when the same head lacks something
        self._patience_s = around.dice.uniform(*PATIENCE_S)
        self._handed_over_at = self._surveyed_at = self._based_at = self._closed_at = self._failed_at = -inf
        self._is_overtaken = False
        self._full: Future[None] | None = None
        self._full_began_at = self._full_allowed_at = -inf
        self._full_pause_s = SHIP_S
        self._write_problem = ""  # why the last full backup or takeover failed; a look at the target would not tell
        self._requests: list[Future[Header]] = []
        self._served: tuple[Header, list[Future[Header]]] | None = None  # by the running full backup

    @property
    def is_behind(self) -> bool:
        """Whether changes wait to be read, so that the next turn should follow soon."""
        writer = self._writer
        return writer is not None and writer.is_behind and writer.has_room and self._now() - self._failed_at > RETRY_S

    def request_full(self) -> Future[Header]:
        """Make a full backup, after a takeover if necessary. The future has its piece 0, or fails with Refused.
        It can be cancelled until the backup begins.
        """
        future: Future[Header] = Future()
        self._requests.append(future)
        return future

    def turn(self) -> None:
        """Do what is due. Problems of the target and of the database go to `state` and to the log."""
        self._collect_full()
        try:
            if self._writer is None:
                self._stand_by()
            else:
                self._ship(self._writer)
        except (OSError, Unreadable) as error:
            self._failed_at, self._lags_since = self._now(), inf
            self._report(sentence(error) if isinstance(error, OSError) else str(error))
            for future in self._accept_requests():
                future.set_exception(Refused(self.state.problem))
        self._problems.tick(self._now())
        self.state.is_shipping = self._writer is not None

    def finish(self) -> None:
        """Ship the last changes before the process ends."""
        with suppress(OSError, Unreadable):
            if self._writer is not None:
                self._read(self._writer)
                self._writer.close_piece(self.base is not None)
                self._writer.store()
        self._source.close()

    # --- standing by ---

    def _stand_by(self) -> None:
        now, index = self._now(), self._source.marks().applied_index
        if self._lacks(index):
            self._lags_since = min(self._lags_since, now)
        is_urgent = self._head is None or now - self._lags_since > SHIP_S or self._is_requested
        if now - max(self._surveyed_at, self._failed_at) < (RETRY_S if is_urgent else SURVEY_S):
            return
        began_at = self._around.clock.time()
        self._observe(self._kinship.head(self._head), index, began_at)
        self._lags_since = min(self._lags_since, self._now()) if self._lacks(index) else inf
        is_due = self._now() - self._lags_since >= self._patience_s or self._is_requested
        if self._head is not None:
            if is_due:
                self._take_over(self._head)
        elif self._kinship.history or Kin.AHEAD not in self._kinship.doubts:
            self._begin(is_due)

    def _lacks(self, index: int) -> bool:
        """Whether the target lacks changes, a full backup, or a writer."""
        if self._head is None or self.base is None:
            return True
        return self._head.position.applied_index < index or self._now() - self._head_at > ABANDONED_S

    def _take_over(self, head: Header) -> None:
        match self._kinship.prove(head.position):
            case Kin.OWN:
                log.info("continuing the backup", history=head.history, after=head.member, revision=self.state.revision)
                segment = segment_after(self._archive.segments(head.history))
                moved = replace(head, segment=segment, number=0, parent_segment=head.segment, parent_number=head.number)
                self._start(moved)
            case Kin.COMPACTED:
                self._begin(is_due=True)
            case Kin.FOREIGN:
                self._kinship.leave()
                self._head = self.base = None

    def _begin(self, is_due: bool) -> None:
        """Begin with a full backup that continues nothing. Of a new history, the leader has the first turn."""
        if self._full is not None or (self._now() < self._full_allowed_at and not self._is_requested):
            return
        if (confirmed := self._around.confirm()) is None:
            return
        status, members = confirmed
        is_first = not self._kinship.history and not self._kinship.doubts and status.leader == status.header.member_id
        if not is_due and not is_first:
            return
        with self._source.transaction():
            connection, now_ms = self._source.detach(), self._now_ms()
        with ExitStack() as unused:
            unused.callback(connection.close)
            index, revision, _ = changes.marks_of(connection)
            began_at = self._now()
            try:
                position = changes.position_at(lambda: nullcontext(connection), index, revision)
            except sqlite3.DatabaseError as error:
                raise Unreadable(f"cannot read the member's database: {error}") from error
            self._full_allowed_at = self._now() + max(SHIP_S, 10 * (self._now() - began_at))  # if the target refuses
            if history := self._kinship.history_to_write():
                segment = segment_after(self._archive.segments(history))
                writer = self._start(Header(history, segment, 0, "", 0, now_ms, position, 0, False, "", ""))
                self._kinship.join(history)
                self.base = None
                self._start_full(writer.closed, connection, members)
                unused.pop_all()

    def _start(self, first: Header) -> Writer:
        """Store piece 0. Only a member that could do so counts as shipping."""
        first = replace(first, member=self._config.name, public_key=self._archive.keys.public)
        writer = Writer(self._archive, self._sightings, first)
        try:
            writer.store()
        except OSError as error:
            self._write_problem = sentence(error)
            raise
        self._writer, self._is_overtaken, self._closed_at, self._write_problem = writer, False, -inf, ""
        return writer

    # --- shipping ---

    def _ship(self, writer: Writer) -> None:
        self._read(writer)
        since_s = self._now() - self._closed_at
        is_wanted = writer.has_news or self.base is None  # the others must see that a first full backup is under way
        is_last = self._is_overtaken and writer.has_news
        if not writer.has_queue and (since_s >= (SHIP_S if is_wanted else IDLE_S) or is_last):
            writer.close_piece(self.base is not None)
            self._closed_at = self._now()
        if self._now() - self._failed_at < RETRY_S:
            return
        if writer.has_queue or self._now() - self._surveyed_at >= (RETRY_S if self.state.problem else SURVEY_S):
            began_at, index = self._around.clock.time(), self._source.marks().applied_index
            writer.store()
            if self._archive.segments(writer.closed.history)[-1:] > [writer.closed.segment] and self._is_relieved():
                return
            self._observe(writer.stored, index, began_at)
        if self._is_overtaken:
            if not writer.has_news:
                self._begin(is_due=True)
        elif self._is_full_due(writer.closed) and not writer.is_behind:
            self._branch(writer)

    def _read(self, writer: Writer) -> None:
        if writer.has_room and not self._is_overtaken:
            try:
                with self._source.transaction() as connection:
                    writer.read(connection, self._now_ms(), self.base is not None)
            except Overtaken:
                log.warn("compaction has passed the backup; a full backup follows", revision=self.state.revision)
                self._is_overtaken, writer.is_behind = True, False

    def _is_relieved(self) -> bool:
        """Stand by if the newest segment is another writer's. One without a piece does not count."""
        assert self._writer is not None
        head = self._kinship.head(self._writer.stored)
        if head is not None and head == self._writer.stored:
            return False
        log.info("another member continues the backup", member=head.member if head else "")
        is_contested = self._now() - self._handed_over_at < CONTEST_S
        usual_s = self._around.dice.uniform(*PATIENCE_S)
        self._patience_s = min(2 * self._patience_s, PATIENCE_S_MAX) if is_contested else usual_s
        self._writer, self._handed_over_at, self._surveyed_at, self._lags_since = None, self._now(), -inf, inf
        return True

    # --- full backups ---

    def _is_full_due(self, newest: Header) -> bool:
        if self._full is not None or (self._now() < self._full_allowed_at and not self._is_requested):
            return False
        if self.base is None or self._is_requested:
            return True
        first, size_bytes, depth = self.base
        return (
            abs(newest.time_ms - first.time_ms) >= self._config.backup_full_interval
            or newest.total_bytes - first.total_bytes > max(size_bytes, CHANGES_BYTES_MIN)
            or depth > DEPTH_MAX
            or first.public_key != newest.public_key
        )

    def _branch(self, writer: Writer) -> None:
        """Begin a segment with a full backup. It continues the old one, so the changes do not wait for the backup."""
        confirmed = self._around.confirm()
        if confirmed is None:
            self._full_allowed_at = self._now() + SURVEY_S
            return
        segment = segment_after([writer.closed.segment, *self._archive.segments(writer.closed.history)])
        with suppress(Overtaken), ExitStack() as unused:  # the next read is overtaken too
            with self._source.transaction() as connection:
                writer.read(connection, self._now_ms(), self.base is not None)
                if writer.is_behind:
                    return
                unused.callback(self._source.detach().close)
            writer.branch(segment, self.base is not None)
            self._full_allowed_at = self._now() + SHIP_S
            writer.store()  # piece 0 comes first: it says which state the file has
            self._start_full(writer.closed, connection, confirmed[1])
            unused.pop_all()

    def _start_full(self, first: Header, connection: sqlite3.Connection, members: rpc_pb2.MemberListResponse) -> None:
        config = self._config

        def work() -> None:
            name = full_name(first.history, first.segment)
            try:
                full_backup.store(self._archive, name, connection, config.database_path, members)
                log.info("stored a full backup", file=name, revision=first.position.revision)
            finally:  # also after a failure: the target may be full
                self._prune(first.history)

        self._full_began_at = self._now()
        self._served = first, self._accept_requests()
        self._full = self._around.spawn(work)

    def _prune(self, history: str) -> None:
        since_ms = self._now_ms() - self._config.backup_retention
        try:
            if deleted := retention.prune(self._archive, history, since_ms, self._config.backup_keep):
                log.info("deleted old backups", history=history, segments=deleted)
        except OSError as error:
            log.warn("cannot delete old backups", error=sentence(error))

    def _collect_full(self) -> None:
        if self._full is None or self._served is None or not self._full.done():
            return
        (first, futures), error, self._full = self._served, self._full.exception(), None
        if error is not None and not isinstance(error, OSError):
            raise error
        self._write_problem = f"no full backup: {sentence(error)}" if error else ""
        self._full_pause_s = min(2 * self._full_pause_s, FULL_RETRY_S_MAX) if error else SHIP_S
        # Full backups get at most a third of the time, however often compaction passes.
        self._full_allowed_at = self._now() + max(2 * (self._now() - self._full_began_at), self._full_pause_s)
        self._based_at = self._surveyed_at = -inf
        for future in futures:
            if error:
                future.set_exception(Refused(self._write_problem))
            else:
                future.set_result(first)

    def _accept_requests(self) -> list[Future[Header]]:
        """Remove the waiting requests. Returns those that were not cancelled."""
        waiting = [self._requests.pop() for _ in range(len(self._requests))]
        return [future for future in waiting if future.set_running_or_notify_cancel()]

    @property
    def _is_requested(self) -> bool:
        return any(not future.cancelled() for future in self._requests)

    # --- the state ---

    def _observe(self, head: Header | None, index: int, began_at: float) -> None:
        """Record the newest piece at the target. At the time `began_at`, the database had the applied index `index`."""
        state, now = self.state, self._now()
        is_elsewhere = head is None or self._head is None or head.segment != self._head.segment
        if head is None:
            self.base = None
        elif is_elsewhere or self.base is None or now - self._based_at >= SURVEY_S:
            self.base, self._based_at = self._archive.base(head.history, head.segment), now
            self.note_verdict(self._archive.verdict(head.history))
        if head != self._head:
            self._head, self._head_at, self._lags_since = head, now, inf
            if self._writer is None:
                self._write_problem = ""
        self._surveyed_at = now
        state.history, state.shipper = self._kinship.history, head.member if head else ""
        if head is not None and self.base is not None:
            is_whole = head.position.applied_index >= index
            state.covered_at = began_at if is_whole else min(began_at, max(state.covered_at, head.time_ms / 1000))
            state.revision = head.position.revision
            self._sightings.forget(state.revision)
        self._report(self._write_problem)

    def note_verdict(self, verdict: Verdict) -> None:
        if verdict.time_ms / 1000 >= self.state.verified_at:
            self.state.verified_at, self.state.verification_problem = verdict.time_ms / 1000, verdict.problem

    def _report(self, problem: str) -> None:
        self.state.problem = problem
        if problem:
            self._problems.report(self._now(), "the backup fails", error=problem)
        else:
            self._problems.report_success(self._now())

    def _now(self) -> float:
        return float(self._around.clock.monotonic())

    def _now_ms(self) -> int:
        return int(self._around.clock.time() * 1000)
