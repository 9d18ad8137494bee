"""The Ready loop: send messages, write entries to disk, then pass on committed entries. In that order.

A turn processes all input from the node's other parts and from the peers. It combines all commands into one entry and
all reads into one read index request, then fulfils Readys until the Raft core has none. The log is written inline:
input that arrives during the disk write becomes the next batch. No timer is involved, so an idle node answers at once
and a busy one batches by itself.

The loop never decodes a command. Its work grows with chunks and entries, not with commands.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, Protocol

from quorate.consensus.log import loss_mark
from quorate.consensus.log.space import LogSpace
from quorate.consensus.log.wal import ENTRY_BYTES
from quorate.consensus.loop import rivals
from quorate.consensus.loop.delays import CommitNews, ReadQuorum
from quorate.consensus.loop.intake import Intake
from quorate.consensus.loop.proposals import Proposals
from quorate.consensus.loop.reads import DirectReads, Reads
from quorate.consensus.loop.replica import Network, Replica, Times
from quorate.consensus.loop.retention import Retention
from quorate.consensus.loop.role_reports import RoleReports
from quorate.consensus.loop.snapshots import SnapshotSender
from quorate.consensus.loop.storage_stream import Disk, StorageStream
from quorate.consensus.loop.swap_wait import SwapWait
from quorate.consensus.members.membership import KnownMembers, Membership, known_membership
from quorate.consensus.peers.frames import CallReply, ConditionMessage, ForwardedCall, PeerMessage
from quorate.consensus.peers.handshake import Hello
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import NOBODY, Entry, EntryKind, Heartbeat, InstallSnapshot, Ready, Refusal
from quorate.consensus.raft.messages import Role as RaftRole
from quorate.node.process.lifecycle import OperatorError
from quorate.wire import errors, levels, system
from quorate.wire.messages import APPLIED, PROMPT_S, SNAPSHOT_POSITION, Kind, Part
from quorate.wire.sockets import Address, Channel, Endpoint

FRAMES_MAX: Final = 64  # received in one turn
FLUSH_RETRY_S: Final = 0.001
READ_INDEX_RETRY_S: Final = 1.0
STORAGE_S_MAX: Final = 10.0  # a starting member waits for storage before it votes or acknowledges, at most so long
_BATCH: Final = int(EntryKind.BATCH)


class DriverObserver(Protocol):
    """The member's tasks beside the log; `member.LocalMember` in production."""

    def on_local_message(self, channel: Channel, kind: int, body: bytes) -> None:
        """Handle a message of a neighbour that does not concern the log."""

    def on_peer_message(self, message: ForwardedCall | CallReply | ConditionMessage) -> None:
        """Handle a message of another member that is not Raft's."""

    def on_tick(self, now: float) -> None:
        """Called once a tick; `now` is in monotonic seconds."""

    def on_new_leader(self) -> None:
        """Called when a leader was elected."""

    def on_membership_change(self) -> None:
        """Called when a committed entry or a snapshot changed the membership."""


class Driver:
    """Runs one member from `start` on."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        endpoint: Endpoint,
        network: Network,
        observer: DriverObserver,
        disk: Disk,
        core: RaftCore,
        members: KnownMembers,
        times: Times,
        catchup_entries: int,
        known_level: int = levels.KNOWN,
    ) -> None:
        """`core` hands out the committed entries after the index of `members`."""
        self.core = core
        self.wal = wal = disk.wal
        self.members = members
        self.member_id = disk.meta.member_id
        self.network = network
        self.times = times
        self.replica = replica = Replica(
            self.member_id, endpoint.incarnation, known_level, core, members, network, times, self.schedule
        )
        self.failure: asyncio.Future[None] = loop.create_future()
        self.seen_index = members.current.index  # membership changes are applied up to here
        self.wanted_index = 0  # the newest committed entry for which a client waits
        self.is_overloaded = False  # storage has such a backlog that writes are refused
        self.slow_ticks = 0
        self.paused_s = 0.0  # time in which this process did not run, as far as late ticks show it

        storage = endpoint.connect(Address(Part.STORAGE))
        self.proposals = Proposals(times.request_s, replica.first_number, self._propose)
        self.reads = Reads(times.request_s)
        self.direct_reads = DirectReads(core, self.member_id, endpoint.incarnation, storage)
        self.space = LogSpace(wal)
        self.roles = RoleReports(replica, endpoint, self._leader_changed)
        self.stream = StorageStream(storage, core, members, lambda: self._retention.meta, self._skip_to, disk)
        self.snapshots = SnapshotSender(loop, replica, self.stream, self.membership_at, disk.snapshots_path)
        meta = replace(disk.meta, membership=members.current)
        self._retention: Retention = Retention(
            core, wal, meta, disk.meta_files, catchup_entries, self.snapshots.held_index
        )
        self._news = CommitNews(network, loop.call_later)
        self._read_quorum = ReadQuorum(network, loop.call_later)
        self.swap = SwapWait(replica, disk.wal.directory)
        self.intake = Intake(replica, wal, self.space, self.stream, self._news, observer.on_peer_message)
        self.divergence = self.intake.divergence

        self._loop = loop
        self._endpoint = endpoint
        self._observer = observer
        self._hard_state = wal.hard_state
        in_log = known_membership(members.current, wal.recovered, wal.last_index)
        self._rivals = rivals.Rivals(self.member_id, in_log, disk.origin)
        self._restored_index = disk.meta.snapshot_index if disk.origin.is_recent else 0  # the log begins after it
        self._peer_inbox: list[PeerMessage] = []
        self._arriving = members.current  # of the last snapshot that the core received
        self._turn_due = False
        self._flush_due = False
        self._next_tick = loop.time() + times.tick_s
        self._sure_at = system.clock.monotonic() + STORAGE_S_MAX
        self._received_at = system.clock.monotonic()  # the start of the last turn
        self._backlog_until = 0.0  # chunks that are read until then may have waited through a stall
        self._next_read_index_at = 0.0  # when to ask the quorum again about a database that is ahead of the log

    # --- life ---

    def start(self, api_workers: int = 1, hasten: bool = True) -> None:
        """Start to receive and to tick. With `hasten` a single voter elects itself at once.

        Connects to the neighbours first, because they may still be connected to an earlier run of this process.
        """
        endpoint = self._endpoint
        endpoint.when_opened(self._opened)
        endpoint.accept(lambda address: bytes if address.part is Part.API else None)
        endpoint.connect(Address(Part.WATCH))
        for number in range(api_workers):
            endpoint.connect(Address(Part.API, number))
        self._check_level()
        self._connect_newcomers([entry for entry in self.wal.recovered if entry.index > self.seen_index])
        self.core.stand_back(self.swap.must_wait() or self.intake.is_unsure)
        self._loop.add_reader(endpoint.fileno(), self.turn)
        self._loop.call_at(self._next_tick, self._tick)
        if hasten:
            self.hasten()
        self.schedule()

    def hasten(self) -> None:
        """Let a sole voter elect itself now, instead of after an election timeout."""
        conf = self.core.conf_state
        if conf.voters == (self.member_id,) and not conf.is_joint and self.core.role is not RaftRole.LEADER:
            self.core.campaign()
            self.schedule()

    def stop(self) -> None:
        """Stop processing turns."""
        self._loop.remove_reader(self._endpoint.fileno())
        if not self.failure.done():
            self.failure.set_result(None)

    def schedule(self) -> None:
        """Schedule a turn, because input arrived outside of the local sockets."""
        if not self._turn_due:
            self._turn_due = True
            self._loop.call_soon(self.turn)

    def enqueue(self, arrived: list[PeerMessage]) -> None:
        """Queue messages of a peer for the next turn."""
        self._peer_inbox += arrived
        self.schedule()

    @property
    def has_empty_log(self) -> bool:
        """True if this member founds the cluster, perhaps on restored data, and has no log entry yet."""
        return self.core.last_index in (0, self._restored_index) and self.core.conf_state.is_voter(self.member_id)

    def on_log_forgotten(self, witness: int) -> None:
        """End this process and mark the log as incomplete, because member `witness` knows that this member was started
        before.
        """
        loss = f"it is empty, and member {witness:x} knows that this member was started before"
        self._fail(loss_mark.leave_mark(self.wal.directory, loss))

    def has_leader_besides(self, member_id: int) -> bool:
        """True if this member votes, and knows a leader that is not `member_id`. A learner never forgets a leader."""
        return self.core.leader_id not in (NOBODY, member_id) and self.core.conf_state.is_voter(self.member_id)

    def other_history_in(self, hello: Hello) -> rivals.Evidence | None:
        """The proof in a hello that the sender has another history than this member."""
        return self._rivals.evidence(hello, self.core.conf_state, self.core.role is RaftRole.LEADER)

    def on_other_history(self, evidence: str) -> None:
        """End the node, and mark the log so that it does not serve again."""
        try:
            self._fail(rivals.leave_mark(self.wal.directory, evidence))
        except OSError as error:
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        if not self.failure.done():
            if isinstance(error, OSError):
                error = LogFailed(f"failed to write the log in {self.wal.directory}: {error.strerror}")
            self.failure.set_exception(error)

    # --- the turn ---

    def turn(self) -> None:
        """Process all input, then fulfil the duties that result."""
        self._turn_due = False
        if self.failure.done():
            return
        try:
            now = system.clock.monotonic()
            self._receive(now)
            self._work(now)
        except Exception as error:  # `__main__` ends the process for any exception
            self._fail(error)
            return
        if self._endpoint.has_more:
            self.schedule()

    def _receive(self, now: float) -> None:
        """Receive the input of one turn."""
        stream = self.stream
        connections = stream.connections
        batches = self._endpoint.receive(FRAMES_MAX)
        is_late = stream.connections != connections  # storage restarted meanwhile: its messages are old
        add_of_worker = self.proposals.add_delayed if self._reads_backlog(now) else self.proposals.add
        for channel, arrived in batches:
            for kind, body in arrived:
                if self.divergence.finding and kind in (Kind.PROPOSE, Kind.READ):
                    self.proposals.refuse(channel, body, errors.CORRUPT)
                elif kind == Kind.PROPOSE:
                    add = self.proposals.add_of_storage if channel is stream.channel else add_of_worker
                    add(channel, body, now)
                elif kind == Kind.READ:
                    self.reads.add(channel, body, now)
                elif kind == Kind.APPLIED:
                    if not is_late:
                        stream.note_applied(*APPLIED.unpack(body))
                else:
                    self._on_rare_message(channel, kind, body)
        if self._peer_inbox:
            inbox, self._peer_inbox = self._peer_inbox, []
            process = self.intake.process
            for message in inbox:
                process(message)

    def _reads_backlog(self, now: float) -> bool:
        """Whether the input of the turn that began at `now` may have waited in its socket while this process stalled.

        Each tick makes a turn, so a longer gap is a stall. Its backlog may take several turns.
        """
        read_at = system.clock.monotonic()
        has_stalled = read_at - self._received_at > self.times.tick_s + PROMPT_S
        self._received_at = now
        is_backlog = has_stalled or now < self._backlog_until
        if has_stalled or (is_backlog and self._endpoint.has_more):
            self._backlog_until = read_at + PROMPT_S
        return is_backlog

    def _work(self, now: float) -> None:
        core = self.core
        if self.space.has_space and not self.is_overloaded:
            self.proposals.propose_open(core.term, now, self._is_sole_voter())
        else:
            self.proposals.refuse_open(errors.TOO_MANY_REQUESTS if self.space.has_space else errors.NO_SPACE)
        self.reads.request(core.read_index)
        while (ready := core.ready()) is not None:
            self._fulfil(ready)
        stream = self.stream
        self.reads.release(stream.delivered_index, stream.channel, stream.is_open)
        if stream.start_index is not None:
            stream.resume()
        self.roles.report()
        flushed = self._endpoint.flush()  # first, because clients wait for storage
        self.network.flush()
        if not flushed and not self._flush_due:
            self._flush_due = True
            self._loop.call_later(FLUSH_RETRY_S, self._flush_again)

    def _is_sole_voter(self) -> bool:
        """Whether this member leads, and no other member can end its term."""
        return len(self.core.conf_state.voters) == 1 and self.core.role is RaftRole.LEADER

    def _propose_held(self) -> None:
        if self.proposals.waiting and self.core.leader_id != NOBODY:
            self.proposals.propose_held(self.core.term, system.clock.monotonic(), self._is_sole_voter())

    def _flush_again(self) -> None:
        """Repeat a turn after a socket was full. At most one such turn is scheduled at a time."""
        self._flush_due = False
        self.turn()

    def _propose(self, payload: bytes, ref: int) -> Refusal | None:
        if self.core.role is not RaftRole.LEADER:
            if not self.network.can_forward_to(self.core.leader_id):
                return Refusal.NO_LEADER
        elif not self.space.reserve(len(payload) + ENTRY_BYTES):
            return Refusal.TRANSFERRING  # the leadership is about to be transferred
        return self.core.propose(payload, ref=ref)

    def _on_rare_message(self, channel: Channel, kind: int, body: bytes) -> None:
        match kind:
            case Kind.WANTED:
                self.proposals.renew(body, system.clock.monotonic())
            case Kind.DIRECT:
                self.direct_reads.acknowledge(body)
            case Kind.SNAPSHOT_READY:
                index, term = SNAPSHOT_POSITION.unpack_from(body)
                self.snapshots.on_snapshot_ready(index, term, body[SNAPSHOT_POSITION.size :].decode())
            case _:
                self._observer.on_local_message(channel, kind, body)

    def _fulfil(self, ready: Ready) -> None:
        network = self.network
        if ready.messages:
            for message in ready.messages:
                if type(message) is Heartbeat:
                    self._read_quorum.send(message)
                else:
                    self._news.send(message)
            if ready.must_sync:
                network.flush()  # before the disk write, so that the followers write at the same time
        if ready.hard_state is not None:
            self._hard_state = ready.hard_state
        if ready.must_sync:
            if ready.snapshot is not None:
                self._replace_log(ready)
            self.wal.append(ready.entries, self._hard_state)
            self.space.written()
            self.core.on_persisted(ready.number)
            if ready.conf_state is not None:
                self._connect_newcomers(ready.entries)
        if committed := ready.committed:
            if committed[-1].kind == _BATCH:
                self.wanted_index = committed[-1].index
            if committed[-1].index > self.seen_index:
                for entry in committed:
                    if entry.kind > EntryKind.NOOP and entry.index > self.seen_index:
                        self._apply(entry)
                self.seen_index = committed[-1].index
            self.stream.deliver(committed)
            self.proposals.settle(committed)
            self._propose_held()
        if ready.read_states:
            self._read_quorum.confirmed(self.core.confirmed_read_seq, self.core.progress())
        for ctx, index in ready.read_states:
            self.reads.confirm(ctx, index)
        for ctx, _why in ready.refused_reads:
            self.reads.retry(ctx)
        for ref, why in ready.refused_proposals:
            self.proposals.refused(ref, why)
        for member_id in ready.snapshot_peers:
            self.snapshots.send(member_id)
        if ready.soft_state is not None and ready.soft_state.leader_id != NOBODY:
            self._propose_held()
            self.reads.request(self.core.read_index)

    # --- neighbours ---

    def _opened(self, channel: Channel, hello: bytes) -> None:
        """A neighbour connected, for the first time or again."""
        self.roles.send_to(channel)
        if channel is self.stream.channel:
            self.stream.on_connected(hello)
            self.intake.trust_log()
            if self.divergence.finding:
                self.stream.isolate()
        self.schedule()

    def _skip_to(self, index: int) -> None:
        """Apply the membership changes among committed entries that storage has already."""
        while self.seen_index < index:
            entries = self.wal.entries(self.seen_index + 1, index + 1, 1 << 20)
            for entry in entries:
                if entry.kind > EntryKind.NOOP:
                    self._apply(entry)
            self.seen_index = entries[-1].index

    # --- snapshots that arrive ---

    def install_snapshot(self, message: InstallSnapshot, membership: Membership) -> None:
        """Replace the log by a snapshot that is complete and durable in its file, unless the log has all of it."""
        if not self.intake.step(message):
            return
        self._arriving = membership
        snapshot = message.snapshot
        if self.stream.lacks_snapshot and not self.core.is_restoring and snapshot.index >= self.core.first_index - 1:
            path = self.stream.snapshot_path(snapshot.index)
            if path is not None and snapshot.index <= self.core.commit_index:
                self.stream.install(snapshot.index, snapshot.term, path)
        self.schedule()

    def _replace_log(self, ready: Ready) -> None:
        snapshot = ready.snapshot
        assert snapshot is not None
        membership = replace(self._arriving, index=snapshot.index)
        self._retention.restart_at(snapshot, membership)
        self.wal.reset(snapshot.index, snapshot.term, self._hard_state)
        self.members.begin_anew(membership)
        self.seen_index = snapshot.index
        self._changed()
        path = self.stream.snapshot_path(snapshot.index)
        assert path is not None, "a snapshot is durable before it is stepped"
        self.stream.install(snapshot.index, snapshot.term, path)

    # --- membership ---

    def _apply(self, entry: Entry) -> None:
        """Apply a committed entry that changes the membership."""
        self.members.apply(entry)
        self._changed()

    @property
    def membership(self) -> Membership:
        """The membership as of the newest applied entry."""
        return self.members.current

    def membership_at(self, index: int) -> Membership | None:
        """The membership at `index`. None if that is too many changes ago or not known to be committed."""
        if index > self.seen_index:
            return None  # a storage that ran on during a restart of this process can be there already
        return self.members.at(index)

    def membership_currency(self) -> tuple[bool, int]:
        """Whether a leader is known, and the log index up to which `membership` is current; 0 if it may be outdated."""
        has_leader = self.roles.has_leader
        return has_leader, self.seen_index if has_leader and not self.core.awaits_commit else 0

    def _check_level(self) -> None:
        """Stop before the first entry that may use features unknown to this version."""
        if self.membership.level.number > self.replica.known_level:
            raise OperatorError(self.membership.level.demand)

    def _changed(self) -> None:
        self._check_level()
        self._reach_members()
        self._observer.on_membership_change()

    def _leader_changed(self, leader_id: int) -> None:
        if leader_id != NOBODY:
            self._loop.call_soon(self._observer.on_new_leader)

    def _connect_newcomers(self, entries: Sequence[Entry]) -> None:
        self.members.expect(entries)
        self._reach_members()

    def _reach_members(self) -> None:
        membership = self.members.to_reach(self.core.conf_state.members())
        self._rivals.note(membership)
        self.network.update(membership)

    # --- time ---

    def _tick(self) -> None:
        if self.failure.done():
            return
        now = self._loop.time()
        if now > self._next_tick + self.times.tick_s:
            self.slow_ticks += 1  # one tick a pause, after all input that arrived meanwhile
            self.paused_s += now - self._next_tick
        self._next_tick = max(self._next_tick + self.times.tick_s, now)
        self._loop.call_at(self._next_tick, self._tick)
        self.turn()
        if self.failure.done():
            return
        try:
            now = system.clock.monotonic()
            self._pass_time(now)
            self._work(now)
        except Exception as error:  # as in `turn`
            self._fail(error)

    def _check_candidacy(self, now: float) -> None:
        """Do not campaign before storage has confirmed the log, or without disk space for a leader's first entry."""
        if now >= self._sure_at:
            self.intake.trust_log()
        self.core.stand_back(self.swap.must_wait() or self.intake.is_unsure or not self.space.fits_leader_entry)

    def _pass_time(self, now: float) -> None:
        self._read_quorum.tick()
        self.core.tick()
        self.space.refresh(now)
        self._check_candidacy(now)
        self.wal.settle(self._hard_state)
        self.proposals.expire(now)
        self.reads.expire(now)
        self._propose_held()
        stream = self.stream
        self._retention.trim_cache(stream.applied_index)
        stream.recall_commit()
        self.is_overloaded = self._retention.lags(stream.applied_index)
        if stream.is_open:
            durable = min(stream.durable_index, stream.applied_index)
            if durable >= self.membership.level.index:  # until then only the log stops version 0.1.0
                self._retention.drop_segments(now, durable, self.membership, self.seen_index)
        self.direct_reads.tick(stream.is_open)
        if stream.awaits_cluster_index and now >= self._next_read_index_at:
            self._next_read_index_at = now + READ_INDEX_RETRY_S
            self.reads.when_known(stream.learn)
        self.snapshots.tick(now)
        self._observer.on_tick(now)


class LogFailed(Exception):
    """Writing the log failed. The process must end, and the next one recovers from what the disk holds."""
