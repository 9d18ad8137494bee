"""The loop of the storage process: receive, apply everything, answer, flush, and write to the database when there is
time.

One thread makes all changes of the state. Each turn processes the received entries in the order of the log. Answers are
sent before the rows are written, because the Raft log already holds the commands. Everything that takes long (large
reads, compaction, checkpoints, images) runs in slices between two turns or on its own thread.
"""

from __future__ import annotations

import os
import select
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Final

from quorate.node.clock import Clock
from quorate.node.disk import quarantine
from quorate.node.logs import Log
from quorate.node.process import board
from quorate.node.process.late_import import LateImport
from quorate.storage.answers import Answers
from quorate.storage.background import Background
from quorate.storage.commits import Commits
from quorate.storage.data_checks import DataChecks
from quorate.storage.db import schema
from quorate.storage.db.database import DiskFull
from quorate.storage.db.schema import DamagedDatabase
from quorate.storage.db.scrub import Scrub
from quorate.storage.db.vacuum import Vacuum
from quorate.storage.image_orders import ImageOrders
from quorate.storage.machine.apply import Applier
from quorate.storage.machine.headers import Headers
from quorate.storage.machine.state import State
from quorate.storage.mvcc import auto_compaction
from quorate.storage.mvcc.compaction import Compaction
from quorate.storage.mvcc.history import History
from quorate.storage.own_requests import OwnRequests
from quorate.storage.position_reports import PositionReports
from quorate.storage.proposer import Proposer
from quorate.storage.publisher import Publisher
from quorate.storage.reads.direct_reads import DirectReads
from quorate.storage.reads.questions import Questions
from quorate.storage.reads.readers import Readers
from quorate.storage.settings import Settings, corruption_of
from quorate.wire import levels, system
from quorate.wire.identity import AuthState
from quorate.wire.messages import (
    APPLIED,
    DIRECT_REFUSED,
    ENTRY,
    SPACE,
    START,
    STORAGE_HELLO,
    STORAGE_PID,
    STORAGE_PLACE,
    STORAGE_WORKER,
    BadBatch,
    EntryKind,
    Kind,
    Part,
    Role,
    chunks_of,
)
from quorate.wire.sockets import Address, Channel, Endpoint, Message
from quorate.wire.versions import cluster_version_in
from quorate.wire.watching import STORAGE_TO_WATCH_HELLO, unpack_history_read

if TYPE_CHECKING:
    from quorate.storage.stats import Stats

MEBIBYTE: Final = 1024 * 1024
QUIET_MS: Final = 5  # silence after which pending rows are written without delaying a request
RETRY_MS: Final = 1  # a channel is full; retry soon
IDLE_MS: Final = 500
ALARM_SECONDS_MAX: Final = 3.0  # the longest delay of a refusal that waits for its alarm
TOKEN_CHECK_SECONDS: Final = 10.0  # expired tokens are refused at once; this check only frees their memory


class Service:
    """Storage on the node's ring. The caller opens and closes the state and the endpoint."""

    def __init__(
        self, state: State, endpoint: Endpoint, settings: Settings, clock: Clock, log: Log, *, is_anew: bool = False
    ) -> None:
        """`is_anew` tells that the database replaces a damaged one."""
        self.state = state
        self.endpoint = endpoint
        self.headers = Headers()
        self.headers.reach_term(state.database.marks.applied_term)
        self.applier = Applier(state, self.headers, settings.quota_bytes)
        self.questions = Questions(self.applier)
        self.compaction = Compaction(state.store)
        corruption = corruption_of(settings, clock.monotonic(), state.lineage.current.is_restored)
        retention = auto_compaction.policy(
            settings.auto_compaction_mode, settings.auto_compaction_retention, clock.monotonic()
        )
        self._election_timeout_s = settings.election_timeout / 1000
        self.proposer = Proposer(
            self.applier,
            retention,
            corruption,
            log,
            checkpoints_leases=settings.feature_enabled("LeaseCheckpoint"),
        )
        self.vacuum = Vacuum(state.database)
        if self.vacuum.request_at_start(settings.bootstrap_defrag_threshold_megabytes * MEBIBYTE):
            log.info("defragmenting after the start", size_bytes=state.database.size_bytes)
        self.slow_applies = 0
        self._slow_apply_s = settings.warning_apply_duration / 1000
        self.is_stopping = False
        self._stats: Stats | None = None
        self._stats_import: LateImport | None = None
        self._stats_asked: list[tuple[Channel, bytes]] = []
        self._clock = clock
        self._log = log
        self._scrub = Scrub(state.database.path)
        self._wake_up = system.wake_ups.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._poll = system.polls.poll()
        self._poll.register(endpoint.fileno(), select.POLLIN)
        self._poll.register(self._wake_up, select.POLLIN)
        self.readers = Readers(self.wake)
        self.answers = Answers(endpoint, self.readers, self.vacuum, state.v2.waits)
        self._started = False  # START was received: entries and reads are valid
        self._is_anew = is_anew
        self._is_known_whole = False  # the content of the quarantine has been replaced
        self._current_from = 0  # commit index at START: below it, clients could see the state go back
        self._held: list[bytes] = []  # questions that wait for it; the api workers limit their number
        self._role: Role | None = None
        self._told = PositionReports()
        self._is_quiet = False  # nothing arrived during the last wait
        self._told_size_bytes = 0
        self._alarm_awaited_until = inf  # deadline of the refusals that wait for the alarm
        self._auth_epoch = state.auth.epoch  # the epoch that the api workers know
        self._tokens_checked = clock.monotonic()
        endpoint.accept(lambda address: self._hello_to_api if address.part is Part.API else None)
        endpoint.when_opened(self._meet)
        # The api workers come first: channels are flushed in this order, and clients wait for these workers. They
        # connect by themselves, but not again after a restart of storage.
        for number in range(settings.api_workers):
            endpoint.connect(Address(Part.API, number), self._hello_to_api)
        self._consensus = endpoint.connect(Address(Part.CONSENSUS), self._hello)
        self._watch = endpoint.connect(Address(Part.WATCH), self._hello_to_watch)
        self._direct_reads = DirectReads(self._consensus)
        self.publisher = Publisher(state, self._watch)
        self.commits = Commits(
            state, self.applier, self.publisher, self._refuse_for_want_of_room, clock.monotonic(), log
        )
        self.images = ImageOrders(state, self.applier, self.readers, self._consensus, log)
        self.background = Background(
            state.database, self.applier, self.commits, self.readers, self.vacuum, self.compaction, self.answers
        )
        self._own_requests = OwnRequests(self.proposer, self.headers, endpoint.incarnation, self._consensus)
        self._data_checks = DataChecks(
            self.applier, corruption, self.readers, self.questions.hash_times, self.proposer.reports
        )

    # --- the loop ----------------------------------------------------------------------------------------------------

    def run(self) -> None:
        """Serve until `stop`, or until an image has to be installed."""
        while not self.is_stopping:
            board.beat()
            self.turn(IDLE_MS)
        if self.images.to_install is None:
            with suppress(DiskFull):  # rows without room are replayed from the log
                self.state.commit()

    def stop(self) -> None:
        """Make `run` return after this turn. May be called from a signal handler."""
        self.is_stopping = True
        self.wake()

    def wake(self) -> None:
        """Wake the loop. May be called from any thread."""
        system.wake_ups.eventfd_write(self._wake_up, 1)

    def turn(self, wait_ms: int) -> None:
        """One turn: process everything that has arrived, do background work, and wait if none is left."""
        batches = self.endpoint.receive()
        now = self.applier.now = self._clock.monotonic()
        if batches:
            self.background.received_at = now
            for channel, messages in batches:
                self._handle(channel, messages)
            if self._held:
                self._answer_held()
            self.publisher.publish(now)
            self.state.store.forget_recent()
            if not self.commits.dirty_since and self.state.is_dirty:
                self.commits.dirty_since = now
        self._answer_later_ones()
        if self.answers.waits_for_alarm:
            self._refuse_when_alarmed(now)
        if self._scrub.fault is not None:
            raise self._scrub.fault
        if self.questions.damage is not None:
            raise self.questions.damage
        if self._scrub.is_over and not self._is_known_whole and self._is_rebuilt:
            self._is_known_whole = True
            quarantine.note_whole(self.state.database.path.parent)
        if self.applier.data_checks or self.applier.data_reports:
            self._data_checks.begin(now)
        if self.images.again_at <= now:
            self.images.take()
        if self._started and (role := self._role) is not None:
            is_leader = role.is_leader and role.term == self.state.database.marks.applied_term
            self._own_requests.send(now, role.term if is_leader else 0)
        if now - self._tokens_checked > TOKEN_CHECK_SECONDS:
            self._tokens_checked = now
            self.state.auth.forget_expired_tokens(int(now * 1000))
        self._tell_applied(now)
        self._tell_space()
        flushed = self.endpoint.flush()
        has_news = self.commits.write_if_due(now)
        if self.background.advance() or has_news or self.is_stopping or (flushed and self.answers.is_late):
            return
        self._is_quiet = not self._wait(min(wait_ms, self._patience_ms(flushed)))
        if self._is_quiet and self.commits.dirty_since:
            self.commits.maybe_commit()

    def close(self) -> None:
        """Release threads and descriptors. The state and the endpoint belong to the caller."""
        self._scrub.close()
        self.readers.close()
        system.wake_ups.close(self._wake_up)

    def _wait(self, timeout_ms: int) -> bool:
        if self.endpoint.has_more:
            return True
        heard = self._poll.poll(timeout_ms)
        for descriptor, _ in heard:
            if descriptor == self._wake_up:
                system.wake_ups.eventfd_read(self._wake_up)
        return bool(heard)

    def _patience_ms(self, flushed: bool) -> int:
        if not flushed or self.answers.is_late:
            return RETRY_MS
        database = self.state.database
        is_untold = database.marks.applied_index != self._told.applied_index
        if self.commits.dirty_since or is_untold or database.checkpoint_is_running:
            return QUIET_MS
        return RETRY_MS if self.background.is_resting else IDLE_MS

    def _refuse_for_want_of_room(self) -> None:
        self.vacuum.give_up()
        self.answers.without_room()
        self.readers.without_room()

    # --- receiving ---------------------------------------------------------------------------------------------------

    def _hello(self) -> bytes:
        # Consensus drops entries from its log up to the index in the hello. So this index has to survive a power
        # failure. Entries above it that are already applied are sent again and ignored.
        # A rebuilt database counts as a normal one, also for a consensus that starts later.
        marks = self.state.database.marks
        place = STORAGE_PLACE.pack(marks.applied_index, marks.applied_term) + self.state.lineage.current.pack()
        place += STORAGE_PID.pack(system.processes.getpid())
        return STORAGE_HELLO.pack(self.state.database.durable_index, self._is_anew and not self._is_rebuilt) + place

    @property
    def _is_rebuilt(self) -> bool:
        """Whether this member has applied everything that was committed when it started."""
        return 0 < self._current_from <= self.state.database.marks.applied_index

    def _hello_to_watch(self) -> bytes:
        return STORAGE_TO_WATCH_HELLO.pack(self.state.store.revision)

    def _hello_to_api(self) -> bytes:
        return AuthState(self.state.auth.enabled, self.state.auth.revision).pack()

    def _tell_auth(self) -> None:
        """Make the api workers drop their cached callers, before any of them receives the answer to the change."""
        self._auth_epoch = self.state.auth.epoch
        body = self._hello_to_api()
        for channel in self.endpoint.channels.values():
            if channel.peer.part is Part.API:
                channel.send(Kind.AUTH, body)

    def _meet(self, channel: Channel, _hello: bytes) -> None:
        self._log.debug("met a neighbour", neighbour=str(channel.peer))
        if channel is self._consensus:
            self._started = False
            self._told = PositionReports()
        elif channel.peer.part is Part.API:
            self._told_size_bytes = 0
            channel.send(Kind.AUTH, self._hello_to_api())  # auth may have changed since the hello was sent
            if self._direct_reads.is_given:
                channel.send(Kind.DIRECT, b"\1")
            self.answers.meet(channel)
        elif channel is self._watch:
            self.publisher.meet()

    def _handle(self, channel: Channel, messages: list[Message]) -> None:
        for kind, body in messages:
            match kind:
                case Kind.ENTRY:
                    if self._started:
                        self._apply(body)
                case Kind.READ:
                    if self._started:
                        self._answer(body)
                case Kind.LOCAL:
                    if self._started and self.state.database.marks.applied_index >= self._current_from:
                        self._answer(body)
                    else:
                        self._held.append(body)
                case Kind.DIRECT_READ:
                    self._answer_directly(channel, body)
                case Kind.DIRECT:
                    self._permit_direct_reads(body)
                case Kind.START:
                    self._start(body)
                case Kind.ROLE:
                    self._role = Role.unpack(body)
                    if not self._role.is_leader:
                        self._direct_reads.end()
                case Kind.REFUSE:
                    pass  # a refusal of our own proposals, which are repeated if their reason still holds
                case Kind.WATCH_IDLE:
                    self.publisher.set_idle(body, self.applier.now)
                case Kind.WATCH_NEEDS:
                    self.publisher.set_needs(body, self.applier.now)
                case Kind.HISTORY_READ:
                    history = History(self.state.store, unpack_history_read(body))
                    self.readers.submit(self._tell_watch(channel.peer_incarnation), history)
                case Kind.STATS_READ:
                    self._stats_asked.append((channel, body[:8]))
                    if self._stats_import is None:  # only on request: it costs memory and start-up time
                        self._stats_import = LateImport("quorate.storage.stats", self.wake)
                case Kind.IMAGE_TAKE:
                    self.images.take()
                case Kind.DISOWN:
                    raise DamagedDatabase(body.decode())
                case Kind.IMAGE_INSTALL:
                    self.images.install(body)
                    self.is_stopping = True
                case _:
                    raise AssertionError(f"{channel.peer} sent a message of kind {kind}")

    def _start(self, body: bytes) -> None:
        self._direct_reads.end()
        cluster_id, member_id, _first, self._current_from = START.unpack_from(body)
        self.headers.identify(cluster_id, member_id)
        self.applier.follow_cluster_version(body[START.size :].decode())
        # Consensus also sends START while it has no log to compare with, so that its status can be read.
        self._started = not (cluster_id and self.state.lineage.current.is_foreign_to(cluster_id))
        if not self._started:
            self._log.error("the database is of another cluster and is not served")

    def _answer(self, body: bytes) -> None:
        for chunk in chunks_of(body):
            if chunk.origin.worker == STORAGE_WORKER:
                self._own_requests.answered(chunk)
            else:
                self.answers.reply(chunk.origin, chunk.number, self.questions.chunk(chunk))

    def _answer_directly(self, worker: Channel, body: bytes) -> None:
        if self._direct_reads.are_allowed(self.state.database.marks.applied_index):
            self._answer(body)
            return
        for chunk in chunks_of(body):
            worker.send(Kind.DIRECT_READ, DIRECT_REFUSED.pack(chunk.number, chunk.origin.incarnation))

    def _permit_direct_reads(self, body: bytes) -> None:
        is_over = self._direct_reads.receive(body)
        if is_over:
            self._consensus.send(Kind.DIRECT, body)
        for channel in self.endpoint.channels.values():
            if channel.peer.part is Part.API:
                channel.send(Kind.DIRECT, b"\0" if is_over else b"\1")

    def _answer_held(self) -> None:
        """Answer the local reads that waited until this member had applied the commit index of START."""
        if self._started and self.state.database.marks.applied_index >= self._current_from:
            held, self._held = self._held, []
            for body in held:
                self._answer(body)

    def _apply(self, body: bytes) -> None:
        index, term, kind = ENTRY.unpack_from(body)
        marks = self.state.database.marks
        if kind == EntryKind.ATTR and (version := cluster_version_in(body[ENTRY.size :])) is not None:
            self.applier.follow_cluster_version(version)  # also if it is applied already: START had an earlier one
        if index <= marks.applied_index:
            return
        assert index == marks.applied_index + 1, f"entry {index} follows {marks.applied_index}"
        self.headers.reach_term(term)
        if index >= self.state.lineage.due_index:
            self.state.lineage.note(self.headers.cluster_id, index, body[ENTRY.size :], kind)
        if kind == EntryKind.BATCH:
            began = system.clock.perf_counter()
            member_id = self.headers.member_id
            try:
                for chunk in chunks_of(body[ENTRY.size :]):
                    self.applier.index = index
                    is_own = self.applier.is_awaited = chunk.origin.member_id == member_id
                    results = self.applier.chunk(chunk)
                    if self.state.auth.epoch != self._auth_epoch:
                        self._tell_auth()
                    if is_own:
                        self.answers.reply(chunk.origin, chunk.number, results)
            except BadBatch as finding:  # all members meet the same error
                self._log.error("an entry cannot be read to its end", index=index, reason=str(finding))
            if (took_s := system.clock.perf_counter() - began) > self._slow_apply_s:
                self._tell_slow(index, took_s, len(body))
        elif kind == EntryKind.NOOP:  # the first entry of a leader
            self.state.lessor.extend(self.applier.now, self._election_timeout_s)
        elif kind == EntryKind.ATTR and levels.unpack(body[ENTRY.size :], index) is not None:
            for statement in schema.RAISE:
                self.state.database.later(statement)
        marks.applied_index = index
        marks.applied_term = term

    def _tell_slow(self, index: int, took_s: float, size_bytes: int) -> None:
        self.slow_applies += 1
        facts = {"took": f"{took_s:.6f}s", "expected-duration": f"{self._slow_apply_s:g}s"}
        self._log.warn("apply request took too long", **facts, index=index, size_bytes=size_bytes)

    def _figures(self) -> bytes:
        if self._stats is None:
            from quorate.storage.stats import Stats

            times = self.questions.hash_times
            self._stats = Stats(
                self.applier, self.compaction, self.readers, self.vacuum, times, lambda: self.slow_applies
            )
        return self._stats.render()

    # --- sending -----------------------------------------------------------------------------------------------------

    def _answer_later_ones(self) -> None:
        finished = self.compaction.finished_revision
        may_commit = not self.state.database.checkpoint_is_running  # a commit would wait for its end
        if may_commit and self.answers.wait_for_compaction(finished) and self.commits.commit():
            self.answers.compacted(finished)
        self.readers.collect()
        self.answers.tell_waiting(self.applier.now)
        self.answers.send_late()
        if self._stats_asked and self._stats_import is not None and self._stats_import.is_done:
            asked, self._stats_asked = self._stats_asked, []
            page = self._figures()
            for channel, request_id in asked:
                channel.send(Kind.STATS, request_id, page)

    def _refuse_when_alarmed(self, now: float) -> None:
        """Delay refusals for lack of space until the alarm is active, as in etcd, or until it is clear that it will not
        come.
        """
        self._alarm_awaited_until = min(self._alarm_awaited_until, now + ALARM_SECONDS_MAX)
        if self.applier.space_alarm_is_on or self.applier.disk_is_full or now >= self._alarm_awaited_until:
            self._alarm_awaited_until = inf
            self.answers.alarmed()

    def _tell_watch(self, incarnation: int) -> Callable[[bytes], None]:
        def told(body: bytes) -> None:
            if self._watch.peer_incarnation == incarnation:
                self._watch.send(Kind.HISTORY, body)

        return told

    def _tell_applied(self, now: float) -> None:
        database = self.state.database
        applied, durable = database.marks.applied_index, database.durable_index
        if self.commits.is_swamped:  # consensus sends further entries only after a report of progress
            applied, durable = self._told.applied_index, self._told.durable_index
        if (
            self._started
            and (applied or not self.commits.is_swamped)
            and self._told.take(applied, durable, now, self._is_quiet)
        ):
            self._consensus.send(Kind.APPLIED, APPLIED.pack(applied, durable))

    def _tell_space(self) -> None:
        """Send the api workers the space left, if the size has changed."""
        is_full = self.applier.disk_is_full
        size_bytes = -1 if is_full else self.state.database.size_bytes
        if size_bytes != self._told_size_bytes:
            self._told_size_bytes = size_bytes
            for channel in self.endpoint.channels.values():
                if channel.peer.part is Part.API and channel.opened:
                    channel.send(Kind.SPACE, SPACE.pack(0 if is_full else self.applier.space_left_bytes))
