"""Blocking gRPC calls without retries, each batch on a connection of its own.

A failed call raises EtcdError with the server's status. A failed connection raises OSError.
"""

import socket
import ssl
from collections import defaultdict
from collections.abc import Iterator
from itertools import islice
from typing import Final

from quorate.client import errors
from quorate.client.transport import http2
from quorate.client.transport.channel import PREFIX_BYTES

RECV_BYTES: Final = 100_000  # below the size from which glibc maps each buffer
FAILURES: Final = (OSError, errors.EtcdError)


def call(
    endpoint: str, path: str, message: bytes, timeout_s: float = 30.0, context: ssl.SSLContext | None = None
) -> bytes:
    """The answer to one unary call."""
    return next(pipeline(endpoint, path, iter([message]), 1, timeout_s, context))


def pipeline(
    endpoint: str,
    path: str,
    messages: Iterator[bytes],
    window: int,
    timeout_s: float = 60.0,
    context: ssl.SSLContext | None = None,
) -> Iterator[bytes]:
    """Many unary calls, `window` at a time. Yields the answers in the order of their arrival."""
    parts = defaultdict[int, list[bytes]](list)
    for stream_id, data in _exchange(endpoint, path, messages, window, timeout_s, context):
        if data is None:
            yield b"".join(parts.pop(stream_id, []))[PREFIX_BYTES:]
        else:
            parts[stream_id].append(data)


def download(endpoint: str, path: str, message: bytes, timeout_s: float = 30.0) -> int:
    """Discard the answers to one call, and return their bytes. Joining a large answer takes longer than serving it."""
    return sum(len(data or b"") for _, data in _exchange(endpoint, path, iter([message]), 1, timeout_s, None))


def _exchange(
    endpoint: str, path: str, messages: Iterator[bytes], window: int, timeout_s: float, context: ssl.SSLContext | None
) -> Iterator[tuple[int, bytes | None]]:
    """The received bytes with the id of their stream, and None when a call has succeeded."""
    host, _, port = endpoint.rpartition(":")
    session, open_calls = http2.Http2Session(), 0
    fields = ((":method", "POST"), (":scheme", "http"), (":path", path), (":authority", endpoint))
    block = http2.header_block((*fields, ("content-type", "application/grpc"), ("te", "trailers")))
    plain = socket.create_connection((host, int(port)), timeout_s)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with plain if context is None else context.wrap_socket(plain, server_hostname=host) as sock:
        while True:
            for message in islice(messages, window - open_calls):
                session.send(session.open(block), b"\0" + len(message).to_bytes(4) + message, ends=True)
                open_calls += 1
            if not open_calls:
                return
            sock.sendall(session.output())
            for event in _receive(sock, session):
                match event:
                    case http2.Data(stream_id, payload, size):
                        session.consumed(stream_id, size)
                        yield stream_id, payload
                    case http2.Headers(stream_id, {"grpc-status": "0"}, ends=True):
                        session.close(stream_id, reset=False)
                        open_calls -= 1
                        yield stream_id, None
                    case http2.Headers(_, trailers, ends=True):
                        code = int(trailers.get("grpc-status", errors.UNKNOWN))
                        raise errors.EtcdError(code, trailers.get("grpc-message", str(trailers)))
                    case http2.Reset() | http2.GoAway():
                        raise ConnectionError(event)


def _receive(sock: socket.socket, session: http2.Http2Session) -> list[http2.Event]:
    if not (data := sock.recv(RECV_BYTES)):
        raise ConnectionError("closed by the server")
    try:
        return session.receive(data)
    except http2.ProtocolError as error:
        raise ConnectionError(error) from None
