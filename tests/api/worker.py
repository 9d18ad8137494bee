"""Runs an api worker in the event loop of a test, with a fake ring and real clients."""

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any, TypeVar

import grpc
import grpc.aio
import uvloop
from google.protobuf.message import Message

from harness.deadlines import until
from harness.fakes.ring import FakeRing
from quorate.api import assembly
from quorate.api.calls.dispatch import CallLimits, NodeCalls
from quorate.api.calls.identities import Callers
from quorate.api.calls.ring import Ring
from quorate.api.concurrency.election import ElectionService
from quorate.api.concurrency.lock import LockService
from quorate.api.concurrency.recipes import Recipes
from quorate.api.credentials.passwords import Passwords
from quorate.api.http.asgi import App, Receive, Scope, Send, respond
from quorate.api.http2.limits import ConnectionLimits
from quorate.api.port.grpc import GrpcServer
from quorate.api.port.listener import HttpServer, Kind, Listener, ListenSocket, open_sockets
from quorate.api.port.tls import TlsPort
from quorate.api.v3rpc import kv
from quorate.api.v3rpc.auth import AuthService
from quorate.api.v3rpc.cluster import ClusterService
from quorate.api.v3rpc.health import Health
from quorate.api.v3rpc.lease import LeaseIds, LeaseService
from quorate.api.v3rpc.maintenance import MaintenanceService
from quorate.api.v3rpc.quota import Quota
from quorate.api.v3rpc.watch import WatchService
from quorate.proto import rpc_pb2
from quorate.wire.messages import Part
from quorate.wire.sockets import Address, Endpoint

TIMEOUT_S = 20.0
T = TypeVar("T")


async def hello_app(scope: Scope, receive: Receive, send: Send) -> None:
    """The smallest ASGI application."""
    await respond(send, 200, [(b"content-type", b"text/plain"), (b"scheme", scope["scheme"].encode())], b"hello")


@dataclass
class Worker:
    """The parts of the process under test."""

    fake: FakeRing
    ring: Ring
    calls: NodeCalls
    listener: Listener
    server: GrpcServer
    address: str

    @property
    def host_and_port(self) -> tuple[str, int]:
        host, _, port = self.address.rpartition(":")
        return host, int(port)

    def channel(self, **options: int) -> grpc.aio.Channel:
        return grpc.aio.insecure_channel(self.address, options=[(f"grpc.{k}", v) for k, v in options.items()])


@contextlib.asynccontextmanager
async def worker(
    *,
    limits: ConnectionLimits | None = None,
    call_limits: CallLimits | None = None,
    election_timeout_s: float = 1.0,
    request_timeout_s: float = 5.0,
    slow_s: float = float("inf"),
    url: str = "http://127.0.0.1:0",
    tls: TlsPort | None = None,
    app: App = hello_app,
    kind: Kind = "both",
) -> AsyncIterator[Worker]:
    with tempfile.TemporaryDirectory(prefix="q") as directory:
        run_directory = Path(directory)
        fake = FakeRing(run_directory)
        ring = Ring(Endpoint(run_directory, Address(Part.API)), election_timeout_s, request_timeout_s, slow_s)
        bounds = call_limits or CallLimits()
        callers = Callers(ring)
        health = Health(ring)
        maintenance = MaintenanceService(ring, "3.6.14", callers)
        lease = LeaseService(ring, LeaseIds(0, 0), Quota(ring), callers)
        watches = assembly.make_watches(ring)
        recipes = Recipes(ring, watches, lease, callers)
        watch = WatchService(ring, watches, bounds, 600.0, Random(1), callers)
        election = ElectionService(recipes)
        routes = {
            **kv.KvService(ring, bounds, Quota(ring), callers).routes(),
            **ClusterService(ring).routes(),
            **maintenance.routes(),
            **health.routes(),
            **AuthService(ring, Passwords(4)).routes(),
            **LockService(recipes).routes(),
            **election.routes(),
        }
        streams = {**health.streams(), **maintenance.streams(), **election.streams(), **watch.streams()}
        calls = NodeCalls(ring, routes, streams, callers)
        server = GrpcServer(calls, limits or ConnectionLimits())
        listener = Listener(server, HttpServer(app))
        clock = asyncio.ensure_future(listener.run_clock())
        try:
            address = await listener.serve(ListenSocket(open_sockets(url)[0], tls, kind))
            await until(lambda: ring.is_ready and fake.is_connected)
            yield Worker(fake, ring, calls, listener, server, address)
        finally:
            clock.cancel()
            await listener.close(0.0)
            ring.close()
            fake.close()


def run(scenario: Callable[[], Coroutine[Any, Any, T]]) -> T:
    async def bounded() -> T:
        return await asyncio.wait_for(scenario(), 2 * TIMEOUT_S)

    return uvloop.run(bounded())


def unary(channel: grpc.aio.Channel, method: str, request: Message | bytes, **options: Any) -> Awaitable[bytes]:
    """Start a call with serialized messages."""
    body = request if isinstance(request, bytes) else request.SerializeToString()
    return channel.unary_unary(method)(body, timeout=options.pop("timeout", TIMEOUT_S), **options)


async def put(channel: grpc.aio.Channel, key: bytes, value: bytes, **options: Any) -> rpc_pb2.PutResponse:
    body = await unary(channel, "/etcdserverpb.KV/Put", rpc_pb2.PutRequest(key=key, value=value), **options)
    return rpc_pb2.PutResponse.FromString(body)


async def get(channel: grpc.aio.Channel, key: bytes, **options: Any) -> rpc_pb2.RangeResponse:
    request = rpc_pb2.RangeRequest(key=key, serializable=options.pop("serializable", False))
    return rpc_pb2.RangeResponse.FromString(await unary(channel, "/etcdserverpb.KV/Range", request, **options))


async def failure(call: Awaitable[Any]) -> tuple[int, str]:
    """Return the code and text with which a call fails."""
    try:
        await call
    except grpc.aio.AioRpcError as error:
        return error.code().value[0], error.details() or ""
    raise AssertionError("the call succeeded")
