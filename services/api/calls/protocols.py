"""The protocols by which the HTTP side makes calls: unary calls and streams, in protobuf bytes.

The gateway, the REST API and the health checks use only these protocols, so they do not depend on the path of a call
through the node.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import Final, Protocol, TypeGuard, TypeVar

from quorate.api.calls.downloads import Download
from quorate.wire.errors import CallFailed, EtcdError

Metadata = Mapping[str, str]  # gRPC metadata, names in lower case
NO_METADATA: Final[Metadata] = {}
Done = Callable[[EtcdError | None, bytes], None]  # the response is empty if there is an error
StreamDone = Callable[[EtcdError | None], None]
InParts = bytes | list[memoryview] | Download  # a response: whole, in parts, or still arriving
DoneInParts = Callable[[EtcdError | None, InParts], None]
Method = TypeVar("Method", bound=Callable[..., None])
Cancel = Callable[[], None]  # ends a call whose caller has given up; harmless after the call is done


SMALL_PARTS: Final = "quorate-small-parts"  # in the metadata of a RangeStream: favour other calls over throughput


class Certified(dict[str, str]):
    """The metadata of an HTTP request whose verified certificate names a user. No header can produce it."""

    def __init__(self, metadata: Metadata, common_name: str) -> None:
        super().__init__(metadata)
        self.common_name = common_name

    def __bool__(self) -> bool:
        return True


_ACCEPTS_PARTS: Final = "accepts_parts"  # attribute of a function


def accepting_parts(method: Method) -> Method:
    """Decorator for a method that `accepts_parts` shall recognize in a `partial`."""
    vars(method)[_ACCEPTS_PARTS] = True
    return method


def accepts_parts(done: Done) -> TypeGuard[DoneInParts]:
    """Whether `done` also accepts a large response in parts, or as a download. Joining costs time and memory."""
    return getattr(getattr(done, "func", None), _ACCEPTS_PARTS, False)


class UnaryCalls(Protocol):
    """Calls with one request and one response."""

    def unary(
        self, method: str, body: bytes, metadata: Metadata, done: Done, deadline_s: float | None = None
    ) -> Cancel | None:
        """Start a call of `method` ("/etcdserverpb.KV/Put"). `done` is called once, from the event loop.

        `deadline_s` counts from now; after it the answer is DEADLINE_EXCEEDED. Writes, and calls that can wait long,
        return a function that cancels them.
        """


class CallStream(Protocol):
    """The sending half of a stream in progress."""

    def send(self, body: bytes) -> None:
        """Send one more request."""

    def half_close(self) -> None:
        """Signal the end of the requests."""

    def cancel(self) -> None:
        """Cancel the call, as the caller disconnected. Nothing more is delivered, and `done` is not called."""

    def pause(self) -> None:
        """Stop delivering responses until `resume`."""

    def resume(self) -> None:
        """Continue to deliver responses."""


class StreamCalls(Protocol):
    """Calls with many requests or responses."""

    def stream(
        self,
        method: str,
        metadata: Metadata,
        respond: Callable[[bytes], None],
        done: Callable[[EtcdError | None], None],
        deadline_s: float | None = None,
    ) -> CallStream:
        """Open a stream. `respond` gets each response; `done` gets the final code and message, once.

        Both are called from the event loop, never from inside this function or a method of the result.
        """


class Calls(UnaryCalls, StreamCalls, Protocol):
    """All calls that the front door can make."""


def watchers_of(stream: CallStream | None) -> int:
    """The number of watchers of a Watch call; 0 for other streams."""
    return getattr(stream, "watchers", 0)


def awaited() -> tuple[asyncio.Future[bytes], Done]:
    """Create a response future and the `done` that completes it. The future raises CallFailed and may be cancelled."""
    answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def done(error: EtcdError | None, response: bytes) -> None:
        if answer.done():
            return
        if error:
            answer.set_exception(CallFailed(error))
        else:
            answer.set_result(response)

    return answer, done


async def call(
    calls: UnaryCalls, method: str, body: bytes, metadata: Metadata, deadline_s: float | None = None
) -> bytes:
    """Return the response of a unary call. Raises CallFailed. Cancelling the caller cancels the call."""
    return await response_of(lambda done: calls.unary(method, body, metadata, done, deadline_s))


async def response_of(start: Callable[[Done], Cancel | None]) -> bytes:
    """Start a call and return its response. Raises CallFailed, and what `start` raises. Cancelling the caller cancels
    the call.
    """
    answer, done = awaited()
    cancel = start(done)
    try:
        return await answer
    except asyncio.CancelledError:
        if cancel is not None:
            cancel()
        raise
