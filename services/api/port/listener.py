"""Serves two protocols on one port, plain or inside TLS. The first bytes of a connection select the protocol.

A connection that begins with the HTTP/2 preface goes to the gRPC server, which also serves plain requests. Any other
connection goes to uvicorn's HTTP/1.1 protocol, with the bytes read so far. Both run the same ASGI application.

Until the member has joined its cluster, a gRPC client must not regard its connection as usable. gRPC libraries wait for
the server's SETTINGS before their first call; browsers and probes send their request at once. So an HTTP/2 connection
gets no answer until it has sent a request or the member has joined.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, cast
from urllib.parse import urlsplit

from quorate.api.http.asgi import App
from quorate.api.port.grpc import GrpcConnection, GrpcServer, Offer
from quorate.api.port.peer_calls import on_the_peer_port
from quorate.api.port.tls import Encrypted, TlsPort
from quorate.node import listen_sockets
from quorate.proto.frames import has_request, is_http2

if TYPE_CHECKING:
    from quorate.api.port.http1 import Uvicorn

BACKLOG: Final = 4_096
CONNECTIONS_MAX: Final = 50_000  # of one worker; further connections are closed at once
FIRST_BYTES_TIMEOUT_S: Final = 60.0  # until the first bytes of a client
EARLY_BYTES_MAX: Final = 4_096  # kept of a connection that waits for the member to join
TICK_S: Final = 1.0

Kind = Literal["both", "grpc", "http", "metrics", "peer"]


class ListenSocket(NamedTuple):
    """A bound socket for clients, its TLS settings if any, and the services it offers.

    The services are gRPC, HTTP, both, the metrics pages, or the few calls that are answered on the peer port.
    """

    bound: socket.socket
    tls: TlsPort | None = None
    kind: Kind = "both"
    is_also_plain: bool = False  # beside `tls`; the first byte of a connection decides


class HttpServer:
    """The HTTP/1.1 server for one application. uvicorn is loaded for the first HTTP/1.1 client, as many nodes never
    have one.
    """

    def __init__(self, app: App) -> None:
        self.app = app
        self._uvicorn: Uvicorn | None = None

    def protocol(self, common_name: str = "") -> asyncio.Protocol:
        """Create the protocol of a connection. `common_name`, from the client's certificate, is in the state of each
        request's scope.
        """
        if self._uvicorn is None:
            from quorate.api.port.http1 import Uvicorn

            self._uvicorn = Uvicorn(self.app)
        return self._uvicorn.protocol(common_name)

    @property
    def connections(self) -> int:
        return 0 if self._uvicorn is None else len(self._uvicorn.state.connections)

    def tick(self) -> None:
        """Advance the timers. Call it once a second."""
        if self._uvicorn is not None:
            self._uvicorn.tick()

    def drain(self) -> None:
        """Close idle connections now, and the others after the response in progress."""
        if self._uvicorn is not None:
            self._uvicorn.drain()

    def abort(self) -> None:
        """Close the remaining connections."""
        if self._uvicorn is not None:
            self._uvicorn.abort()


class FirstBytes(asyncio.Protocol):
    """A connection whose protocol is not known yet."""

    def __init__(self, listener: Listener, kind: Kind, offer: Offer, common_name: str = "") -> None:
        self._listener = listener
        self._kind = kind
        self._offer = offer
        self._common_name = common_name
        self._transport: asyncio.Transport | None = None
        self._data = b""
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        accepted = cast(asyncio.Transport, transport)  # uvloop's transport has the same methods, but not the type
        if self._listener.connections >= CONNECTIONS_MAX or self._listener.is_closing:
            accepted.abort()
            return
        self._transport = accepted
        self._listener.undecided.add(self)
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(FIRST_BYTES_TIMEOUT_S, accepted.abort)

    def data_received(self, data: bytes) -> None:
        self._data += data
        self.decide()

    def decide(self) -> None:
        """Hand the connection to its protocol, unless it has to wait for more bytes or for the member to join."""
        if self._transport is None:
            return
        speaks_http2 = is_http2(self._data)
        if speaks_http2 is None:
            return
        if speaks_http2:
            is_early = self._offer.needs_join and not self._listener.grpc.calls.has_joined
            if is_early and len(self._data) < EARLY_BYTES_MAX and not has_request(self._data):
                return
            self._switch_protocol(GrpcConnection(self._listener.grpc, self._offer, self._common_name))
        elif self._kind in ("grpc", "peer"):
            self._transport.abort()
        else:
            self._switch_protocol(self._listener.http_of(self._kind).protocol(self._common_name))

    def connection_lost(self, exc: Exception | None) -> None:
        self._release()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def _switch_protocol(self, protocol: asyncio.Protocol) -> None:
        transport, data = self._transport, self._data
        assert transport is not None, "data came before the connection"
        self._release()
        transport.set_protocol(protocol)
        protocol.connection_made(transport)
        protocol.data_received(data)

    def _release(self) -> None:
        self._transport = None
        self._data = b""
        self._listener.undecided.discard(self)
        if self._timer is not None:
            self._timer.cancel()


class Listener:
    """The client side of a worker: its sockets and all client connections."""

    def __init__(self, grpc: GrpcServer, http: HttpServer, metrics: HttpServer | None = None) -> None:
        self.grpc = grpc
        self.http = http
        self.metrics = metrics or http
        self.undecided: set[FirstBytes] = set()
        self.is_closing = False
        self._ports: set[TlsPort] = set()
        self._servers: list[asyncio.Server] = []
        self._unix_paths: list[Path] = []

    @property
    def connections(self) -> int:
        decided = len(self.grpc.connections) + self.http.connections + self.metrics.connections
        return decided + len(self.undecided) + sum(len(port.handshakes) for port in self._ports)

    def http_of(self, kind: Kind) -> HttpServer:
        return self.metrics if kind == "metrics" else self.http

    def offer(self, one: ListenSocket) -> Offer:
        """Select the services of a socket over HTTP/2.

        etcd limits pings in its gRPC library. That library does not handle connections over TLS on a port that also
        serves HTTP, so the limits do not apply there.
        """
        if one.kind == "peer":
            routes = on_the_peer_port(self.grpc.calls.routes)
            return Offer([path.encode() for path in routes], routes, (), None, self.grpc.limits)
        has_calls = one.kind in ("both", "grpc")
        app = None if one.kind == "grpc" else self.http_of(one.kind).app
        limits = self.grpc.limits
        if one.tls is not None and one.kind != "grpc":
            limits = replace(limits, polices_pings=False)
        calls = self.grpc.calls
        if not has_calls:
            return Offer((), {}, (), app, limits)
        return Offer(self.grpc.unary, calls.routes, calls.streams, app, limits, needs_join=True)

    async def serve(self, one: ListenSocket) -> str:
        """Accept clients on a bound socket. Returns its address, with the chosen port if the URL named port 0."""
        first = partial(FirstBytes, self, one.kind, self.offer(one))
        factory: Callable[[], asyncio.Protocol] = first
        if one.tls is not None:
            self._ports.add(one.tls)
            factory = partial(Encrypted, one.tls, first, one.is_also_plain)
        loop = asyncio.get_running_loop()
        if one.bound.family == socket.AF_UNIX:
            path = str(one.bound.getsockname())
            self._unix_paths.append(Path(path))
            server = await loop.create_unix_server(factory, sock=one.bound, backlog=BACKLOG)
            self._servers.append(server)
            return path
        server = await loop.create_server(factory, sock=one.bound, backlog=BACKLOG)
        self._servers.append(server)
        host, port = one.bound.getsockname()[:2]
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"

    def admit_calls(self) -> None:
        """Serve gRPC from now on, also on the connections that have waited for it."""
        self.grpc.calls.has_joined = True
        for first in list(self.undecided):
            first.decide()

    async def run_clock(self) -> None:
        """Advance the timers of keepalive, flood meters and the Date header once a second."""
        loop = asyncio.get_running_loop()
        while True:
            await asyncio.sleep(TICK_S)
            self.grpc.tick(loop.time())
            self.http.tick()
            self.metrics.tick()

    async def close(self, grace_s: float) -> None:
        """Stop accepting clients. Wait up to `grace_s` seconds for calls in progress, then abort the rest."""
        self.is_closing = True
        for server in self._servers:
            server.close()
        for first in list(self.undecided):
            first.abort()
        for port in self._ports:
            port.abort()
        self.grpc.drain()
        self.http.drain()
        self.metrics.drain()
        loop = asyncio.get_running_loop()
        ends_at = loop.time() + grace_s
        while (self.grpc.connections or self.http.connections or self.metrics.connections) and loop.time() < ends_at:  # noqa: ASYNC110 - uvicorn has no event to wait for
            await asyncio.sleep(0.02)
        self.grpc.abort()
        self.http.abort()
        self.metrics.abort()
        for path in self._unix_paths:
            path.unlink(missing_ok=True)
        await asyncio.sleep(0)  # the aborted transports notify their protocols


def open_sockets(url: str, *, share_port: bool = False) -> list[socket.socket]:
    """Open listening sockets for a URL: http, https, unix or unixs. Raises OSError as `bind` does."""
    parts = urlsplit(url)
    if parts.scheme in ("unix", "unixs"):
        bound = [listen_sockets.bind_unix(url)]
    else:
        bound = listen_sockets.bind(parts.hostname or "", parts.port or 0, reuse_port=share_port)
    try:
        for one in bound:
            one.listen(BACKLOG)
            one.setblocking(False)
    except OSError:
        for one in bound:
            one.close()
        raise
    return bound
