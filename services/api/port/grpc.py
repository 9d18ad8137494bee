"""One client's HTTP/2 connection. Events of the engine become calls, and answers become bytes, with one write per turn
of the event loop.

Requests other than gRPC go to `plain`.

Reading stops while the client's TCP window is full. Calls are held back while large answers wait for the client's
HTTP/2 windows. So the memory that a client can occupy is bounded by how fast it reads. Calls on keys also wait for
their connection's fair share of the worker (`clients.shares`).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Container, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, Protocol, cast

from quorate.api.calls import faults
from quorate.api.calls.counters import Tally, Traffic
from quorate.api.calls.dispatch import NO_CONTEXT, CallClass, Context, Responses, Route, StreamRoute
from quorate.api.calls.downloads import Download
from quorate.api.calls.limiter import OVER_LIMIT
from quorate.api.calls.protocols import CallStream, Cancel, Done, InParts, StreamDone, accepting_parts, watchers_of
from quorate.api.clients.connections import SETTLED_CALLS, ClientConnection, Clients, Meter
from quorate.api.clients.shares import STEP_S, Share
from quorate.api.http.asgi import App
from quorate.api.http2.connection import Http2Connection
from quorate.api.http2.events import CALL, CANCELLED, HALF_CLOSED, MESSAGE, OPENED, Event
from quorate.api.http2.heads import RequestHead
from quorate.api.http2.limits import ConnectionLimits
from quorate.api.http2.messages import prefix
from quorate.api.port.long_answers import LongAnswer
from quorate.api.port.plain import PlainRequests
from quorate.node import logs
from quorate.proto.frames import REFUSED_STREAM
from quorate.wire import errors
from quorate.wire.errors import EtcdError

WRITE_BUFFER_BYTES: Final = 1 << 20  # of the transport; the connection is not read while more is buffered
STREAMS_MAX: Final = 100_000  # of one worker: watches, renewals, downloads; some kilobytes each
HOLD_BYTES: Final = 32 << 20  # of answers waiting in the engine; no further call is started above this
CALLS_BYTES_MAX: Final = 64 << 20  # of calls held back; the connection is closed above this
HELD_BYTES_MAX: Final = 1 << 30  # of unfinished requests and waiting answers, of all connections of a worker
EVENT_BYTES: Final = 512

log = logs.named("api")


class Dispatcher(Protocol):
    """The calls behind a port: of a member (`dispatch.NodeCalls`, which describes the methods) or of the proxy."""

    has_joined: bool

    @property
    def routes(self) -> Mapping[str, Route]: ...
    @property
    def streams(self) -> Mapping[str, StreamRoute]: ...
    @property
    def tallies(self) -> Mapping[str, Tally]: ...
    def start(
        self, route: Route, body: bytes, context: Context, done: Done, expires_at: float | None
    ) -> Cancel | None: ...
    def open(
        self, route: StreamRoute, context: Context, responses: Responses, done: StreamDone, expires_at: float | None
    ) -> CallStream: ...
    def unknown(self, method: str) -> EtcdError: ...
    def end_lasting(self) -> None: ...


@dataclass(frozen=True, slots=True)
class Offer:
    """The services of one listening socket over HTTP/2."""

    unary: Container[bytes]  # paths of unary calls
    routes: Mapping[str, Route]  # of the unary calls
    streams: Container[str]
    app: App | None  # for requests other than gRPC
    limits: ConnectionLimits
    needs_join: bool = False  # calls are refused until the member has joined its cluster


class GrpcServer:
    """State shared by all gRPC connections of a worker."""

    def __init__(self, calls: Dispatcher, limits: ConnectionLimits) -> None:
        self.calls = calls
        self.limits = limits
        self.unary = frozenset(method.encode() for method in calls.routes)
        self.connections: set[GrpcConnection] = set()
        self.streams = 0  # streaming calls in progress on all connections
        self.traffic = Traffic()
        self.clients = Clients()
        self.shares = self.clients.shares
        self.is_draining = False
        self._is_stepping = False
        self._due: list[GrpcConnection] = []  # connections with output to write at the end of this turn of the loop

    def flush_soon(self, connection: GrpcConnection) -> None:
        """Write the connection's output at the end of this turn. One callback serves all connections."""
        due = self._due
        if not due:
            asyncio.get_running_loop().call_soon(self._flush)
        due.append(connection)

    def pace(self) -> None:
        """Step the shares for as long as calls wait in them."""
        if not self._is_stepping:
            self._is_stepping = True
            asyncio.get_running_loop().call_later(STEP_S, self._step)

    def _step(self) -> None:
        self._is_stepping = False
        self.shares.step(asyncio.get_running_loop().time())
        if self.shares.waiting_calls:
            self.pace()

    def _flush(self) -> None:
        if self.shares.waiting_calls:  # each answer is followed by a flush
            self.shares.release()
        due, self._due = self._due, []
        for connection in due:
            try:
                connection.flush()
            except Exception as fault:  # any fault here affects this connection only
                faults.report(fault)
                connection.abort()

    def tick(self, now: float) -> None:
        """Advance the timers of every connection. Call it about once a second."""
        for connection in list(self.connections):
            connection.tick(now)
        without_probes = (share for connection in self.connections for share in connection.shares[: CallClass.PROBE])
        self.shares.review(without_probes, now)
        self._limit_memory()

    def _limit_memory(self) -> None:
        """Close the connections that hold the most memory until the total is within HELD_BYTES_MAX."""
        held_bytes = sum(connection.held_bytes for connection in self.connections)
        if held_bytes <= HELD_BYTES_MAX:
            return
        for connection in sorted(self.connections, key=lambda connection: -connection.held_bytes):
            log.warn("closing the connection that holds most memory", held_bytes=connection.held_bytes)
            held_bytes -= connection.held_bytes
            connection.abort()
            if held_bytes <= HELD_BYTES_MAX:
                return

    def drain(self) -> None:
        """Ask every client to reconnect elsewhere. Each connection closes after the answer to its last call. Streams
        that would not end by themselves are ended, including those of the gateway.
        """
        self.is_draining = True
        self.calls.end_lasting()
        for connection in list(self.connections):
            connection.drain()

    def abort(self) -> None:
        """Close the remaining connections."""
        for connection in list(self.connections):
            connection.abort()


class GrpcStream:
    """One stream of a connection: it carries responses to the client and requests to the call in this node."""

    __slots__ = ("_connection", "call", "is_lasting", "stream_id", "tally")

    def __init__(self, connection: GrpcConnection, stream_id: int, tally: Tally, is_lasting: bool) -> None:
        self._connection = connection
        self.is_lasting = is_lasting
        self.stream_id = stream_id
        self.tally = tally
        self.call: CallStream | None = None  # from right after the start until the end

    def send(self, message: bytes) -> None:
        self.tally.sent += 1
        self._connection.respond(self, self._connection.engine.sender.send(self.stream_id, message))

    def send_framed(self, messages: bytes) -> None:
        self.tally.sent += 1
        self._connection.respond(self, self._connection.engine.sender.send_framed(self.stream_id, messages))

    def finish(self, error: EtcdError | None) -> None:
        self._connection.finish(self, error)


class GrpcConnection(asyncio.Protocol):
    """The asyncio end of one engine."""

    _meter: Meter  # from `connection_made` on

    def __init__(self, server: GrpcServer, offer: Offer, common_name: str = "") -> None:
        """`common_name` comes from the client's verified certificate. Calls without a token run under this name."""
        self._server = server
        self._offer = offer
        self._common_name = common_name
        self._calls = server.calls
        self._traffic = server.traffic
        self._fairness = server.shares
        self.shares = tuple(Share() for _ in CallClass)
        self._loop = asyncio.get_running_loop()
        self.engine = Http2Connection(offer.limits, offer.unary, self._loop.time())
        self._transport: asyncio.Transport | None = None
        self._streams: dict[int, GrpcStream] = {}
        self._plain: PlainRequests | None = None  # from the first stream on
        self._cancels: dict[int, Cancel] = {}  # of writes, and of unary calls that can wait long
        self._long_answers: dict[int, LongAnswer] = {}
        self._held: deque[Event] = deque()
        self._calls_bytes = 0  # of the calls held back
        self._is_flush_scheduled = False
        self._is_paused = False  # the transport's write buffer is full

    # --- asyncio -----------------------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        accepted = cast(asyncio.Transport, transport)  # uvloop's transport has the same methods, but not the type
        self._transport = accepted
        self._meter = Meter(self._server.clients, accepted, self._common_name, partial(_watchers, self._streams))
        accepted.set_write_buffer_limits(high=WRITE_BUFFER_BYTES)
        self._server.connections.add(self)
        if self._server.is_draining:
            self.engine.drain()
        self._flush_soon()

    def data_received(self, data: bytes) -> None:
        size = len(data)
        self._traffic.received_bytes += size
        self._meter.received_bytes += size
        now = self._loop.time()
        engine = self.engine
        events = engine.receive(data, now)
        if events:
            if self._held or engine.streams.queued_bytes > HOLD_BYTES:
                self._hold(events)
            else:
                self._on_events(events, now)
        if not self._is_flush_scheduled and (engine.sender.has_output or engine.closed):
            self._is_flush_scheduled = True
            self._server.flush_soon(self)

    def pause_writing(self) -> None:
        self._is_paused = True
        if self._transport is not None:
            self._transport.pause_reading()

    def resume_writing(self) -> None:
        self._is_paused = False
        if self._transport is not None:
            self._transport.resume_reading()
        self._flush_soon()

    def connection_lost(self, exc: Exception | None) -> None:
        self._server.connections.discard(self)
        self._meter.close(self._loop.time())
        self._transport = None
        self._held.clear()
        self._calls_bytes = 0
        for event in self.engine.lost():
            self._on_stream_event(event)
        for answer in list(self._long_answers.values()):  # their cancellation may have been held back
            answer.download.cancel()

    @property
    def queued_bytes(self) -> int:
        """Bytes of answers that wait for the client's windows."""
        return self.engine.streams.queued_bytes

    @property
    def held_bytes(self) -> int:
        """Bytes held for this client: unfinished requests, calls held back, and unread answers."""
        return self.engine.streams.queued_bytes + self.engine.streams.partial_bytes + self._calls_bytes

    # --- the server --------------------------------------------------------------------------------------------------

    def tick(self, now: float) -> None:
        for answer in self._long_answers.values():
            answer.release()
        if self.engine.closed:  # the client does not even read the GOAWAY
            self.abort()
            return
        self._meter.settle(now)
        self.engine.tick(now)
        if self.engine.sender.has_output or self.engine.closed:
            self._flush_soon()

    def drain(self) -> None:
        self.engine.drain()
        for stream in list(self._streams.values()):
            if stream.is_lasting and stream.call is not None:
                stream.call.cancel()
                self.finish(stream, errors.STOPPED)
        self._flush_soon()

    def abort(self) -> None:
        if self._plain is not None:
            self._plain.abort()
        if self._transport is not None:
            self._transport.abort()

    # --- calls -------------------------------------------------------------------------------------------------------

    def _on_events(self, events: list[Event], now: float) -> None:
        calls = self._calls
        if not calls.has_joined and self._offer.needs_join:
            events = self._refuse_calls(events)
        meter = self._meter
        if meter.calls >= SETTLED_CALLS:
            meter.settle(now)
        meter.calls += len(events)
        meter.events = events
        for event in events:
            kind, stream_id, head, message = event
            if kind != CALL:
                meter.calls -= kind != MESSAGE or head.is_plain
                self._on_stream_event(event)
                continue
            known = head.kept.context
            route, context, tally = known if type(known) is tuple else self._recognize(head)
            expires_at = None if head.timeout_s is None else now + head.timeout_s
            tally.started += 1
            share, units = None, 0
            if route.work_of is not None:
                share = self.shares[route.work_of(message)]
                if not (units := self._fairness.admit(share, len(message))):
                    begin = partial(self._begin, stream_id, route, message, context, tally, expires_at, share)
                    self._fairness.hold(share, len(message), now, begin)
                    self._server.pace()
                    continue
            done = partial(self._answer, stream_id, tally, share, units)
            cancel = calls.start(route, message, context, done, expires_at)
            if cancel is not None:
                self._cancels[stream_id] = cancel

    def _begin(
        self,
        stream_id: int,
        route: Route,
        message: bytes,
        context: Context,
        tally: Tally,
        expires_at: float | None,
        share: Share,
        units: int,
    ) -> None:
        """Start a call that has waited for its share, unless its client has given up and may have written since."""
        done = partial(self._answer, stream_id, tally, share, units)
        if stream_id not in self.engine.streams.open:
            done(errors.CONTEXT_CANCELED, b"")
        elif expires_at is not None and expires_at <= self._loop.time():
            done(errors.CONTEXT_DEADLINE_EXCEEDED, b"")
        elif not units:
            done(errors.TOO_MANY_REQUESTS, b"")
        elif (cancel := self._calls.start(route, message, context, done, expires_at)) is not None:
            self._cancels[stream_id] = cancel

    def _refuse_calls(self, events: list[Event]) -> list[Event]:
        """Refuse the gRPC calls as unprocessed, and send their client to another member. Returns the other events."""
        for kind, stream_id, head, _message in events:
            if not head.is_plain and kind in (CALL, OPENED):
                self.engine.sender.reset(stream_id, REFUSED_STREAM)
                self.drain()
        return [event for event in events if event[2].is_plain]

    def _on_stream_event(self, event: Event) -> None:
        """Handle an event of a streaming call, or the end of a unary call."""
        kind, stream_id, head, message = event
        if head.is_plain:
            self._on_plain_event(event)
        elif kind == MESSAGE:
            stream = self._streams.get(stream_id)
            if stream is not None and stream.call is not None:
                self._send_request(stream, stream.call, message)
        elif kind == OPENED:
            self._open(stream_id, head)
        elif kind == CANCELLED:
            stream = self._streams.pop(stream_id, None)
            if stream is not None:
                self._server.streams -= 1
                call, stream.call = stream.call, None
                if call is not None:
                    stream.tally.finished(errors.CONTEXT_CANCELED)
                    call.cancel()
            cancel = self._cancels.pop(stream_id, None)
            if cancel is not None:
                cancel()
        else:
            assert kind == HALF_CLOSED, "calls are taken elsewhere"
            stream = self._streams.get(stream_id)
            if stream is not None and stream.call is not None:
                stream.call.half_close()

    def _recognize(self, head: RequestHead) -> tuple[Route, Context, Tally]:
        """Look up the route and the metadata of calls with these headers. The result is cached in the head for the next
        call.
        """
        method = head.path.decode()
        known = (self._offer.routes[method], _context_of(head, self._common_name), self._calls.tallies[method])
        head.kept.context = known
        return known

    def _open(self, stream_id: int, head: RequestHead) -> None:
        method = head.path.decode("utf-8", "replace")
        route = self._calls.streams.get(method) if method in self._offer.streams else None
        if route is None:
            self._fail(stream_id, self._calls.unknown(method))
            return
        is_going = self._server.is_draining and route.is_lasting
        if is_going or self._server.streams >= STREAMS_MAX:
            self._fail(stream_id, errors.STOPPED if is_going else errors.TOO_MANY_REQUESTS)
            return
        self._server.streams += 1
        expires_at = None if head.timeout_s is None else self._loop.time() + head.timeout_s
        stream = self._streams[stream_id] = GrpcStream(self, stream_id, self._calls.tallies[method], route.is_lasting)
        stream.tally.started += 1
        context = self._meter.context = _context_of(head, self._common_name)
        stream.call = self._calls.open(route, context, stream, stream.finish, expires_at)

    def _on_plain_event(self, event: Event) -> None:
        """Handle an event of a request other than gRPC."""
        if event[0] == OPENED:
            if self._server.streams >= STREAMS_MAX:
                self.engine.sender.reset(event[1], REFUSED_STREAM)
                self._flush_soon()
                return
            self._server.streams += 1
            self._plain_requests().on_event(event)
        elif self._plain is not None:
            self._plain.on_event(event)

    def _end_plain(self) -> None:
        self._server.streams -= 1

    def _plain_requests(self) -> PlainRequests:
        if self._plain is None:
            transport = self._transport
            assert transport is not None, "a request came before the connection"
            is_encrypted = transport.get_extra_info("ssl_object") is not None
            scope = {
                "asgi": {"version": "3.0", "spec_version": "2.3"},
                "http_version": "2",
                "scheme": "https" if is_encrypted else "http",
                "root_path": "",
                "client": _address(transport.get_extra_info("peername")),
                "server": _address(transport.get_extra_info("sockname")),
                "state": {"common_name": self._common_name, "connection": ClientConnection(transport)},
            }
            self._plain = PlainRequests(self.engine, self._offer.app, scope, self._flush_soon, self._end_plain)
        return self._plain

    def _send_request(self, stream: GrpcStream, call: CallStream, message: bytes) -> None:
        stream.tally.received += 1
        try:
            call.send(message)
            return
        except Exception as reason:  # any fault here affects this stream only
            error = faults.outcome(reason)
        call.cancel()
        self.finish(stream, error)

    @accepting_parts
    def _answer(
        self,
        stream_id: int,
        tally: Tally,
        share: Share | None,
        units: int,
        error: EtcdError | None,
        body: InParts,
    ) -> None:
        """End a unary call with its answer."""
        if error:
            tally.finished(error)
            self._fail(stream_id, error)
            size = 0
        elif isinstance(body, bytes):
            tally.ok += 1
            size = len(body)
            self.engine.sender.respond(stream_id, body)
        elif isinstance(body, list):
            tally.ok += 1
            size = sum(map(len, body))
            self._respond_in_parts(stream_id, body, size)
        else:
            self._begin_long_answer(stream_id, tally, share, units, body)
            return
        if share is not None:
            self._fairness.finish(share, units, size)
        if self._cancels:
            self._cancels.pop(stream_id, None)
        if not self._is_flush_scheduled:
            self._is_flush_scheduled = True
            self._server.flush_soon(self)

    def _respond_in_parts(self, stream_id: int, parts: list[memoryview], size: int) -> None:
        """Answer with one large message. Each part is freed as soon as it is written."""
        sender = self.engine.sender
        sender.send_framed(stream_id, prefix.pack(0, size))
        for part in parts:
            sender.send_framed(stream_id, part)
        sender.finish(stream_id)

    def _begin_long_answer(
        self, stream_id: int, tally: Tally, share: Share | None, units: int, download: Download
    ) -> None:
        """Answer with one message that still arrives. It keeps its share until its end or the next tick."""

        def ended(error: EtcdError | None) -> None:
            del self._long_answers[stream_id]
            self._cancels.pop(stream_id, None)
            tally.finished(error)

        def clogged() -> asyncio.Transport | None:
            return self._transport if self._is_paused else None

        release = None if share is None else partial(self._fairness.finish, share, units, download.size_bytes)
        self._long_answers[stream_id] = LongAnswer(
            download, self.engine, stream_id, self._flush_soon, clogged, release, ended
        )
        self._cancels[stream_id] = download.cancel
        if stream_id not in self.engine.streams.open:
            download.cancel()

    def respond(self, stream: GrpcStream, has_room: bool) -> None:
        """Schedule a write, as a response was queued for a stream."""
        if not has_room and stream.call is not None:
            stream.call.pause()
        self._flush_soon()

    def finish(self, stream: GrpcStream, error: EtcdError | None) -> None:
        """End a stream. Does nothing if the stream has ended."""
        if self._streams.pop(stream.stream_id, None) is not None:
            self._server.streams -= 1
            stream.call = None
            stream.tally.finished(error)
            if error:
                self._fail(stream.stream_id, error)
            else:
                self.engine.sender.finish(stream.stream_id)
            self._flush_soon()

    def _fail(self, stream_id: int, error: EtcdError) -> None:
        self._meter.refused += error is OVER_LIMIT
        self.engine.sender.finish(stream_id, error.code, error.text)

    def _hold(self, events: list[Event]) -> None:
        """Hold calls back until the client reads its answers. Close the connection of a client that keeps sending
        calls.
        """
        self._held.extend(events)
        self._calls_bytes += sum(map(_cost, events))
        self._start_held()
        if self._calls_bytes > CALLS_BYTES_MAX:
            self.abort()

    def _start_held(self) -> None:
        """Start the calls that were held back, as long as the client reads its answers."""
        while self._held and self.engine.streams.queued_bytes <= HOLD_BYTES:
            event = self._held.popleft()
            self._calls_bytes -= _cost(event)
            self._on_events([event], self._loop.time())

    # --- output ------------------------------------------------------------------------------------------------------

    def _flush_soon(self) -> None:
        if not self._is_flush_scheduled:
            self._is_flush_scheduled = True
            self._server.flush_soon(self)

    def flush(self) -> None:
        """Write the pending output."""
        self._is_flush_scheduled = False
        transport, engine = self._transport, self.engine
        if transport is None or (self._is_paused and not engine.closed):
            return
        data = engine.sender.output()
        if data:
            size = len(data)
            self._traffic.sent_bytes += size
            self._meter.sent_bytes += size
            transport.write(data)
        if engine.is_settled and not self._held:
            return
        if engine.closed:
            transport.close()
            return
        for stream_id in engine.sender.pop_unblocked():
            stream = self._streams.get(stream_id)
            if stream is not None and stream.call is not None:
                stream.call.resume()
            elif stream_id in self._long_answers:
                self._long_answers[stream_id].download.resume()
            elif self._plain is not None:
                self._plain.resume(stream_id)
        if self._held:
            self._start_held()
        if engine.sender.has_output:
            if not self._is_paused:
                self._flush_soon()
        elif engine.is_drained:
            transport.close()


def _address(found: object) -> tuple[str, int] | None:
    """Host and port of one end of a TCP socket."""
    return (str(found[0]), int(found[1])) if isinstance(found, tuple) else None


def _watchers(streams: Mapping[int, GrpcStream]) -> int:
    return sum(watchers_of(stream.call) for stream in streams.values())


def _cost(event: Event) -> int:
    """Approximate memory of a waiting event, in bytes."""
    return len(event[3]) + EVENT_BYTES


def _context_of(head: RequestHead, common_name: str) -> Context:
    if not head.metadata and not common_name:
        return NO_CONTEXT
    metadata = {  # the first of several values of one name counts
        name.decode(): value.decode("utf-8", "surrogateescape") for name, value in reversed(head.metadata)
    }
    return Context(metadata, common_name, is_limited=True)
