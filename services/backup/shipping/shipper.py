"""Stands by, takes over when `duty.py` says so, ships pieces, and makes the full backups."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass, replace
from math import inf
from pathlib import Path
from random import Random
from typing import Any, Final

from quorate.backup.archive import Archive, BadBackupFile, BrokenChain, KeyMissing, full_name, segment_after
from quorate.backup.jobs import in_background
from quorate.backup.note import Note
from quorate.backup.pieces import Header
from quorate.backup.shipping import full_backup, retention
from quorate.backup.shipping.duty import Duty
from quorate.backup.shipping.observer import Confirm, Observer
from quorate.backup.shipping.own_history import OwnHistory, Relation
from quorate.backup.shipping.survey import IDLE_INTERVALS, TargetSurvey
from quorate.backup.shipping.writer import Writer
from quorate.backup.targets import sentence
from quorate.node import logs
from quorate.node.backup_state import BackupState
from quorate.node.backups import address_of
from quorate.node.problem_log import ProblemLog
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2
from quorate.storage.backup import changes
from quorate.storage.backup.changes import ChangesCompacted, ChangeSource, Unreadable
from quorate.wire import system

RETRY_S: Final = 0.5  # between two looks at a target that lags, and after its first failure
RIVAL_INTERVALS: Final = 3  # between two searches of the shipper for a newer segment
ABSENT_S: Final = 6.0  # in which a target without the history counts as a volume that is being mounted again
SKEW_MS: Final = 1000  # between the clocks of two shippers whose times continue each other
NOTED_LAG_S: Final = 8.0  # beyond the interval: a longer lag is kept over a restart
CHANGES_BYTES_MIN: Final = 256 << 20  # more changes than this and than the full backup make a new one due
DEPTH_MAX: Final = 20  # takeovers between two full backups
FULL_RETRY_S: Final = (2.0, 600.0)

log = logs.named("backup")


class BackupRefused(Exception):
    """A requested full backup or verification was not made. The text is one sentence."""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What a shipper needs of its process."""

    confirm: Confirm
    dice: Random
    clock: Any = system.clock  # `monotonic` and `time`
    spawn: Callable[[Callable[[], None]], Future[None]] = in_background


class Shipper:
    """One thread calls `turn` again and again, and a second one `report`. Any thread may call `request_full`."""

    def __init__(self, config: Config, archive: Archive, around: Surroundings) -> None:
        self._interval_s = config.backup_interval / 1000
        self.state = replace(BackupState.load(config.run_path), is_shipping=False, interval_s=self._interval_s)
        self._config = config
        self._archive = archive
        self._around = around
        self._note = note = Note.load(config.member_path)
        address = address_of(config.backup_to)
        self._place = str(address) if isinstance(address, Path) else config.backup_to
        self._key_file = config.backup_key_file and str(Path(config.backup_key_file).absolute())
        if self.state.covered_at is None:
            lag_s = max(0.0, around.clock.time() - note.lags_since_ms / 1000) if note.lags_since_ms else 0.0
            self.state.covered_at = self._now() - lag_s
        self.observer = Observer(config, around.confirm, self.state.covered_at, around.clock)
        self.survey = TargetSurvey(archive, self.state, self._interval_s, around.clock)
        self._source = ChangeSource(config.database_path)
        self._history = OwnHistory(archive, self._source, self.observer, note.history)
        self._duty = Duty(self._interval_s, around.dice.random())
        self._problems = ProblemLog(log, "the backup works again")
        self._writer: Writer | None = None
        self._had_files = note.place == self._place  # of the history, at this place
        self._is_overtaken = False
        self._emptied_at = inf
        self._closed_at = self._searched_at = self._retry_at = -inf
        self._retry_s = RETRY_S
        self._full: Future[None] | None = None
        self._full_began_at = self._full_allowed_at = -inf
        self._full_pause_s = FULL_RETRY_S[0]
        self._write_problem = ""  # why the last full backup or takeover failed; a look at the target would not tell
        self._requests: list[Future[Header]] = []
        self._served: tuple[Header, list[Future[Header]]] | None = None  # by the running full backup

    @property
    def is_behind(self) -> bool:
        """Whether changes wait to be read, so that the next turn should follow soon."""
        writer = self._writer
        return writer is not None and writer.is_behind and writer.has_room and self._now() >= self._retry_at

    def request_full(self) -> Future[Header]:
        """Make a full backup, after a takeover if necessary. The future has its piece 0, or fails with BackupRefused.
        It can be cancelled until the backup begins.
        """
        future: Future[Header] = Future()
        self._requests.append(future)
        return future

    def report(self) -> BackupState:
        """Look at the database, and bring the age and the member's note up to date. Never waits for the target."""
        self.observer.look()
        covered_at = self.state.covered_at = self.observer.covered_at(self.survey.restorable_index)
        lag_s, since_ms = self._now() - covered_at, 0
        if lag_s > NOTED_LAG_S + self._interval_s:
            since_ms = self._note.lags_since_ms or int((self._around.clock.time() - lag_s) * 1000)
        note = Note(self._place, self._key_file, self._history.name if self._had_files else "", since_ms)
        if note != self._note and (self._had_files or not self._history.name):
            self._note = note
            note.save(self._config.member_path)
        return self.state

    def turn(self) -> None:
        """Do what is due. Problems of the target and of the database go to `state` and to the log."""
        self._collect_full()
        try:
            if self.observer.latest is None:
                self._peek()
            elif self._writer is None:
                self._stand_by()
            else:
                self._ship(self._writer)
        except BrokenChain as error:
            self._writer, self._write_problem = None, ""
            self.survey.audit_soon()
            self._fail(f"{error}: is the volume mounted?")
        except KeyMissing as error:
            self._writer = None
            self._fail(f"this member ships nothing, because {error}", is_locked=True)
        except OSError as error:
            self._fail(sentence(error))
        except Unreadable as error:
            self._fail(str(error))
        self._problems.tick(self._now())
        self.state.is_shipping, self.state.history = self._writer is not None, self._history.name
        if self._writer is None:
            self.state.retention_problem = self.state.verification_obstacle = ""

    def finish(self) -> None:
        """Ship the last changes before the process ends."""
        with suppress(OSError, BrokenChain, Unreadable):
            if self._writer is not None:
                self._read(self._writer)
                self._writer.close_piece()
                self._writer.store()
        self.close()

    def close(self) -> None:
        """Release the shipping thread's connection to the database."""
        self._source.close()

    # --- standing by ---

    def _peek(self) -> None:
        """Report the noted history of a member that has not reached a majority yet: it may be newer than its data."""
        if self._history.name and self._now() >= max(self._retry_at, self.survey.looked_at + self._idle_s):
            try:
                self._record(self._archive.head(self._history.name, self.survey.head))
            except BadBackupFile as error:
                self._fail(str(error))

    def _stand_by(self) -> None:
        now = self._now()
        is_urgent = self._lag_s() > 1.1 * self._interval_s or self.survey.base is None or self._is_requested
        pause_s = max(RETRY_S, self._interval_s / 4) if is_urgent else 1.2 * self._idle_s
        if now < max(self._retry_at, self.survey.looked_at + pause_s):
            return
        self._record(head := self._history.head(self.survey.head))
        is_due = self._duty.is_due(self._now(), self._lag_s(), self.observer.is_leader) or self._is_requested
        if not self._history.name:
            doubts = self._history.doubts
            if Relation.AHEAD not in doubts and (is_due or (self.observer.is_leader and not doubts)):
                self._begin()
        elif is_due and head is not None and self.survey.base is not None:
            self._take_over(head)
        elif is_due:
            self._begin()

    def _lag_s(self) -> float:
        """How long the shipper has failed to do its work. The first full backup may take as long as pieces follow."""
        head, now = self.survey.head, self._now()
        if head is None or (self._archive.keys.public and not head.public_key):
            return now - self.observer.covered_at(0)
        silent_s = now - self.survey.moved_at - (3 * self._idle_s if self.survey.base else 0)
        return max(now - self.observer.covered_at(head.position.applied_index), silent_s)

    def _take_over(self, head: Header) -> None:
        match self._history.prove(head.position):
            case Relation.OWN:
                log.info("continuing the backup", history=head.history, after=head.member, revision=self.state.revision)
                first = head.continued_in(segment_after(self._archive.segments(head.history)))
                epoch, now_ms = self.observer.timestamps.note(self._source.marks())
                next_ms = next((each.time_ms for each in self.observer.timestamps.after(head.position[0])), now_ms)
                if -SKEW_MS <= next_ms - head.time_ms <= 1000 * (self._idle_s + self._interval_s) + SKEW_MS:
                    self._start(first, epoch, head.time_ms)
                else:  # a pause cannot be told from another clock
                    self._start(replace(first, time_ms=next_ms, clock=first.segment), epoch, 0)
            case Relation.COMPACTED:
                self._begin()
            case Relation.FOREIGN:
                self._history.leave()
                self._record(None)

    def _begin(self) -> None:
        """Begin with a full backup that continues no piece."""
        if not self._may_begin_full or (confirmed := self.observer.confirm()) is None:
            return
        with self._source.transaction():
            connection, (epoch, now_ms) = self._source.detach(), self.observer.timestamps.now()
        with ExitStack() as unused:
            unused.callback(connection.close)
            index, revision, _ = changes.marks_of(connection)
            began_at = self._now()
            try:
                position = changes.position_at(lambda: nullcontext(connection), index, revision)
            except sqlite3.DatabaseError as error:
                raise Unreadable(f"cannot read the member's database: {error}") from error
            self._full_allowed_at = self._now() + max(FULL_RETRY_S[0], 10 * (self._now() - began_at))  # if refused
            if history := self._history.name_to_write():
                segment = segment_after(self._archive.segments(history))
                first = Header(history, segment, 0, "", 0, now_ms, position, 0, False, "", "", clock=segment)
                writer = self._start(replace(first, **self._inheritance(history)), epoch, now_ms)
                self._history.name, self.survey.base = history, None
                self._start_full(writer.closed, connection, confirmed[1])
                unused.pop_all()

    def _inheritance(self, history: str) -> dict[str, Any]:
        """The fields of a header that belong to its whole history."""
        if (head := self.survey.head) is not None and head.history == history:
            names = ("elapsed_ms", "predecessors", "began_empty", "has_lost_files")
            return {name: getattr(head, name) for name in names}
        return {
            "predecessors": self._history.predecessors(history),
            "began_empty": not self._history.has_past,
            "has_lost_files": self._emptied_at < inf,
        }

    def _start(self, first: Header, epoch: int, known_ms: int) -> Writer:
        """Store piece 0. Only a member that could do so counts as shipping."""
        first = replace(first, member=self._config.name, public_key=self._archive.keys.public, peers=self._peers())
        writer = Writer(self._archive, self.observer, first, epoch, known_ms)
        try:
            writer.store()
        except OSError as error:
            self._write_problem = sentence(error)
            raise
        self._writer, self._is_overtaken, self._write_problem = writer, False, ""
        self._closed_at, self._searched_at = -inf, self._now()
        return writer

    # --- shipping ---

    def _ship(self, writer: Writer) -> None:
        self._read(writer)
        since_s = self._now() - self._closed_at
        is_wanted = writer.has_news or self.survey.base is None  # the others must see that a full backup is under way
        is_due = since_s >= self._interval_s if is_wanted else since_s >= self._idle_s and writer.reaches_further
        if not writer.has_queue and (is_due or (self._is_overtaken and writer.has_news)):
            writer.close_piece()
            self._closed_at = self._now()
        if self._now() < self._retry_at:
            return
        pause_s = self._interval_s if self.state.problem else 1.2 * self._idle_s
        if (writer.has_queue or self._now() - self.survey.looked_at >= pause_s) and not self._store(writer):
            return
        if self._is_overtaken:
            if not writer.has_news:
                self._begin()
        elif self._is_full_due(writer.closed) and not writer.is_behind:
            self._branch(writer)

    def _read(self, writer: Writer) -> None:
        writer.fields |= {"had_base": self.survey.base is not None, "peers": self._peers()}
        if writer.has_room and not self._is_overtaken:
            complete_ms = self.observer.timestamps.complete_ms
            try:
                with self._source.transaction() as connection:
                    writer.read(connection, complete_ms)
            except ChangesCompacted:
                log.warn("compaction has passed the backup; a full backup follows", revision=self.state.revision)
                self._is_overtaken, writer.is_behind = True, False

    def _store(self, writer: Writer) -> bool:
        """Store the queued pieces. False if another member has begun a newer segment: this one stands by then."""
        writer.store()
        assert writer.stored is not None
        head: Header | None = writer.stored
        if self._now() - self._searched_at >= RIVAL_INTERVALS * self._interval_s:
            if self._archive.segments(writer.stored.history)[-1:] > [writer.stored.segment]:
                head = self._history.head(None)
            self._searched_at = self._now()
        if head != writer.stored:
            log.info("another member continues the backup", member=head.member if head else "")
            lag_s = self._now() - self.observer.covered_at(writer.stored.position.applied_index)
            self._duty.on_relieved(self._now(), lag_s)
            self._writer = None
        self._record(head)
        return self._writer is not None

    def _peers(self) -> tuple[tuple[str, ...], ...]:
        assert self.observer.latest is not None
        return tuple(sorted(tuple(member.peerURLs) for member in self.observer.latest[1].members))

    # --- full backups ---

    @property
    def _may_begin_full(self) -> bool:
        return self._full is None and (self._now() >= self._full_allowed_at or self._is_requested)

    def _is_full_due(self, newest: Header) -> bool:
        if not self._may_begin_full:
            return False
        if self.survey.base is None or self._is_requested:
            return True
        first, size_bytes, depth = self.survey.base
        return (
            abs(newest.elapsed_ms - first.elapsed_ms) >= self._config.backup_full_interval
            or newest.total_bytes - first.total_bytes > max(size_bytes, CHANGES_BYTES_MIN)
            or depth > DEPTH_MAX
            or first.public_key != newest.public_key
        )

    def _branch(self, writer: Writer) -> None:
        """Begin a segment with a full backup. It continues the old one, so the changes do not wait for the backup."""
        if (confirmed := self.observer.confirm()) is None:
            self._full_allowed_at = self._now() + self._idle_s
            return
        segments = self._archive.segments(writer.closed.history)
        if segments[-1:] > [writer.closed.segment]:
            self._history.head(None)  # KeyMissing if another member has begun to encrypt
        if self._is_requested:  # the operator accepts that earlier files are lost
            writer.fields["has_lost_files"] = False
        with suppress(ChangesCompacted), ExitStack() as unused:  # the next read is overtaken too
            complete_ms = self.observer.timestamps.complete_ms
            with self._source.transaction() as connection:
                writer.read(connection, complete_ms)
                if writer.is_behind:
                    return
                unused.callback(self._source.detach().close)
            writer.branch(segment_after([writer.closed.segment, *segments]))
            self._full_allowed_at = self._now() + FULL_RETRY_S[0]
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
                self._prune(first)

        self._full_began_at = self._now()
        self._served = first, self._accept_requests()
        self._full = self._around.spawn(work)

    def _prune(self, newest: Header) -> None:
        since_ms = newest.elapsed_ms - self._config.backup_retention
        try:
            if deleted := retention.prune(self._archive, newest.history, since_ms, self._config.backup_keep):
                log.info("deleted old backups", history=newest.history, segments=deleted)
            self.state.retention_problem = ""
        except OSError as error:
            self.state.retention_problem = sentence(error)
            log.warn("cannot delete old backups", error=sentence(error))

    def _collect_full(self) -> None:
        if self._full is None or self._served is None or not self._full.done():
            return
        (first, futures), error, self._full = self._served, self._full.exception(), None
        if error is not None and not isinstance(error, OSError):
            raise error
        self._write_problem = f"no full backup: {sentence(error)}" if error else ""
        self._full_pause_s = min(2 * self._full_pause_s, FULL_RETRY_S[1]) if error else FULL_RETRY_S[0]
        # Full backups get at most a third of the time, however often compaction passes.
        self._full_allowed_at = self._now() + max(2 * (self._now() - self._full_began_at), self._full_pause_s)
        self.survey.audit_soon()
        if error and self.survey.base is None:  # these pieces restore nothing; another member may do better
            self._writer = None
        for future in futures:
            if error:
                future.set_exception(BackupRefused(self._write_problem))
            else:
                future.set_result(first)

    def _accept_requests(self) -> list[Future[Header]]:
        """Remove the waiting requests. Returns those that were not cancelled."""
        waiting = [self._requests.pop() for _ in range(len(self._requests))]
        return [future for future in waiting if future.set_running_or_notify_cancel()]

    @property
    def _is_requested(self) -> bool:
        return any(not future.cancelled() for future in self._requests)

    # --- the report ---

    def _record(self, head: Header | None) -> None:
        """Report a look at the target that has found this newest piece."""
        name, survey = self._history.name, self.survey
        is_emptied = head is None and bool(name) and self._had_files and not self._archive.segments(name)
        self._emptied_at = min(self._emptied_at, self._now()) if is_emptied else inf
        if is_emptied:
            self._duty.on_outage(min(self._now(), self._emptied_at + ABSENT_S))
        self._had_files |= head is not None
        has_moved = head != survey.head
        survey.record(head)
        if head is not None and survey.base is not None:
            self.observer.timestamps.forget(head.position.applied_index)
            if has_moved and self._writer is None:
                self._write_problem = ""
        self._retry_s = RETRY_S
        absence = f"the files in {self._place} are gone: is the volume mounted?" if is_emptied else ""
        self._set_problem(self._write_problem or absence)

    def _fail(self, problem: str, is_locked: bool = False) -> None:
        self._retry_at = self._now() + self._retry_s
        self._retry_s = min(2 * self._retry_s, 2 * self._interval_s)
        self._duty.on_outage(self._now())
        self._set_problem(problem, is_locked)
        for future in self._accept_requests():
            future.set_exception(BackupRefused(problem))

    def _set_problem(self, problem: str, is_locked: bool = False) -> None:
        self.state.problem, self.state.is_locked = problem, is_locked
        if problem:
            self._problems.report(self._now(), "the backup fails", error=problem)
        else:
            self._problems.report_success(self._now())

    @property
    def _idle_s(self) -> float:
        return IDLE_INTERVALS * self._interval_s

    def _now(self) -> float:
        return float(self._around.clock.monotonic())
