"""The api worker's connection to the ring: commands leave in chunks, and each answer goes to the callback of its
command.

All commands of one turn of the event loop leave as one chunk per lane: PROPOSE for commands that must be ordered, READ
for linearizable reads, LOCAL for requests that storage answers at once. A waiting chunk is one table row: its number
and its callbacks, in order. There is no task, timer or message object per call.

After a neighbour restarts, reads are sent again, as they change nothing. Writes are not, because they may have been
applied: their answer comes after the replay, or they time out. All calls time out as in etcd, after five seconds and
two election timeouts; a large answer has this time for each of its parts. One sweep every tenth of a second checks all
of them. A long list leaves its chunk when storage announces its size, and continues in `downloads`.

A write that has to wait, here for consensus or there for a leader, goes on only if its client still waits: the call is
neither cancelled nor past its deadline. The client may have written a newer value meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Final, TypeVarTuple

from quorate.api.calls.downloads import Downloads
from quorate.api.calls.faults import answer_error, answer_fault, answer_in_parts, answer_one
from quorate.api.calls.lanes import Lane, OpenChunk
from quorate.api.calls.protocols import Cancel, Done, accepts_parts
from quorate.node import logs
from quorate.wire import errors, messages, system
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import ClusterOp, Kind, Part, RoleReport
from quorate.wire.sockets import Address, Channel, Endpoint

log = logs.named("timing")

Values = TypeVarTuple("Values")
Handler = Callable[[bytes], None]

REQUEST_TIMEOUT_S: Final = 5.0  # etcd: ReqTimeout without the elections
RETRY_S: Final = (0.5, 2.0)  # after a neighbour restarted
SWEEP_INTERVAL_S: Final = 0.1
FOREVER: Final = float("inf")  # start time of a wait without a time limit
FLUSH_RETRY_S: Final = 0.001
WAITING_MAX: Final = 20_000  # unanswered commands of one worker; etcd refuses at 5,000 entries not applied
UNSENT_BYTES_MAX: Final = 64 << 20  # of requests while the neighbour is not connected

_pack_head: Final = messages.COMMAND.pack
_OF_MEMBERS: Final = frozenset(
    (ClusterOp.MEMBER_ADD, ClusterOp.MEMBER_REMOVE, ClusterOp.MEMBER_UPDATE, ClusterOp.MEMBER_PROMOTE)
)
_REPEATABLE: Final = frozenset((ClusterOp.MEMBER_LIST, ClusterOp.STATUS, ClusterOp.VERSION, ClusterOp.TRAFFIC))


class Ring:
    """Call `add` and `call` from the event loop. Each `done` is called from the event loop exactly once."""

    def __init__(
        self,
        endpoint: Endpoint,
        election_timeout_s: float,
        request_timeout_s: float = REQUEST_TIMEOUT_S,
        slow_s: float = FOREVER,
    ) -> None:
        """Chunks that wait longer than `slow_s` are logged by the sweep, so that fast chunks cost nothing."""
        self._slow_s = slow_s
        self._slow_logged = 0  # number of the last chunk that was logged
        self._endpoint = endpoint
        self.run_directory = endpoint.run_directory
        self._loop = system.running_loop()
        self.election_timeout_s = election_timeout_s
        self._timeout_s = request_timeout_s + 2 * election_timeout_s
        self._numbers = count(1)
        self._waiting: dict[int, OpenChunk] = {}  # in the order of their start
        self._with_deadline: dict[int, OpenChunk] = {}  # those with a client's deadline
        self._downloads = Downloads(self._send_to_storage, self._loop.time)
        self._unanswered = 0
        self._flush_scheduled = False
        self._sweep_scheduled = False
        self._closed = False
        self._incarnations: dict[Address, int] = {}
        self._handlers: dict[tuple[Part, int], Handler] = {
            (Part.STORAGE, Kind.RESULTS): self._on_results,
            (Part.STORAGE, Kind.RESULT_PART): self._on_result_part,
            (Part.STORAGE, Kind.RESULT_SIZE): self._on_result_size,
            (Part.STORAGE, Kind.DROP_RESULT): self._on_result_compacted,
            (Part.STORAGE, Kind.DIRECT): self._on_direct,
            (Part.STORAGE, Kind.DIRECT_READ): self._on_direct_refused,
            (Part.CONSENSUS, Kind.REFUSE): self._on_refuse,
            (Part.CONSENSUS, Kind.WANTED): self._on_wanted,
            (Part.CONSENSUS, Kind.CLUSTER_REPLY): self._on_cluster_reply,
            (Part.CONSENSUS, Kind.ROLE): self._on_role,
        }
        self._open_handlers: dict[Part, Callable[[bytes], None]] = {}
        self._role_handlers: list[Callable[[RoleReport], None]] = []
        self.on_finished: Callable[[OpenChunk], None] = lambda _chunk: None  # each chunk, answered or failed
        self.failure: asyncio.Future[None] = self._loop.create_future()  # raises the fault that ends this process
        self.role: RoleReport | None = None  # None until consensus has reported it
        self.hung: tuple[str, ...] = ()  # the other processes of this node that hang
        self.is_learner = False  # this member does not vote
        self.leader_seen_at = -float("inf")  # last election of a leader that this worker knows of
        self.consensus = endpoint.connect(Address(Part.CONSENSUS))
        self.storage = endpoint.connect(Address(Part.STORAGE))
        self.watch = endpoint.connect(Address(Part.WATCH))
        self.writes = Lane(Kind.PROPOSE, self.consensus)
        self.reads = Lane(Kind.READ, self.consensus)
        self.local = Lane(Kind.LOCAL, self.storage)
        self.probes = Lane(Kind.LOCAL, self.storage)  # the node's own: storage answers them while it holds others
        self.slow_reads = Lane(Kind.LOCAL, self.storage, is_untimed=True)
        for channel in (self.consensus, self.storage):
            channel.watch_for_loss()
        self._lanes = (self.writes, self.reads, self.local, self.probes, self.slow_reads)
        self._cluster = Lane(Kind.CLUSTER_CALL, self.consensus)
        endpoint.when_opened(self._on_open)
        self._loop.add_reader(endpoint.fileno(), self._on_readable)
        self._loop.call_soon(self._on_readable)

    # --- requests ----------------------------------------------------------------------------------------------------

    def add(
        self,
        lane: Lane,
        op: int,
        body: bytes,
        done: Done,
        expires_at: float | None = None,
        identity: bytes = b"",
    ) -> Cancel | None:
        """Send one command. `expires_at` (loop time) is the client's own deadline.

        For a write, call the result when the client gives up; `done` is still called. Raises CallFailed when too many
        commands are waiting.
        """
        if self._unanswered >= WAITING_MAX or lane.unsent_bytes > UNSENT_BYTES_MAX or lane.channel.full:
            raise CallFailed(errors.TOO_MANY_REQUESTS)
        size = len(body)
        head = _pack_head(op, 0, len(identity), size)
        self._unanswered += 1
        chunk = lane.open
        if chunk is None:
            chunk = lane.open = self._begin(lane.kind, lane.is_untimed)
        command = head + identity + body if identity else head + body
        chunk.commands.append(command)
        if expires_at is not None:
            self._expire(chunk, len(chunk.callbacks), expires_at)
        chunk.callbacks.append(done)
        chunk.left += 1
        lane.bytes += size
        lane.unsent_bytes += len(command)
        if len(chunk.callbacks) >= messages.COMMANDS_MAX or lane.bytes >= messages.CHUNK_BYTES_MAX:
            lane.full.append(chunk)
            lane.open = None
            lane.bytes = 0
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self._loop.call_soon(self._flush)
        return partial(chunk.abandon, done) if lane is self.writes else None

    def add_large(
        self, lane: Lane, op: int, body: bytes, done: Done, expires_at: float | None, identity: bytes
    ) -> Cancel:
        """Like `add`, for a read whose answer may be large. Cancelling it stops the transfer of such an answer."""
        self.add(lane, op, body, done, expires_at, identity)
        return partial((lane.open or lane.full[-1]).abandon, done)

    def call(self, op: ClusterOp, body: bytes, done: Done, expires_at: float | None = None) -> Cancel:
        """Send a request that consensus answers itself. The result is as for a write in `add`."""
        if self._unanswered >= WAITING_MAX or self._cluster.unsent_bytes > UNSENT_BYTES_MAX:
            raise CallFailed(errors.TOO_MANY_REQUESTS)
        self._unanswered += 1
        waiting = self._begin(Kind.CLUSTER_CALL)
        waiting.callbacks.append(done)
        waiting.left = 1
        command = messages.CLUSTER_CALL.pack(waiting.number, op) + body
        waiting.commands.append(command)
        self._cluster.unsent_bytes += len(command)
        if expires_at is not None:
            self._expire(waiting, 0, expires_at)
        self._cluster.full.append(waiting)
        self.flush_soon()
        return partial(waiting.abandon, done)

    def now(self) -> float:
        """The current time on the clock of `expires_at`."""
        return self._loop.time()

    def soon(self, callback: Callable[[*Values], None], *values: *Values) -> None:
        """Call `callback` at the next turn of the loop."""
        self._loop.call_soon(callback, *values)

    def at(self, when: float, callback: Callable[[*Values], None], *values: *Values) -> Callable[[], None]:
        """Call `callback` at a time on the clock of `now`. The result cancels it."""
        return self._loop.call_at(when, callback, *values).cancel

    def flush_soon(self) -> None:
        """Send the queued messages of all channels at the end of this turn of the loop."""
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self._loop.call_soon(self._flush)

    def connect(self, neighbour: Address) -> Channel:
        """Open a channel to a process that is not on the path of every call."""
        return self._endpoint.connect(neighbour)

    # --- subscriptions -----------------------------------------------------------------------------------------------

    def on_message(self, part: Part, kind: Kind, handler: Handler) -> None:
        """Register `handler` for messages of one kind from one neighbour."""
        self._handlers[part, kind] = handler

    def on_open(self, part: Part, handler: Callable[[bytes], None]) -> None:
        """Register `handler` for the neighbour's hello, which arrives whenever the channel opens, so after each
        restart.
        """
        self._open_handlers[part] = handler

    def on_role(self, handler: Callable[[RoleReport], None]) -> None:
        """Register `handler` for changes of this member's role."""
        self._role_handlers.append(handler)

    @property
    def has_leader(self) -> bool:
        """Whether a leader is known. A member cannot reach it while consensus or storage hangs."""
        if self.hung and ("consensus" in self.hung or "storage" in self.hung):
            return False
        return self.role is not None and self.role.leader_id != 0

    @property
    def waiting(self) -> int:
        """Number of unanswered calls."""
        return self._unanswered

    @property
    def is_ready(self) -> bool:
        """Whether consensus and storage are both connected."""
        return self.role is not None and self.consensus.opened and self.storage.opened

    def check_gaps(self) -> None:
        """Raise BrokenLink if a neighbour's frame is missing for too long. Call it once a second."""
        self._endpoint.check_gaps()

    async def fail(self) -> None:
        """Wait for the fault that ends this process, and raise it."""
        await self.failure

    def close(self) -> None:
        """Fail all waiting calls and leave the ring."""
        for waiting in list(self._waiting.values()):
            self._fail(waiting, errors.STOPPED)
        self._downloads.fail(errors.STOPPED)
        self._closed = True
        self._loop.remove_reader(self._endpoint.fileno())
        self._endpoint.close()

    # --- sending -----------------------------------------------------------------------------------------------------

    def _begin(self, kind: int, is_untimed: bool = False) -> OpenChunk:
        number = next(self._numbers)
        waiting = OpenChunk(kind, number, FOREVER if is_untimed else self._loop.time())
        self._waiting[number] = waiting
        if not self._sweep_scheduled:
            self._sweep_scheduled = True
            self._loop.call_later(SWEEP_INTERVAL_S, self._sweep)
        return waiting

    def _expire(self, waiting: OpenChunk, position: int, expires_at: float) -> None:
        if expires_at < waiting.started_at + self._timeout_s:
            waiting.deadlines[position] = expires_at
            if expires_at < waiting.earliest:
                waiting.earliest = expires_at
            self._with_deadline[waiting.number] = waiting

    def _flush(self) -> None:
        if self._closed:
            return
        self._flush_scheduled = False
        role = self.role
        if role is not None:
            origin = messages.Origin(role.member_id, self._endpoint.incarnation, self._endpoint.address.number)
            for lane in self._lanes:
                if (lane.open is not None or lane.full) and _is_connected(lane.channel):
                    self._send_chunks(lane, origin)
        if self._cluster.full and _is_connected(self.consensus):
            self._send_calls()
        if not self._endpoint.flush():
            self._flush_scheduled = True
            self._loop.call_later(FLUSH_RETRY_S, self._flush)

    def _send_to_storage(self, kind: Kind, body: bytes) -> None:
        self.storage.send(kind, body)
        self.flush_soon()

    def _send_calls(self) -> None:
        """Send the calls to consensus. A change of members waits here for a leader, where its client can give it up."""
        lane = self._cluster
        calls, lane.full, lane.unsent_bytes = lane.full, [], 0
        for call in calls:
            (command,) = call.commands
            if not self.has_leader and messages.CLUSTER_CALL.unpack_from(command)[1] in _OF_MEMBERS:
                lane.full.append(call)
                lane.unsent_bytes += len(command)
            elif self._is_wanted(call):
                call.packed = command
                self.consensus.send(Kind.CLUSTER_CALL, command)

    def _is_wanted(self, unsent: OpenChunk) -> bool:
        """Whether a chunk still has commands. If it had to wait, the abandoned ones are removed first."""
        if self._loop.time() - unsent.started_at > messages.PROMPT_S:
            self._remove_unwanted(unsent)
        return bool(unsent.commands)

    def _send_chunks(self, lane: Lane, origin: messages.Origin) -> None:
        if lane.open is not None:
            lane.full.append(lane.open)
            lane.open = None
            lane.bytes = 0
        chunks, lane.full = lane.full, []
        lane.unsent_bytes = 0
        for chunk in chunks:
            if lane is not self.writes:
                chunk.packed = messages.pack_chunk(origin, chunk.number, chunk.commands)
                chunk.commands = []
                lane.channel.send(lane.sent_as, chunk.packed)
            elif self._is_wanted(chunk):
                lane.channel.send(lane.sent_as, self._pack_writes(origin, chunk.number, chunk.commands))

    def _pack_writes(self, origin: messages.Origin, number: int, commands: list[bytes]) -> bytes:
        stamp = self.writes.stamp
        if stamp is not None and commands:
            commands = [stamp() + commands[0], *commands[1:]]
        return messages.pack_chunk(origin, number, commands)

    def _remove_unwanted(self, chunk: OpenChunk) -> None:
        """End the calls of a chunk that their clients have given up. The chunk is certainly not in the log."""
        unwanted = chunk.remove_unwanted(self._loop.time())
        self._unanswered -= len(unwanted)
        if not chunk.left:
            self._forget(chunk)
        for done, error in unwanted:
            answer_one(done, error.id, b"")

    def _on_wanted(self, header: bytes) -> None:
        """Consensus is about to propose a chunk that had to wait. Send it again, without the abandoned commands."""
        member_id, incarnation, worker, _, number, _ = messages.CHUNK.unpack(header)
        chunk = self._waiting.get(number) if incarnation == self._endpoint.incarnation else None
        if chunk is not None:
            self._remove_unwanted(chunk)
        origin = messages.Origin(member_id, incarnation, worker)
        self.consensus.send(Kind.WANTED, self._pack_writes(origin, number, [] if chunk is None else chunk.commands))
        self.flush_soon()

    def _on_open(self, channel: Channel, hello: bytes) -> None:
        """Handle the opening of a neighbour's channel. A restarted neighbour has lost the requests sent to its
        predecessor.
        """
        if channel is self.storage:
            self._on_direct(b"\0")
            self._downloads.fail(errors.STOPPED)
        has_restarted = channel.peer in self._incarnations
        self._incarnations[channel.peer] = channel.peer_incarnation
        if has_restarted:
            last = next(self._numbers)
            self._resend(channel.peer.part, last)
            for delay_s in RETRY_S:
                self._loop.call_later(delay_s, self._resend, channel.peer.part, last)
        handler = self._open_handlers.get(channel.peer.part)
        if handler is not None:
            handler(hello)
        self.flush_soon()

    def _resend(self, part: Part, last: int) -> None:
        """Repeat the requests up to chunk `last` that a restart of `part` may have lost.

        Once is not enough: a read goes through consensus, which may connect to the new storage later than this worker.
        """
        lost = self._lost_with(part)
        for waiting in self._waiting.values():
            if waiting.number < last and waiting.packed and waiting.kind in lost:
                target = self.storage if waiting.kind == Kind.LOCAL else self.consensus
                if target.opened and self._may_repeat(waiting):
                    target.send(waiting.kind, waiting.packed)
        self.flush_soon()

    @staticmethod
    def _lost_with(part: Part) -> tuple[int, ...]:
        """The kinds of requests that a restart of `part` may have lost."""
        if part is Part.CONSENSUS:
            return (Kind.READ, Kind.CLUSTER_CALL)
        return (Kind.READ, Kind.LOCAL) if part is Part.STORAGE else ()

    @staticmethod
    def _may_repeat(waiting: OpenChunk) -> bool:
        if waiting.kind != Kind.CLUSTER_CALL:
            return True
        return messages.CLUSTER_CALL.unpack_from(waiting.packed)[1] in _REPEATABLE

    # --- answers -----------------------------------------------------------------------------------------------------

    def _on_readable(self) -> None:
        try:
            self._receive()
        except Exception as error:  # a message of a neighbour is lost, so the state here may be wrong
            self._loop.remove_reader(self._endpoint.fileno())
            if not self.failure.done():
                self.failure.set_exception(error)

    def _receive(self) -> None:
        handlers = self._handlers
        for channel, received in self._endpoint.receive():
            part = channel.peer.part
            for kind, body in received:
                handler = handlers.get((part, kind))
                if handler is not None:
                    handler(body)
        if self._endpoint.has_more:
            self._loop.call_soon(self._on_readable)

    def _on_results(self, body: bytes) -> None:
        number, incarnation, first, results = messages.unpack_results(body)
        waiting = self._waiting.get(number)
        if waiting is None or incarnation != self._endpoint.incarnation:
            return
        callbacks = waiting.callbacks
        if waiting.left == len(results) == len(callbacks):
            self._forget(waiting)
            for done, (error_id, answer) in zip(callbacks, results, strict=True):
                assert done is not None, "nothing of the chunk was answered"
                try:
                    if error_id:
                        answer_error(done, error_id, answer)
                    else:
                        done(None, answer)
                except Exception as fault:  # any fault here affects this call only
                    answer_fault(done, fault)
            return
        for position, (error_id, answer) in enumerate(results, first):
            done = self._pop_callback(waiting, position)
            if done is not None:
                answer_one(done, error_id, answer)

    def _on_result_part(self, body: bytes) -> None:
        """Collect a large answer. The first part comes again if storage restarted meanwhile or was asked twice."""
        number, incarnation, position, marks = messages.RESULT_PART.unpack_from(body)
        if incarnation != self._endpoint.incarnation:
            return
        part = memoryview(body)[messages.RESULT_PART.size :]
        if (download := self._downloads.running.get((number, incarnation, position))) is not None:
            if marks & messages.FIRST_PART:  # of a second answer, which may have another revision
                download.end(errors.STOPPED)
            else:
                download.add(part, is_last=bool(marks & messages.LAST_PART))
            return
        waiting = self._waiting.get(number)
        if waiting is None or not self._awaits(waiting, position):
            if marks & messages.DROPPABLE and not marks & messages.LAST_PART:
                self._send_to_storage(Kind.DROP_RESULT, body[: messages.RESULT_PART.size])
            return
        waiting.part_at = self._loop.time()
        if waiting.parts is None:
            waiting.parts = {}
        if marks & messages.FIRST_PART:
            waiting.parts[position] = []
        parts = waiting.parts[position]
        parts.append(part)
        if marks & messages.LAST_PART:
            del waiting.parts[position]
            done = self._pop_callback(waiting, position)
            if done is not None:
                answer_in_parts(done, parts) if accepts_parts(done) else answer_one(done, 0, b"".join(parts))

    def _on_result_size(self, body: bytes) -> None:
        """Turn a long answer into a download. A caller that needs the whole answer has room for all of it."""
        number, incarnation, position, size_bytes = messages.RESULT_BYTES.unpack(body)
        place = (number, incarnation, position)
        waiting = self._waiting.get(number) if incarnation == self._endpoint.incarnation else None
        if waiting is None or not self._awaits(waiting, position):
            self._send_to_storage(Kind.DROP_RESULT, messages.RESULT_PART.pack(*place, 0))
            return
        done = waiting.callbacks[position]
        assert done is not None, "it is awaited"
        assert waiting.parts is not None, "the first part precedes the size"
        if accepts_parts(done):
            self._pop_callback(waiting, position)
            self._downloads.begin(place, size_bytes, waiting.parts.pop(position), partial(answer_in_parts, done))
        else:
            self._send_to_storage(Kind.RESULT_ROOM, body)

    def _on_result_compacted(self, head: bytes) -> None:
        """Storage has given up a long answer, because a compaction could not wait for it any longer."""
        number, incarnation, position, _marks = messages.RESULT_PART.unpack(head)
        waiting = self._waiting.get(number) if incarnation == self._endpoint.incarnation else None
        if (download := self._downloads.running.get((number, incarnation, position))) is not None:
            download.end(errors.COMPACTED)
        elif waiting is not None and (done := self._pop_callback(waiting, position)) is not None:
            answer_one(done, errors.COMPACTED.id, b"")

    def _awaits(self, waiting: OpenChunk, position: int) -> bool:
        """Whether a client still waits for this answer. A call that it has cancelled ends here."""
        done = waiting.callbacks[position]
        if done is not None and not waiting.is_abandoned(done):
            return True
        if waiting.parts:
            waiting.parts.pop(position, None)
        if done is not None:
            self._pop_callback(waiting, position)
            answer_one(done, errors.CONTEXT_CANCELED.id, b"")
        return False

    def _on_refuse(self, body: bytes) -> None:
        number, incarnation, error_id = messages.REFUSE.unpack_from(body)
        waiting = self._waiting.get(number)
        if waiting is not None and incarnation == self._endpoint.incarnation:
            self._fail(waiting, errors.by_id(error_id))

    def _on_direct(self, body: bytes) -> None:
        """Storage reports whether it may answer linearizable reads without consensus."""
        if body == b"\1":
            self.reads.redirect(Kind.DIRECT_READ, self.storage)
        else:
            self.reads.redirect(Kind.READ, self.consensus)

    def _on_direct_refused(self, body: bytes) -> None:
        """Storage may no longer answer such reads, and rejected one that was in transit. Send the read to consensus."""
        self._on_direct(b"\0")
        number, incarnation = messages.DIRECT_REFUSED.unpack(body)
        waiting = self._waiting.get(number)
        if waiting is not None and incarnation == self._endpoint.incarnation and self.consensus.opened:
            self.consensus.send(Kind.READ, waiting.packed)
            self.flush_soon()

    def _on_cluster_reply(self, body: bytes) -> None:
        number, error_id = messages.CLUSTER_REPLY.unpack_from(body)
        waiting = self._waiting.get(number)
        if waiting is None:
            return
        done = self._pop_callback(waiting, 0)
        if done is not None:
            answer_one(done, error_id, body[messages.CLUSTER_REPLY.size :])

    def _on_role(self, body: bytes) -> None:
        before, self.role = self.role, RoleReport.unpack(body)
        self.is_learner = self.role.is_learner
        leader_id = self.role.leader_id
        if leader_id and (before is None or before.leader_id != leader_id or before.term != self.role.term):
            self.leader_seen_at = self._loop.time()
        for handler in self._role_handlers:
            handler(self.role)
        self.flush_soon()

    # --- the table ---------------------------------------------------------------------------------------------------

    def _pop_callback(self, waiting: OpenChunk, position: int) -> Done | None:
        """Remove and return the callback for this answer. None if it was called before."""
        done = waiting.callbacks[position]
        if done is None:
            return None
        waiting.callbacks[position] = None
        if waiting.left == 1:
            self._forget(waiting)
        else:
            waiting.left -= 1
            self._unanswered -= 1
            waiting.deadlines.pop(position, None)
        return done

    def _forget(self, waiting: OpenChunk) -> None:
        del self._waiting[waiting.number]
        self.on_finished(waiting)
        self._unanswered -= waiting.left
        if self._with_deadline:
            self._with_deadline.pop(waiting.number, None)

    def _drop_unsent(self, waiting: OpenChunk) -> None:
        for lane in (*self._lanes, self._cluster):
            lane.drop(waiting)

    def _fail(self, waiting: OpenChunk, error: EtcdError) -> None:
        """Complete all calls of this chunk with one error."""
        self._forget(waiting)
        self._drop_unsent(waiting)
        for done in waiting.callbacks:
            if done is not None:
                answer_one(done, error.id, b"")

    def _sweep(self) -> None:
        """Fail the calls that have reached their time limit."""
        now = self._loop.time()
        self._log_slow(now)
        for waiting in [waiting for waiting in self._with_deadline.values() if waiting.earliest <= now]:
            self._expire_some(waiting, now)
        overdue = []
        for waiting in self._waiting.values():
            if waiting.started_at == FOREVER:
                continue
            if waiting.started_at + self._timeout_s > now:
                break
            if waiting.part_at + self._timeout_s <= now:
                overdue.append(waiting)
        for waiting in overdue:
            self._fail(waiting, self._timeout_error(waiting))
        self._downloads.check(self._timeout_s)
        if self._waiting or self._downloads.running:
            self._loop.call_later(SWEEP_INTERVAL_S, self._sweep)
        else:
            self._sweep_scheduled = False

    def _log_slow(self, now: float) -> None:
        for waiting in self._waiting.values():
            if waiting.started_at == FOREVER or waiting.number <= self._slow_logged:
                continue
            if waiting.started_at + self._slow_s > now:
                return
            self._slow_logged = waiting.number
            facts = {"response type": Kind(waiting.kind).name, "time spent": f"over {now - waiting.started_at:.3f}s"}
            log.warn("request stats", **facts, requests=waiting.left)

    def _expire_some(self, waiting: OpenChunk, now: float) -> None:
        error = errors.CONTEXT_DEADLINE_EXCEEDED
        for position in [position for position, at in waiting.deadlines.items() if at <= now]:
            done = self._pop_callback(waiting, position)
            waiting.deadlines.pop(position, None)
            if waiting.number not in self._waiting:
                self._drop_unsent(waiting)  # an open chunk would accept further commands, which nothing could answer
            if done is not None:
                answer_one(done, error.id, b"")
        waiting.earliest = min(waiting.deadlines.values(), default=float("inf"))
        if not waiting.deadlines:
            self._with_deadline.pop(waiting.number, None)

    def _timeout_error(self, waiting: OpenChunk) -> EtcdError:
        """Choose the timeout error. etcd has a separate one for calls that began shortly before a new leader was
        elected.
        """
        elected_at = self.leader_seen_at
        if elected_at - 2 * self.election_timeout_s < waiting.started_at <= elected_at:
            return errors.TIMEOUT_DUE_TO_LEADER_FAIL
        return errors.TIMEOUT


def _is_connected(channel: Channel) -> bool:
    """Whether the neighbour is connected. A write queued for an absent neighbour would look like one that was sent."""
    return channel.opened and not channel.gone()
