"""The gateway's answers: headers, and errors that clients of every etcd since 3.4 understand."""

import asyncio
from collections.abc import Callable, Iterable
from http import HTTPStatus
from json.encoder import encode_basestring
from typing import Final, TypeVar

from quorate.api.http.asgi import Header, Send, respond
from quorate.api.http.gateway.json_codec import pieces
from quorate.api.http.gateway.routes import Codec
from quorate.wire.errors import Code, EtcdError

T = TypeVar("T")
TURNS_FROM_BYTES: Final = 16 * 1024  # of a response in binary form; a smaller one is encoded at once
PIECES_FROM_BYTES: Final = 256 * 1024  # encoding a smaller one takes a few milliseconds
JSON: Final[Header] = (b"content-type", b"application/json")
JSON_HEADERS: Final[tuple[Header, ...]] = (JSON, (b"grpc-metadata-content-type", b"application/grpc"))
FAILURE: Final = (  # for the OpenAPI document
    "Failure. The status follows the gRPC code in `code`: 400 for a wrong request, a condition that is not met or a "
    "revision that is not there, 401 without a good token, 403 without a right, 404 and 409 for what is missing or "
    "exists, 429 when there is no room, 503 without a leader or while the member stops, 504 when time was up."
)
PHRASES: Final = {status.value: status.phrase for status in HTTPStatus}


def error_body(error: EtcdError) -> bytes:
    """The body of a failed unary call: 3.4 and 3.5 read "error", later clients "message".

    The text may quote the client's input, which can contain lone surrogates through JSON escapes.
    """
    text = encode_basestring(error.text)
    return f'{{"error":{text},"code":{int(error.code)},"message":{text}}}'.encode(errors="replace")


def error_line(error: EtcdError) -> bytes:
    """The last line of a failed stream: 3.5 read the long names, later clients "code"."""
    status = error.http_status
    phrase = PHRASES.get(status, "Client Closed Request")
    return (
        f'{{"error":{{"code":{int(error.code)},"message":{encode_basestring(error.text)},"grpc_code":{int(error.code)},'
        f'"http_code":{status},"http_status":"{phrase}"}}}}\n'
    ).encode(errors="replace")


async def respond_message(send: Send, codec: Codec, response: bytes, turn: asyncio.Lock) -> None:
    """Answer a unary call. A large response is sent in pieces, so that other clients are served in between.

    All calls of a worker share `turn`. So one turn of the loop encodes one piece, however many lists are under way.
    """
    if len(response) < TURNS_FROM_BYTES:
        await respond(send, 200, JSON_HEADERS, codec.json(response).encode())
    elif len(response) < PIECES_FROM_BYTES:
        await respond(send, 200, JSON_HEADERS, await _in_turn(turn, lambda: codec.json(response).encode()))
    else:
        message = await _in_turn(turn, lambda: codec.response.FromString(response))
        texts = pieces(codec.route.response, message, len(response))
        await send({"type": "http.response.start", "status": 200, "headers": JSON_HEADERS})
        while piece := await _in_turn(turn, lambda: next(texts, "").encode()):
            await send({"type": "http.response.body", "body": piece, "more_body": True})
        await send({"type": "http.response.body", "body": b""})


async def _in_turn(turn: asyncio.Lock, work: Callable[[], T]) -> T:
    async with turn:
        await asyncio.sleep(0)
        return work()


async def respond_error(send: Send, error: EtcdError, headers: Iterable[Header] = ()) -> None:
    """Send an error with the HTTP status for its gRPC code."""
    if error.code == Code.UNAUTHENTICATED:
        headers = [*headers, (b"www-authenticate", error.text.encode())]
    await respond(send, error.http_status, [JSON, *headers], error_body(error))
