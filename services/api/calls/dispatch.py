"""Dispatches every call of etcd's API: check the limits, identify the caller, choose the lane of the ring.

Both gRPC and the JSON gateway use this module. A method is a `Route` (unary) or a `StreamRoute`, defined by the modules
of `v3rpc`. A method without a route is answered with UNIMPLEMENTED, as by gRPC.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple, Protocol

from quorate.api.calls import faults
from quorate.api.calls.counters import REQUESTS, RequestCounts, Tally
from quorate.api.calls.identities import Callers, is_text, user_of
from quorate.api.calls.limiter import OVER_LIMIT, PROBES, Allowance, Limiter
from quorate.api.calls.protocols import CallStream, Cancel, Certified, Done, Metadata, StreamDone, watchers_of
from quorate.api.calls.ring import Ring
from quorate.api.http2.messages import PREFIX_BYTES, prefix
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.identity import NODE
from quorate.wire.limits import Limits
from quorate.wire.messages import RoleReport

REQUEST_OVERHEAD_BYTES: Final = 18  # overhead of etcd's log entry for a request of the largest size
LEADER_CHECKS: Final = 3  # election timeouts without a leader until a stream that requires one ends


class Context:
    """The metadata of a call. All calls with the same headers share one object."""

    __slots__ = (
        "certified",
        "common_name",
        "epoch",
        "free_epoch",
        "identity",
        "is_limited",
        "is_plain",
        "metadata",
        "names_caller",
        "requests",
        "token",
        "wants_leader",
    )

    def __init__(self, metadata: Metadata, common_name: str = "", is_limited: bool = False) -> None:
        """`is_limited`: the limit of the user applies to each call. An HTTP request is admitted as a whole instead."""
        self.metadata = metadata
        self.is_limited = is_limited
        self.certified = common_name  # the user for limits, unless a token names one
        if isinstance(metadata, Certified):
            common_name = metadata.common_name
        if "grpcgateway-accept" in metadata:  # the certificate is that of a JSON gateway, not of its client, as in etcd
            common_name = ""
        self.common_name = common_name  # of the verified client certificate, where --client-cert-auth is on
        self.wants_leader = metadata.get("hasleader") == "true"
        version = metadata.get("client-api-version", "")
        self.is_plain = not self.wants_leader and is_text(version)
        self.requests = REQUESTS.of(version if is_text(version) else "")
        token = metadata.get("token")
        self.token = token if token is not None else metadata.get("authorization")
        self.names_caller = self.token is not None or bool(common_name or self.certified)
        self.identity = b""  # see `callers`: valid while `epoch` is
        self.epoch = -1
        self.free_epoch = -1  # the epoch in which the caller is identified and has no limit


NO_CONTEXT: Final = Context({})
NODE_CONTEXT: Final = Context({})  # for calls of the node itself
NODE_CONTEXT.identity = NODE
NODE_CONTEXT.requests = RequestCounts()  # not counted in the metrics

Unary = Callable[[bytes, Context, Done, float | None], Cancel | None]
Respond = Callable[[bytes], None]


class Responses(Protocol):
    """Receives the responses of a stream. When the caller cannot accept more, it calls `pause` on the stream."""

    def send(self, message: bytes) -> None:
        """Send one response."""

    def send_framed(self, messages: bytes) -> None:
        """Send several responses in gRPC framing, each with its prefix of five bytes."""


OpenStream = Callable[[Context, Responses, StreamDone], CallStream]


class CallClass(IntEnum):
    """The kinds of calls on keys. The calls of one connection wait only behind those of their own kind."""

    WRITE = 0
    READ = 1
    LIST = 2
    PROBE = 3  # the read of a health check, which makes no quiet client; the last kind


class Route(NamedTuple):
    """A unary method. `start(request, context, done, expires_at)` may raise CallFailed and DecodeError instead of
    calling `done`; it returns how to cancel a call that can wait long."""

    start: Unary
    serves_learner: bool = False  # a learner answers it, or `start` decides
    is_open: bool = False  # the caller is not identified: a bad token is ignored
    is_probe: Callable[[bytes], bool] | None = None  # whether a request is a health check, which no limit refuses
    work_of: Callable[[bytes], int] | None = None  # its `CallClass`; `done` then follows a cancellation too


class StreamRoute(NamedTuple):
    """A method with a stream on either side.

    `open(context, responses, done)` may raise CallFailed. It must not use `responses` or `done` before it has returned.
    `NodeCalls` enforces deadlines and the require-leader option by cancelling the stream.
    """

    open: OpenStream
    serves_learner: bool = False
    is_lasting: bool = False  # ends only at its client's request; cancelled when this worker stops
    follows_events: bool = False  # its responses come from the watch process


@dataclass(frozen=True, slots=True)
class CallLimits:
    """Limits of one request. The defaults are etcd's."""

    request_bytes_max: int = 1_572_864  # --max-request-bytes
    txn_ops_max: int = 128  # --max-txn-ops

    def check_size(self, body: bytes) -> None:
        """Raises CallFailed for a request that is too large for the log."""
        if len(body) + REQUEST_OVERHEAD_BYTES > self.request_bytes_max:
            raise CallFailed(errors.REQUEST_TOO_LARGE)


class NodeCalls:
    """The single entry point for calls into the node. Implements `protocols.Calls`."""

    def __init__(
        self,
        ring: Ring,
        routes: Mapping[str, Route],
        streams: Mapping[str, StreamRoute],
        callers: Callers,
        limiter: Limiter | None = None,
    ) -> None:
        self.callers = callers
        self.limiter = limiter or Limiter(ring.now)
        self.routes = {method: route._replace(is_probe=PROBES.get(method)) for method, route in routes.items()}
        self.streams = dict(streams)
        self.tallies = {method: Tally() for method in (*self.routes, *self.streams)}
        self._ring = ring
        self.has_joined = True  # false while a starting member takes no gRPC calls
        self._want_leader: dict[_Bound, StreamRoute] = {}
        self._lasting: set[_Bound] = set()
        self.when_stopping: list[Callable[[], None]] = []  # called once this worker stops
        self._stop_counting: Callable[[], None] | None = None
        ring.on_role(self._on_role)
        self._services = {_service_of(method) for method in (*self.routes, *self.streams)}

    def unary(
        self, method: str, body: bytes, metadata: Metadata, done: Done, deadline_s: float | None = None
    ) -> Cancel | None:
        """See `protocols.UnaryCalls`. `done` may be called before this returns."""
        route = self.routes.get(method)
        if route is None:
            done(self.unknown(method), b"")
            return None
        expires_at = None if deadline_s is None else self._ring.now() + deadline_s
        tally = self.tallies[method]
        tally.started += 1

        def counted(error: EtcdError | None, response: bytes) -> None:
            tally.finished(error)
            done(error, response)

        return self.start(route, body, Context(metadata) if metadata else NO_CONTEXT, counted, expires_at)

    def start(self, route: Route, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        """Start a unary call whose route is known."""
        context.requests.unary += 1
        try:
            if not context.is_plain or self._ring.is_learner:
                self._admit(context, route.serves_learner)
            if context.names_caller and context.free_epoch != self.callers.epoch and not route.is_open:
                return self._identify(route, body, context, done, expires_at)
            return route.start(body, context, done, expires_at)
        except Exception as reason:  # any fault here affects this call only
            done(faults.outcome(reason), b"")
        return None

    def _identify(
        self, route: Route, body: bytes, context: Context, done: Done, expires_at: float | None
    ) -> Cancel | None:
        """Start a unary call once its caller is identified. Raises CallFailed and DecodeError as routes do."""
        if context.epoch == self.callers.epoch or self.callers.recognize(context):
            return self._start_within_limit(route, body, context, done, expires_at)
        waiting = DeferredCall()

        def proceed(error: EtcdError | None) -> None:
            if error or waiting.is_cancelled:
                done(error or errors.CONTEXT_CANCELED, b"")
                return
            try:
                waiting.start(lambda: self._start_within_limit(route, body, context, done, expires_at))
            except Exception as reason:  # as in `start`
                done(faults.outcome(reason), b"")

        self.callers.look_up(context, proceed)
        return waiting.cancel

    def _start_within_limit(
        self, route: Route, body: bytes, context: Context, done: Done, expires_at: float | None
    ) -> Cancel | None:
        allowance = self._allowance_of(context)
        if allowance is None:
            context.free_epoch = context.epoch
            return route.start(body, context, done, expires_at)
        if (exceeded := allowance.admit(len(body))) and not (route.is_probe and route.is_probe(body)):
            self.limiter.refused[exceeded] += 1
            done(OVER_LIMIT, b"")
            return None
        return route.start(body, context, allowance.charging(done), expires_at)

    def _allowance_of(self, context: Context) -> Allowance | None:
        allowances = self.limiter.allowances
        return allowances.get(user_of(context) or context.certified) if allowances and context.is_limited else None

    def set_limits(self, limits: Limits) -> None:
        """Enforce these limits from now on, also on open connections."""
        self.limiter.replace(limits)
        self.callers.epoch += 1

    def stream(
        self,
        method: str,
        metadata: Metadata,
        respond: Respond,
        done: StreamDone,
        deadline_s: float | None = None,
    ) -> CallStream:
        """See `protocols.StreamCalls`."""
        expires_at = None if deadline_s is None else self._ring.now() + deadline_s
        route = self.streams.get(method)
        if route is None:
            return _Refused(self._ring, self.unknown(method), done)
        if not route.is_lasting:
            return self.open(route, Context(metadata), _Single(respond), done, expires_at)
        bound = _Bound(done)
        bound.stream = self.open(route, Context(metadata), _Single(respond), bound.finish, expires_at)
        self._lasting.add(bound)
        bound.undo.append(lambda: self._lasting.discard(bound))
        return bound

    def end_lasting(self) -> None:
        """End the streams that would not end by themselves, as this worker stops."""
        for bound in list(self._lasting):
            bound.end(errors.STOPPED)
        for end in self.when_stopping:
            end()

    def open(
        self,
        route: StreamRoute,
        context: Context,
        responses: Responses,
        done: StreamDone,
        expires_at: float | None,
    ) -> CallStream:
        """Open a stream whose route is known."""
        context.requests.streams += 1
        try:
            self._admit(context, route.serves_learner)
            if context.wants_leader and self._is_cut_off(route):
                raise CallFailed(errors.NO_LEADER)
            if self.limiter.allowances and context.is_limited and not route.is_lasting:
                responses = self._download_within_limit(context, responses)
            if expires_at is None and not context.wants_leader:
                return route.open(context, responses, done)
            return self._bound(route, context, responses, done, expires_at)
        except Exception as reason:  # as in `start`
            return _Refused(self._ring, faults.outcome(reason), done)

    def _download_within_limit(self, context: Context, responses: Responses) -> Responses:
        """Count a stream that ends by itself as one call. The first use of a token on this worker is not counted."""
        with suppress(CallFailed):  # the route reports an invalid token
            self.callers.recognize(context)
        allowance = self._allowance_of(context)
        if allowance is None:
            return responses
        if exceeded := allowance.admit(0):
            self.limiter.refused[exceeded] += 1
            raise CallFailed(OVER_LIMIT)
        return _Charged(responses, allowance)

    def _bound(
        self, route: StreamRoute, context: Context, responses: Responses, done: StreamDone, expires_at: float | None
    ) -> CallStream:
        bound = _Bound(done)
        bound.stream = route.open(context, responses, bound.finish)
        if expires_at is not None:
            bound.undo.append(self._ring.at(expires_at, bound.end, errors.CONTEXT_DEADLINE_EXCEEDED))
        if context.wants_leader:
            self._want_leader[bound] = route
            bound.undo.append(lambda: self._want_leader.pop(bound))
        return bound

    def note_hung(self, programs: tuple[str, ...]) -> None:
        """Record which other processes of the node hang. Streams that require a leader and depend on one of them end,
        so that their clients continue at another member.
        """
        self._ring.hung = programs
        if programs:
            for bound in [bound for bound, route in self._want_leader.items() if self._is_cut_off(route)]:
                bound.end(errors.NO_LEADER)

    def _is_cut_off(self, route: StreamRoute) -> bool:
        """Whether a hanging process stands between this stream and the leader."""
        hung = self._ring.hung
        return "consensus" in hung or "storage" in hung or (route.follows_events and "watch" in hung)

    def _on_role(self, role: RoleReport) -> None:
        """Start the countdown when the leader is lost, and stop it when there is a new one."""
        if role.leader_id:
            if self._stop_counting is not None:
                self._stop_counting()
                self._stop_counting = None
        elif self._stop_counting is None:
            ends_at = self._ring.now() + LEADER_CHECKS * self._ring.election_timeout_s
            self._stop_counting = self._ring.at(ends_at, self._end_leaderless)

    def _end_leaderless(self) -> None:
        self._stop_counting = None
        for bound in list(self._want_leader):
            bound.end(errors.NO_LEADER)

    def unknown(self, method: str) -> EtcdError:
        """gRPC's error for an unknown method."""
        service, _, name = method.removeprefix("/").rpartition("/")
        if service in self._services:
            return EtcdError.of(errors.Code.UNIMPLEMENTED, errors.unknown_method_text(service, name))
        return EtcdError.of(errors.Code.UNIMPLEMENTED, errors.unknown_service_text(service))

    def _admit(self, context: Context, serves_learner: bool) -> None:
        """Make etcd's checks before the request is parsed, in etcd's order."""
        if self._ring.is_learner and not serves_learner:
            raise CallFailed(errors.NOT_SUPPORTED_FOR_LEARNER)
        if not is_text(context.metadata.get("client-api-version", "")):
            raise CallFailed(errors.INVALID_CLIENT_API_VERSION)
        if context.wants_leader and not self._ring.has_leader:
            raise CallFailed(errors.NO_LEADER)


class DeferredCall:
    """A call that starts after a check, such as that of its caller. It can be cancelled before and after its start."""

    def __init__(self) -> None:
        self.is_cancelled = False
        self._cancel_call: Cancel | None = None  # set once the call has started

    def start(self, call: Callable[[], Cancel | None]) -> None:
        if not self.is_cancelled:
            self._cancel_call = call()

    def cancel(self) -> None:
        self.is_cancelled = True
        if self._cancel_call is not None:
            self._cancel_call()


class _Single:
    """Passes responses on one by one."""

    def __init__(self, respond: Respond) -> None:
        self.send = respond

    def send_framed(self, messages: bytes) -> None:
        position = 0
        while position < len(messages):
            start = position + PREFIX_BYTES
            position = start + prefix.unpack_from(messages, position)[1]
            self.send(messages[start:position])


class _Charged:
    """Counts responses against a limit."""

    def __init__(self, responses: Responses, allowance: Allowance) -> None:
        self._responses = responses
        self._allowance = allowance

    def send(self, message: bytes) -> None:
        self._allowance.charge(len(message))
        self._responses.send(message)

    def send_framed(self, messages: bytes) -> None:
        self._allowance.charge(len(messages))
        self._responses.send_framed(messages)


class _Bound:
    """A stream that a deadline or the loss of the leader may end."""

    def __init__(self, done: StreamDone) -> None:
        self.stream: CallStream | None = None  # set right after the start
        self.undo: list[Callable[[], object]] = []
        self._done = done
        self._is_over = False

    def finish(self, error: EtcdError | None) -> None:
        if not self._is_over:
            self._release()
            self._done(error)

    def end(self, error: EtcdError) -> None:
        if not self._is_over:
            self._opened.cancel()
            self.finish(error)

    def send(self, body: bytes) -> None:
        if not self._is_over:
            self._opened.send(body)

    def half_close(self) -> None:
        if not self._is_over:
            self._opened.half_close()

    def cancel(self) -> None:
        if not self._is_over:
            self._release()
            self._opened.cancel()

    def pause(self) -> None:
        self._opened.pause()

    def resume(self) -> None:
        self._opened.resume()

    @property
    def watchers(self) -> int:
        return watchers_of(self.stream)

    @property
    def _opened(self) -> CallStream:
        assert self.stream is not None, "a stream is opened before it is handed out"
        return self.stream

    def _release(self) -> None:
        self._is_over = True
        undo, self.undo = self.undo, []
        for each in undo:
            each()


class _Refused:
    """A refused stream. It ends at the next turn of the loop and ignores all input."""

    def __init__(self, ring: Ring, error: EtcdError, done: StreamDone) -> None:
        self._is_over = False
        ring.soon(self._end, error, done)

    def send(self, body: bytes) -> None:
        pass

    def half_close(self) -> None:
        pass

    def cancel(self) -> None:
        self._is_over = True

    def pause(self) -> None:
        pass

    def resume(self) -> None:
        pass

    def _end(self, error: EtcdError | None, done: StreamDone) -> None:
        if not self._is_over:
            self._is_over = True
            done(error)


def _service_of(method: str) -> str:
    return method.removeprefix("/").rpartition("/")[0]
