"""Requests and answers of the pages of the v2 API that read a whole body and send a whole answer."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final, NamedTuple, Protocol

from quorate.api.http.asgi import TEXT, Header
from quorate.wire import go_json, v2

JSON: Final[Header] = (b"content-type", b"application/json")
PLAIN: Final[Header] = (b"content-type", b"text/plain; charset=utf-8")


class V2HttpRequest(NamedTuple):
    """A request whose path is clean and decoded. Undecodable bytes in it are surrogates."""

    method: str
    path: str
    body: bytes = b""
    content_type: str = ""
    authorization: str = ""
    common_name: str = ""  # of the client's verified certificate, where --client-cert-auth is on


class Answer(NamedTuple):
    """A whole answer."""

    status: int
    headers: tuple[Header, ...] = ()
    body: bytes = b""


Page = Callable[[V2HttpRequest], Awaitable[Answer]]


class GuardedPage(Protocol):
    """A page that first decides whether it answers a client."""

    async def admit(self, request: V2HttpRequest) -> Answer | None:
        """An answer if the request goes no further. Raises V2Refused and V2Error."""

    async def answer(self, request: V2HttpRequest) -> Answer:
        """Raises V2Refused, V2Error and CallFailed."""


class V2Refused(Exception):
    """The request is answered with this status and message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


INTERNAL: Final = "Internal Server Error"  # etcd's whole text for faults without a text of their own


def document(value: Any, status: int = 200) -> Answer:
    """A JSON document, which ends with a line end."""
    return Answer(status, (JSON,), f"{go_json.dumps(value)}\n".encode())


def refusal(refused: V2Refused) -> Answer:
    """The answer to a request that was refused."""
    return Answer(refused.status, (JSON,), go_json.dumps({"message": refused.message}).encode())


def store_error(error: v2.V2Error) -> Answer:
    """An error of the store, as /v2/keys answers it."""
    fields: dict[str, Any] = {"errorCode": int(error.code), "message": error.message}
    if error.cause:
        fields["cause"] = error.cause.decode(errors="surrogateescape")
    body = f"{go_json.dumps(fields | {'index': error.index})}\n".encode()
    return Answer(error.http_status, (JSON, (b"x-etcd-index", b"%d" % error.index)), body)


def wrong_method(allowed: Iterable[str] = ()) -> Answer:
    """The answer to a method that the page does not have."""
    allow = ",".join(allowed)
    return Answer(405, (*TEXT, *([(b"allow", allow.encode())] if allow else ())), b"Method Not Allowed\n")


NOT_FOUND: Final = Answer(404, TEXT, b"404 page not found\n")
