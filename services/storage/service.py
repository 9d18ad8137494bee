"""The loop of the storage process: receive, apply everything, answer, flush, and write to the database when there is
time.

One thread makes all changes of the state. Each turn processes the received entries in the order of the log. Answers are
sent before the rows are written, because the Raft log already holds the commands. Everything that takes long (large
reads, compaction, checkpoints, snapshots) runs in slices between two turns or on its own thread.
"""

from __future__ import annotations

import os
import select
from contextlib import suppress
from math import inf
from typing import Final

from quorate.node.clock import Clock
from quorate.node.disk import quarantine
from quorate.node.logs import Log
from quorate.node.process import scoreboard
from quorate.node.settings.config import Config
from quorate.storage.answers import Answers
from quorate.storage.background import Background
from quorate.storage.commits import Commits
from quorate.storage.db import schema
from quorate.storage.db.database import DiskFull
from quorate.storage.db.schema import DamagedDatabase
from quorate.storage.db.scrub import Scrub
from quorate.storage.db.upkeep import Vacuum
from quorate.storage.machine.apply import Applier
from quorate.storage.machine.state import State
from quorate.storage.metrics import StorageMetrics
from quorate.storage.mvcc.compaction import Compaction
from quorate.storage.mvcc.events import EventRead
from quorate.storage.proposer import OwnRequests, Proposer
from quorate.storage.read_requests import DirectReadPermit, ReadHandler
from quorate.storage.reads.readers import Readers
from quorate.storage.reports import EventPublisher, PositionReports, WorkerReports
from quorate.storage.snapshots import SnapshotRequests
from quorate.wire import levels, system
from quorate.wire.identity import NODE
from quorate.wire.messages import (
    APPLIED,
    DIRECT_REFUSED,
    ENTRY,
    NO,
    START,
    STORAGE_HELLO,
    STORAGE_PID,
    STORAGE_POSITION,
    STORAGE_WORKER,
    YES,
    AppliedKind,
    BadBatch,
    Kind,
    Op,
    Part,
    RoleReport,
    chunks_of,
    commands_of,
)
from quorate.wire.sockets import Address, Channel, Endpoint, Message
from quorate.wire.versions import cluster_version_in
from quorate.wire.watching import STORAGE_TO_WATCH_HELLO, unpack_history_read

MEBIBYTE: Final = 1024 * 1024
QUIET_MS: Final = 20  # silence after which an urgent commit follows; a client that waits for each answer is faster
BACKGROUND_MS: Final = 5  # between two checks whether a checkpoint or the pause after a slice has ended
RETRY_MS: Final = 1  # a channel is full; retry soon
IDLE_MS: Final = 500
PROBES_WAIT_S: Final = 2.0  # an ordinary start ends sooner, so its status shows no older revision
TOKEN_CHECK_S: Final = 10.0  # expired tokens are refused at once; this check only frees their memory


class Poller:
    """Waits for input of the endpoint, or for `wake`."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._wake_up = system.wake_ups.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._poll = system.polls.poll()
        self._poll.register(endpoint.fileno(), select.POLLIN)
        self._poll.register(self._wake_up, select.POLLIN)

    def wake(self) -> None:
        """May be called from any thread."""
        system.wake_ups.eventfd_write(self._wake_up, 1)

    def wait(self, timeout_ms: int) -> bool:
        """False if nothing happened within the time."""
        if self._endpoint.has_more:
            return True
        ready = self._poll.poll(timeout_ms)
        for descriptor, _ in ready:
            if descriptor == self._wake_up:
                system.wake_ups.eventfd_read(self._wake_up)
        return bool(ready)

    def close(self) -> None:
        system.wake_ups.close(self._wake_up)


class StorageService:
    """Storage on the node's ring. The caller opens and closes the state and the endpoint."""

    def __init__(
        self, state: State, endpoint: Endpoint, config: Config, clock: Clock, log: Log, *, is_anew: bool = False
    ) -> None:
        """`is_anew` tells that the database replaces a damaged one."""
        state.begin_turn(clock.monotonic())
        self.state = state
        self.endpoint = endpoint
        self.is_stopping = False
        self.slow_applies = 0
        self._config = config
        self._slow_apply_s = config.warning_apply_duration / 1000
        self._clock = clock
        self._log = log
        self._is_anew = is_anew
        self._is_known_whole = False  # the content of the quarantine has been replaced
        self._is_quiet = False  # nothing arrived during the last wait
        self._started = False  # START was received: entries and reads are valid
        self._current_from = 0  # from START: below this index, clients could see the state go back
        self._held: list[bytes] = []  # local reads that wait for it; the api workers limit their number
        self._held_probes: list[bytes] = []
        self._held_since = inf  # when the first read or probe was held
        self._role: RoleReport | None = None
        self._tokens_checked = state.now

        self._scrub = Scrub(state.database.path)
        self._poller = Poller(endpoint)
        self.readers = Readers(self._poller.wake)
        endpoint.when_opened(self._on_connected)
        # The api workers come first: channels are flushed in this order, and clients wait for these workers.
        self._workers = WorkerReports(state, endpoint, config.api_workers)
        self._consensus = endpoint.connect(Address(Part.CONSENSUS), self._hello)
        self._watch = endpoint.connect(Address(Part.WATCH), self._hello_to_watch)

        self.applier = Applier(state)
        self.reads = ReadHandler(state, self._commit_within_turn)
        self.compaction = Compaction(state.store)
        self.vacuum = Vacuum(state.database)
        self.proposer = Proposer.configured(state, config, log)
        self.answers = Answers(endpoint, self.readers, self.vacuum, state.v2.waits)
        self.publisher = EventPublisher(state, self._watch)
        self.commits = Commits(state, self.publisher, self._on_disk_full, log, is_backed_up=bool(config.backup_to))
        self.snapshots = SnapshotRequests(state, self.readers, self._consensus, log)
        self.background = Background(state, self.commits, self.readers, self.vacuum, self.compaction, self.answers)
        self._own_requests = OwnRequests(self.proposer, state.headers, endpoint.incarnation, self._consensus)
        self._direct_reads = DirectReadPermit(self._consensus)
        self._position = PositionReports(config.election_timeout / 1000)
        if self.vacuum.request_at_start(config.bootstrap_defrag_threshold_megabytes * MEBIBYTE):
            log.info("defragmenting after the start", size_bytes=state.database.size_bytes)

    # --- the loop ----------------------------------------------------------------------------------------------------

    def run(self) -> None:
        """Serve until `stop`, or until a snapshot has to be installed."""
        while not self.is_stopping:
            scoreboard.beat()
            self.turn(IDLE_MS)
        if self.snapshots.to_install is None:
            with suppress(DiskFull):  # rows without room are replayed from the log
                self.state.commit()

    def stop(self) -> None:
        """Make `run` return after this turn. May be called from a signal handler."""
        self.is_stopping = True
        self._poller.wake()

    def turn(self, wait_ms: int) -> None:
        """One turn: process everything that has arrived, do background work, and wait if none is left."""
        batches = self.endpoint.receive()
        now = self._clock.monotonic()
        self.state.begin_turn(now)
        if batches:
            for channel, messages in batches:
                self._handle(channel, messages)
            self.publisher.publish(now)
            self.state.store.forget_recent()
            if not self.commits.dirty_since and self.state.is_dirty:
                self.commits.mark_dirty()
        if self._held_since != inf:
            self._answer_held(now)
        self._answer_later_ones()
        if self.answers.waits_for_alarm:
            self.answers.refuse_when_alarmed(self.state.space, now)
        if self._scrub.fault is not None:
            raise self._scrub.fault
        if self.reads.damage is not None:
            raise self.reads.damage
        if self._scrub.is_over and not self._is_known_whole and self._is_rebuilt:
            self._is_known_whole = True
            quarantine.mark_replaced(self.state.database.path.parent)
        if self.applier.data_checks or self.applier.data_reports:
            self.proposer.begin_checks(*self.applier.drain_checks(), self.readers)
        if self.snapshots.again_at <= now:
            self.snapshots.create()
        if self._started and (role := self._role) is not None:
            is_leader = role.is_leader and role.term == self.state.database.marks.applied_term
            self._own_requests.send(now, role.term if is_leader else 0)
        if now - self._tokens_checked > TOKEN_CHECK_S:
            self._tokens_checked = now
            self.state.auth.forget_expired_tokens(int(now * 1000))
        self._report_applied(now)
        self._workers.report_space()
        flushed = self.endpoint.flush()
        has_news = self.commits.write_if_due(now)
        if self.background.advance(bool(batches)) or has_news or self.is_stopping or (flushed and self.answers.is_late):
            return
        self._is_quiet = not self._poller.wait(min(wait_ms, self._patience_ms(flushed)))
        if self._is_quiet and self.commits.is_urgent:
            self.commits.maybe_commit()

    def close(self) -> None:
        """Release threads and descriptors. The state and the endpoint belong to the caller."""
        self._scrub.close()
        self.readers.close()
        self._poller.close()

    def _patience_ms(self, flushed: bool) -> int:
        if not flushed or self.answers.is_late:
            return RETRY_MS
        database = self.state.database
        if self.background.is_resting:
            return BACKGROUND_MS if self.commits.dirty_since else RETRY_MS
        if database.checkpoint_is_running:
            return BACKGROUND_MS
        if self.commits.is_urgent:
            return QUIET_MS
        if database.marks.applied_index != self._position.applied_index:
            return QUIET_MS + int(1000 * self._position.slack_s)
        return IDLE_MS

    def _commit_within_turn(self) -> None:
        if self.state.is_dirty and not self.state.database.checkpoint_is_running:
            self.publisher.publish(self.state.now)
            self.commits.mark_dirty()
            self.commits.maybe_commit()

    def _on_disk_full(self) -> None:
        self.vacuum.give_up()
        self.answers.on_disk_full()
        self.readers.on_disk_full()

    # --- receiving ---------------------------------------------------------------------------------------------------

    def _hello(self) -> bytes:
        # Consensus drops entries from its log up to the index in the hello. So this index has to survive a power
        # failure. Entries above it that are already applied are sent again and ignored.
        # A rebuilt database counts as a normal one, also for a consensus that starts later.
        marks = self.state.database.marks
        place = STORAGE_POSITION.pack(marks.applied_index, marks.applied_term) + self.state.lineage.current.pack()
        place += STORAGE_PID.pack(system.processes.getpid())
        return STORAGE_HELLO.pack(self.state.database.durable_index, self._is_anew and not self._is_rebuilt) + place

    @property
    def _is_rebuilt(self) -> bool:
        """Whether this member has applied everything that was committed when it started."""
        return 0 < self._current_from <= self.state.database.marks.applied_index

    def _hello_to_watch(self) -> bytes:
        return STORAGE_TO_WATCH_HELLO.pack(self.state.store.revision)

    def _on_connected(self, channel: Channel, _hello: bytes) -> None:
        self._log.debug("met a neighbour", neighbour=str(channel.peer))
        if channel is self._consensus:
            self._started = False
            self._position = PositionReports(self._config.election_timeout / 1000)
        elif channel.peer.part is Part.API:
            self._workers.on_connected(channel, self._direct_reads.is_given)
            self.answers.on_connected(channel)
        elif channel is self._watch:
            self.publisher.on_connected()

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
                        (self._held_probes if self._is_probe(body) else self._held).append(body)
                        self._held_since = min(self._held_since, self.state.now)
                case Kind.DIRECT_READ:
                    self._answer_directly(channel, body)
                case Kind.DROP_RESULT:
                    self.answers.drop(channel, body)
                case Kind.RESULT_ROOM:
                    self.answers.make_room(channel, body)
                case Kind.DIRECT:
                    self._permit_direct_reads(body)
                case Kind.START:
                    self._start(body)
                case Kind.ROLE:
                    self._role = RoleReport.unpack(body)
                    if not self._role.is_leader:
                        self._direct_reads.end()
                case Kind.REFUSE:
                    pass  # a refusal of our own proposals, which are repeated if their reason still holds
                case Kind.WATCH_IDLE:
                    self.publisher.set_idle(body, self.state.now)
                case Kind.WATCH_NEEDS:
                    self.publisher.set_needs(body, self.state.now)
                case Kind.HISTORY_READ:
                    self._read_history(EventRead(self.state.store, unpack_history_read(body)))
                case Kind.METRICS_READ:
                    channel.send(Kind.METRICS, body[:8], self._metrics())
                case Kind.SNAPSHOT_REQUEST:
                    self.snapshots.create()
                case Kind.DISOWN:
                    raise DamagedDatabase(body.decode())
                case Kind.SNAPSHOT_INSTALL:
                    self.snapshots.install(body)
                    self.is_stopping = True
                case _:
                    raise AssertionError(f"{channel.peer} sent a message of kind {kind}")

    def _start(self, body: bytes) -> None:
        self._direct_reads.end()
        cluster_id, member_id, _first, self._current_from = START.unpack_from(body)
        self.state.headers.identify(cluster_id, member_id)
        self.applier.follow_cluster_version(body[START.size :].decode())
        # Consensus also sends START while it has no log to compare with, so that its status can be read.
        self._started = not (cluster_id and self.state.lineage.current.is_foreign_to(cluster_id))
        if not self._started:
            self._log.error("the database is of another cluster and is not served")

    def _answer(self, body: bytes, is_current: bool = True) -> None:
        for chunk in chunks_of(body):
            if chunk.origin.worker == STORAGE_WORKER:
                self._own_requests.answered(chunk)
            else:
                self.answers.reply(chunk.origin, chunk.number, self.reads.chunk(chunk, is_current))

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
        self._workers.broadcast(Kind.DIRECT, NO if is_over else YES)

    def _answer_held(self, now: float) -> None:
        """Answer the local reads that waited until this member had applied the commit index of START.

        Without a majority that may never happen. Operators need the status most then, and the probes learn the reason.
        """
        due: list[bytes] = []
        is_current = self._started and self.state.database.marks.applied_index >= self._current_from
        if is_current:
            due, self._held, self._held_since = self._held, [], inf
        elif now - self._held_since < PROBES_WAIT_S:
            return
        due, self._held_probes = due + self._held_probes, []
        for body in due:
            self._answer(body, is_current)

    def _is_probe(self, body: bytes) -> bool:
        """Whether a request shows no key to a client. An empty or foreign database cannot check a client's rights."""
        is_own = self._role is not None and not self.state.lineage.current.is_foreign_to(self._role.cluster_id)
        knows_users = is_own and self.state.database.marks.applied_index > 0 and (self._is_rebuilt or not self._is_anew)
        return all(
            op in (Op.STATUS, Op.RANGE) if identity == NODE else op == Op.STATUS and knows_users
            for chunk in chunks_of(body)
            for op, identity, _ in commands_of(chunk.commands)
        )

    def _apply(self, body: bytes) -> None:
        index, term, kind = ENTRY.unpack_from(body)
        marks = self.state.database.marks
        if kind == AppliedKind.ATTR and (version := cluster_version_in(body[ENTRY.size :])) is not None:
            self.applier.follow_cluster_version(version)  # also if it is applied already: START had an earlier one
        if index <= marks.applied_index:
            return
        assert index == marks.applied_index + 1, f"entry {index} follows {marks.applied_index}"
        self._position.entry_bytes += len(body)
        self.state.headers.reach_term(term)
        if index >= self.state.lineage.due_index:
            self.state.lineage.note(self.state.headers.cluster_id, index, body[ENTRY.size :], kind)
        if kind == AppliedKind.BATCH:
            began = system.clock.perf_counter()
            try:
                for chunk in chunks_of(body[ENTRY.size :]):
                    results = self.applier.chunk(chunk)
                    self.commits.commands += chunk.size
                    if self.state.auth.epoch != self._workers.auth_epoch:
                        self._workers.report_auth()
                    if self.applier.is_awaited:
                        self.answers.reply(chunk.origin, chunk.number, results)
            except BadBatch as finding:  # all members meet the same error
                self._log.error("an entry cannot be read to its end", index=index, reason=str(finding))
            if (took_s := system.clock.perf_counter() - began) > self._slow_apply_s:
                self._log_slow(index, took_s, len(body))
        elif kind == AppliedKind.NOOP:  # the first entry of a leader
            self.state.lessor.extend(self.state.now, self._config.election_timeout / 1000)
        elif kind == AppliedKind.ATTR and levels.unpack(body[ENTRY.size :], index) is not None:
            for statement in schema.RAISE:
                self.state.database.later(statement)
        marks.applied_index = index
        marks.applied_term = term

    def _log_slow(self, index: int, took_s: float, size_bytes: int) -> None:
        self.slow_applies += 1
        facts = {"took": f"{took_s:.6f}s", "expected-duration": f"{self._slow_apply_s:g}s"}
        self._log.warn("apply request took too long", **facts, index=index, size_bytes=size_bytes)

    def _metrics(self) -> bytes:
        parts = self.applier, self.reads, self.compaction, self.readers, self.vacuum
        return StorageMetrics(self.state, *parts, self.slow_applies).render()

    # --- sending -----------------------------------------------------------------------------------------------------

    def _answer_later_ones(self) -> None:
        finished = self.compaction.finished_revision
        may_commit = not self.state.database.checkpoint_is_running  # a commit would wait for its end
        if may_commit and self.answers.wait_for_compaction(finished) and self.commits.commit():
            self.answers.compacted(finished)
        self.readers.collect()
        self.answers.answer_v2_waits(self.state.now)
        self.answers.send_late()

    def _read_history(self, history: EventRead) -> None:
        incarnation = self._watch.peer_incarnation

        def send(body: bytes) -> None:
            if self._watch.peer_incarnation == incarnation:
                self._watch.send(Kind.HISTORY, body)

        if history.needs_reader:
            self.readers.submit(send, history)
        else:
            send(history.read())

    def _report_applied(self, now: float) -> None:
        database = self.state.database
        applied, durable = database.marks.applied_index, database.durable_index
        if self.commits.is_swamped:  # consensus sends further entries only after a report of progress
            applied, durable = self._position.applied_index, self._position.durable_index
        if (
            self._started
            and (applied or not self.commits.is_swamped)
            and self._position.is_due(applied, durable, now, self._is_quiet)
        ):
            self._consensus.send(Kind.APPLIED, APPLIED.pack(applied, durable))
