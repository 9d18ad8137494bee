"""The loop of the watch process: receive, pass messages to the hub, request history, flush. The hub holds all state."""

from __future__ import annotations

from functools import partial
from typing import Final, Protocol

from quorate.node.clock import Clock
from quorate.node.logs import Log
from quorate.node.metrics import gauge, render
from quorate.node.process import scoreboard
from quorate.watch.broadcaster import NO_GROUP, Hub
from quorate.watch.groups import Fan, Group, Worker
from quorate.wire.messages import NO, YES, Kind, Part
from quorate.wire.sockets import Address, Channel, Endpoint, Message
from quorate.wire.watching import (
    HANDLE_BYTES,
    JOIN,
    JOINED,
    OPEN,
    PROGRESS,
    PROGRESS_REQUEST,
    STORAGE_TO_WATCH_HELLO,
    STREAM,
    WATCH_NEEDS,
    Delivery,
    HistoryRead,
    WatchOp,
    pack_history_read,
)

TICK_S: Final = 0.25
RETRY_MS: Final = 1  # a neighbour had no more room; try again soon
DELIVER_BACKLOG_BYTES_MAX: Final = 8 * 1024 * 1024  # above this, the groups of a worker fall back to history


class WatchSettings(Protocol):
    """The settings that watch needs."""

    @property
    def api_workers(self) -> int: ...


class WatchProcess:
    """The watch service on the node's ring. The caller opens and closes the endpoint."""

    def __init__(self, endpoint: Endpoint, settings: WatchSettings, clock: Clock, log: Log) -> None:
        self.hub = Hub(self._read_history, self._need)
        self.is_stopping = False
        self._endpoint = endpoint
        self._clock = clock
        self._log = log
        self._workers: dict[Channel, Worker] = {}
        self._reported_idle: bool | None = None  # last idle state sent to storage; None: none
        self._ticked_at = clock.monotonic()
        endpoint.accept(lambda address: bytes if address.part is Part.API else None)
        endpoint.when_opened(self._on_connected)
        self._storage = endpoint.connect(Address(Part.STORAGE))
        endpoint.connect(Address(Part.CONSENSUS))
        for number in range(settings.api_workers):  # they greet when they start, not when this process restarts
            endpoint.connect(Address(Part.API, number))

    def run(self) -> None:
        """Serve until `stop`."""
        while not self.is_stopping:
            scoreboard.beat()
            self.turn(int(TICK_S * 1000))

    def stop(self) -> None:
        """Have `run` return after this turn; may be called from a signal handler."""
        self.is_stopping = True

    def turn(self, wait_ms: int) -> None:
        """One turn: handle everything that has arrived, then wait for more."""
        for channel, messages in self._endpoint.receive():
            self._handle(channel, messages)
        for channel, worker in self._workers.items():
            if worker.is_full != channel.full:
                self.hub.set_full(worker, channel.full)
        now = self._clock.monotonic()
        if now - self._ticked_at >= TICK_S:
            self._ticked_at = now
            self.hub.tick()
            if self._reported_idle is not True and self.hub.is_idle:
                self._report_idle(True)
        if self._reported_idle is not False and not self.hub.is_idle:
            self._report_idle(False)
        self.hub.turn()
        flushed = self._endpoint.flush()
        is_blocked = not flushed or any(worker.is_full for worker in self._workers.values())
        self._endpoint.wait(RETRY_MS if is_blocked else wait_ms)

    def _on_connected(self, channel: Channel, hello: bytes) -> None:
        self._log.debug("met a neighbour", neighbour=str(channel.peer))
        if channel is self._storage:
            (revision,) = STORAGE_TO_WATCH_HELLO.unpack(hello)
            self._reported_idle = None
            self.hub.storage_opened(revision)
        elif channel.peer.part is Part.API:
            before = self._workers.pop(channel, None)
            if before is not None:
                self.hub.drop_worker(before)
            channel.backlog_bytes_max = DELIVER_BACKLOG_BYTES_MAX
            self._workers[channel] = self.hub.add_worker(partial(channel.send, Kind.DELIVER))

    def _handle(self, channel: Channel, messages: list[Message]) -> None:
        hub = self.hub
        for kind, body in messages:
            match kind:
                case Kind.EVENTS:
                    hub.publish(body)
                case Kind.WATCH:
                    perform(hub, self._workers[channel], body)
                case Kind.HISTORY:
                    hub.answer(body)
                case Kind.WATCH_IDLE:
                    self.hub.is_behind = self.hub.is_behind and body == YES  # an answer to an older request
                case Kind.WATCH_NEEDS:
                    hub.needs_confirmed(body)
                case Kind.ROLE:
                    pass  # the leader makes no difference here
                case Kind.METRICS_READ:
                    channel.send(Kind.METRICS, body, self._metrics().encode())
                case _:
                    raise AssertionError(f"{channel.peer} sent a message of kind {kind}")

    def _read_history(self, read: HistoryRead) -> None:
        self._storage.send(Kind.HISTORY_READ, pack_history_read(read))

    def _need(self, previous: bool) -> None:
        self._storage.send(Kind.WATCH_NEEDS, WATCH_NEEDS.pack(previous, 0))

    def _report_idle(self, is_idle: bool) -> None:
        """Tell storage whether any group waits. Without watchers, storage does not wake this process for each write."""
        self._reported_idle = is_idle
        self.hub.is_behind = not is_idle
        self._storage.send(Kind.WATCH_IDLE, YES if is_idle else NO)

    def _metrics(self) -> str:
        """The metrics of this process as Prometheus text. The api workers count the watchers."""
        groups = sum(len(worker.groups) for worker in self._workers.values())
        streams = sum(len(worker.streams) for worker in self._workers.values())
        of_streams = gauge("etcd_debugging_mvcc_watch_stream_total", "Streams of watchers.", streams)
        return render((of_streams, gauge("quorate_watch_groups", "Groups of watchers with equal events.", groups)))


def perform(hub: Hub, worker: Worker, body: bytes) -> None:
    """Carry out what `worker` asks for."""
    match body[0]:
        case WatchOp.OPEN:
            _, handle, stream, first_revision, form, length = OPEN.unpack_from(body)
            middle = OPEN.size + length
            fan = Fan(worker, body[OPEN.size : middle], body[middle:], form)
            hub.open(worker, Group(handle, worker.stream(stream), fan, first_revision))
        case WatchOp.JOIN:
            _, handle, into = JOIN.unpack(body)
            joined = hub.join(worker, handle, into)
            worker.send(JOINED.pack(Delivery.JOINED, handle, into if joined else NO_GROUP))
        case WatchOp.CLOSE:
            for at in range(1, len(body), HANDLE_BYTES):
                hub.close(worker, int.from_bytes(body[at : at + HANDLE_BYTES], "little"))
        case WatchOp.HOLD:
            hub.hold(worker, STREAM.unpack(body)[1])
        case WatchOp.RESUME:
            hub.resume(worker, STREAM.unpack(body)[1])
        case WatchOp.PROGRESS:
            _, token = PROGRESS_REQUEST.unpack(body)
            worker.send(PROGRESS.pack(Delivery.PROGRESS, token, max(hub.revision, 0)))
        case WatchOp.FORGET:
            hub.forget_stream(worker, STREAM.unpack(body)[1])
        case unknown:
            raise AssertionError(f"an api worker asks {unknown}")
