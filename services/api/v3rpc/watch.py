"""etcdserverpb.Watch: opens streams, sends their questions to storage, and runs the timer of progress notifications."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Final

from quorate.api.calls.dispatch import CallLimits, Context, Responses, StreamRoute
from quorate.api.calls.identities import Callers
from quorate.api.calls.protocols import CallStream, StreamDone
from quorate.api.calls.ring import Ring
from quorate.api.calls.watches import Watches
from quorate.api.v3rpc.watch_stream import Answered, WatchCall
from quorate.proto.rpc_pb2 import RangeRequest
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code, EtcdError
from quorate.wire.messages import Op

CHECKS_MAX: Final = 4_096  # unanswered questions of all streams; a fifth of the ring's limit
PROGRESS_SPREAD: Final = 0.1  # of the interval, so that streams opened together do not all wake at once
RETRY_S: Final = 0.1  # after a failed question to storage


class WatchService:
    """The service. `progress_interval_s` is --watch-progress-notify-interval."""

    def __init__(
        self,
        ring: Ring,
        watches: Watches,
        limits: CallLimits,
        progress_interval_s: float,
        random: Random,
        callers: Callers,
    ) -> None:
        self._ring = ring
        self._callers = callers
        self._watches = watches
        self._limits = limits
        self._progress_interval_s = progress_interval_s
        self._random = random
        self._checks_running = 0  # unanswered questions
        self._unasked: deque[Callable[[], None]] = deque()  # bounded by PLACES_MAX

    def streams(self) -> dict[str, StreamRoute]:
        return {"/etcdserverpb.Watch/Watch": StreamRoute(self.open, is_lasting=True, follows_events=True)}

    def open(self, context: Context, responses: Responses, done: StreamDone) -> CallStream:
        return _Call(self, self._ring, context, responses)

    def stream(self, context: Context, call: _Call) -> WatchCall:
        return WatchCall(self._watches, partial(self._queue_check, context), call, self._limits.request_bytes_max)

    def progress_in(self) -> float:
        """Seconds until the next progress notification of a stream."""
        return self._progress_interval_s * (1 + PROGRESS_SPREAD * self._random.random())

    def _queue_check(self, context: Context, key: bytes, range_end: bytes, answered: Answered) -> None:
        """Queue a check by storage. At most CHECKS_MAX are in progress, so that other calls still fit on the ring."""

        def checked(refusal: str, header: bytes) -> None:
            if self._unasked:
                self._unasked.popleft()()
            else:
                self._checks_running -= 1
            answered(refusal, header)

        check = partial(self._check, context, key, range_end, checked)
        if self._checks_running < CHECKS_MAX:
            self._checks_running += 1
            check()
        else:
            self._unasked.append(check)

    def _check(self, context: Context, key: bytes, range_end: bytes, answered: Answered) -> None:
        """Request a count of the range. Storage checks permissions as for a read, and only the header of the answer is
        used.
        """
        request = RangeRequest(key=key, range_end=range_end, serializable=True, count_only=True)

        def done(error: EtcdError | None, body: bytes) -> None:
            if error is None:
                answered("", body[: 2 + body[1]])
            elif error.code in (Code.UNAVAILABLE, Code.RESOURCE_EXHAUSTED) or (
                error == errors.AUTH_OLD_REVISION and context.epoch != self._callers.epoch
            ):
                again()
            else:
                answered(error.go_text, b"")

        def again() -> None:
            self._ring.at(self._ring.now() + RETRY_S, self._check, context, key, range_end, answered)

        def identified(error: EtcdError | None) -> None:
            if error:
                self._ring.soon(done, error, b"")
                return
            body = request.SerializeToString()
            try:
                self._ring.add(self._ring.local, Op.RANGE, body, done, identity=context.identity)
            except CallFailed:
                again()

        self._callers.identify(context, identified)


class _Call:
    """Connects one Watch call with its stream."""

    def __init__(self, service: WatchService, ring: Ring, context: Context, responses: Responses) -> None:
        self._service = service
        self._ring = ring
        self._responses = responses
        self._is_paused = False
        self._is_over = False
        self._stream = service.stream(context, self)
        self._next_tick = self._ring.at(self._ring.now() + service.progress_in(), self._tick)

    @property
    def watchers(self) -> int:
        return 0 if self._is_over else self._stream.census().watchers

    # --- the caller ------------------------------------------------------------------------------------------

    def send(self, body: bytes) -> None:
        if not self._is_over:
            self._stream.receive(body)

    def half_close(self) -> None:
        """Ignored: the watchers stay open."""

    def cancel(self) -> None:
        if not self._is_over:
            self._is_over = True
            self._next_tick()
            self._stream.close()
            del self._stream  # breaks a reference cycle

    def pause(self) -> None:
        self._is_paused = True

    def resume(self) -> None:
        self._is_paused = False
        self._ring.soon(self._proceed)

    # --- the stream ------------------------------------------------------------------------------------------

    def write(self, messages: bytes) -> bool:
        self._responses.send_framed(messages)
        return not self._is_paused

    def after(self, delay_s: float, step: Callable[[], None]) -> None:
        self._ring.at(self._ring.now() + delay_s, step)

    def _proceed(self) -> None:
        if not self._is_over and not self._is_paused:
            self._stream.writable()

    def _tick(self) -> None:
        self._stream.tick()
        self._next_tick = self._ring.at(self._ring.now() + self._service.progress_in(), self._tick)
