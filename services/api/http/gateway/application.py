"""The JSON gateway /v3: a POST of JSON becomes the gRPC call for its path, and the answer becomes JSON.

`routes` defines the paths and `json_codec` converts the JSON, both from the protobuf descriptors. A request is one ASGI
call without a framework, as a put must not cost more here than in the rest of the node together.

Errors are {"error", "code", "message"}: clients of etcd 3.4 and 3.5 read the first field, later ones the other two.
"""

import asyncio
import re
from collections.abc import Iterable
from typing import Final

from quorate.api.calls.protocols import NO_METADATA, Calls, Metadata, call
from quorate.api.http.asgi import (
    BodyTooLarge,
    BodyTooSlow,
    Header,
    Receive,
    Scope,
    Send,
    read_body,
)
from quorate.api.http.gateway.answers import respond_error, respond_message
from quorate.api.http.gateway.json_codec import BadJson
from quorate.api.http.gateway.routes import ROUTES, Codec
from quorate.api.http.gateway.streams import RequestReader, StreamAnswer
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code, EtcdError

EXPANSION: Final = 2  # size of a message as JSON: base64 takes 4/3, names and numbers the rest

_TIMEOUT: Final = re.compile(r"(\d{1,8})([HMSmun])", re.ASCII)
_TIMEOUT_UNITS_S: Final = {"H": 3600.0, "M": 60.0, "S": 1.0, "m": 1e-3, "u": 1e-6, "n": 1e-9}
_METADATA_PREFIX: Final = b"grpc-metadata-"


class Gateway:
    """The ASGI application for all paths below /v3/. Raises Disconnected if the client leaves before the answer."""

    def __init__(self, calls: Calls, message_bytes_max: int) -> None:
        """`message_bytes_max` limits a request in its protobuf form, as on gRPC."""
        self._calls = calls
        self._message_bytes_max = message_bytes_max
        self._body_bytes_max = message_bytes_max * EXPANSION
        self._encoding = asyncio.Lock()
        codecs = {path: Codec.of(route) for path, route in ROUTES.items()}
        self._unary = {path: codec for path, codec in codecs.items() if codec.route.is_unary}
        self._streams = {path: codec for path, codec in codecs.items() if not codec.route.is_unary}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = scope["path"]
        if path not in ROUTES:
            await respond_error(send, errors.PATH_NOT_FOUND)
        elif scope["method"] != "POST":
            await respond_error(send, errors.METHOD_NOT_ALLOWED)
        elif codec := self._unary.get(path):
            await self._answer(codec, scope, receive, send)
        else:
            await self._open(self._streams[path], scope, receive, send)

    async def _answer(self, codec: Codec, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            metadata, deadline_s = metadata_of(scope["headers"])
            request = codec.read.message(await read_body(receive, self._body_bytes_max)).SerializeToString()
            if len(request) > self._message_bytes_max:
                raise BodyTooLarge(len(request))
            response = await call(self._calls, codec.route.method, request, metadata, deadline_s)
        except BodyTooSlow as slow:
            await respond_error(send, slow.error, [(b"connection", b"close")])
        except CallFailed as failed:
            await respond_error(send, failed.error)
        except BadJson as bad:
            await respond_error(send, EtcdError.of(Code.INVALID_ARGUMENT, f"Failed to decode request: {bad}"))
        except BodyTooLarge as large:
            text = errors.message_too_large_text(large.received_bytes, self._message_bytes_max)
            await respond_error(send, EtcdError.of(Code.RESOURCE_EXHAUSTED, text), [(b"connection", b"close")])
        else:
            await respond_message(send, codec, response, self._encoding)

    async def _open(self, codec: Codec, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            metadata, deadline_s = metadata_of(scope["headers"])
        except CallFailed as failed:
            await respond_error(send, failed.error)
        else:
            requests = RequestReader(codec.read, receive, self._body_bytes_max)
            await StreamAnswer(codec, self._calls, requests, send).run(metadata, deadline_s)


def metadata_of(headers: Iterable[Header]) -> tuple[Metadata, float | None]:
    """Convert HTTP headers to the metadata of the call and its time limit in seconds, if any.

    The first of several values of one name counts. Raises CallFailed for an invalid Grpc-Timeout.
    """
    metadata: dict[str, str] | None = None
    deadline_s = None
    for name, value in headers:
        if name == b"authorization":
            metadata = metadata or {}
            metadata.setdefault("authorization", value.decode("latin-1"))
        elif name.startswith(_METADATA_PREFIX):
            metadata = metadata or {}
            metadata.setdefault(name[len(_METADATA_PREFIX) :].decode("latin-1"), value.decode("latin-1"))
        elif name == b"grpc-timeout":
            deadline_s = _seconds(value.decode("latin-1"))
    return metadata or NO_METADATA, deadline_s


def _seconds(timeout: str) -> float:
    match = _TIMEOUT.fullmatch(timeout)
    if match is None:
        raise CallFailed.of(Code.INVALID_ARGUMENT, f"invalid grpc-timeout: {timeout}")
    return int(match[1]) * _TIMEOUT_UNITS_S[match[2]]
