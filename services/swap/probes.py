"""Answers probes while the member converts its files: it is alive, and not ready.

The services do not run yet, and a liveness probe that finds a closed port would kill each attempt.
"""

from __future__ import annotations

import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final
from urllib.parse import urlsplit

from quorate.node import listen_sockets
from quorate.node.settings import flags
from quorate.node.settings.config import Config
from quorate.node.tls.contexts import server_context
from quorate.node.tls.policy import client_side

CONVERTING: Final = "quorate: this member is converting the data of etcd"
SILENCE_S_MAX: Final = 1.0  # of a client
CLIENTS_MAX: Final = 64  # at once on one socket; further ones are disconnected
REQUEST_BYTES_MAX: Final = 8192


@contextmanager
def answering(config: Config) -> Iterator[None]:
    """Answer on the URLs of clients and metrics during the block.

    A URL that cannot be served is left out. The launcher names the reason when it checks ports and certificates.
    """
    with ExitStack() as stack:
        for url in (*config.listen_client_urls, *config.listen_client_http_urls, *config.listen_metrics_urls):
            if url.startswith("unix"):
                continue
            with suppress(OSError, ValueError):
                context = server_context(client_side(config)) if flags.is_encrypted(url) else None
                for listener in listen_sockets.bind(flags.host_of(url), flags.port_of(url)):
                    stack.enter_context(listener).listen()
                    stack.callback(listener.shutdown, socket.SHUT_RDWR)  # wakes the thread
                    threading.Thread(target=_accept, args=(listener, context), daemon=True).start()
        yield


def _accept(listener: socket.socket, context: ssl.SSLContext | None) -> None:
    places = threading.Semaphore(CLIENTS_MAX)
    with suppress(OSError):
        while True:
            connection, _ = listener.accept()
            if places.acquire(blocking=False):
                threading.Thread(target=_serve, args=(connection, context, places), daemon=True).start()
            else:
                connection.close()


def _serve(connection: socket.socket, context: ssl.SSLContext | None, places: threading.Semaphore) -> None:
    connection.settimeout(SILENCE_S_MAX)
    try:
        with (
            suppress(OSError, ValueError),
            context.wrap_socket(connection, server_side=True) if context else connection as client,
        ):
            client.sendall(answer(client.recv(REQUEST_BYTES_MAX)))
    finally:
        places.release()


def answer(request: bytes) -> bytes:
    """The response to the first bytes of a client. A gRPC client gets none, and goes on to another member."""
    method, target, *_ = *request.decode("latin-1").split(" ", 2), ""
    if method == "PRI":
        return b""
    is_liveness = method == "GET" and urlsplit(target).path.removesuffix("/") == "/livez"
    status, text = ("200 OK", "ok\n") if is_liveness else ("503 Service Unavailable", f"{CONVERTING}\n")
    head = f"HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {len(text)}\r\nConnection: close\r\n"
    return f"{head}\r\n{text}".encode()
