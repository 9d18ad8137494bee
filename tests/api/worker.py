"""Runs an api worker in the event loop of a test, with a fake ring and real clients."""

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypeVar

import grpc
import grpc.aio
import uvloop
from google.protobuf.message import Message

from harness.deadlines import until
from harness.fakes.ring import LEADER, FakeRing
from quorate.api import assembly
from quorate.api.calls.dispatch import NodeCalls
from quorate.api.calls.ring import Ring
from quorate.api.http.asgi import App, Receive, Scope, Send, respond
from quorate.api.http2.limits import ConnectionLimits
from quorate.api.port.grpc import GrpcServer
from quorate.api.port.listener import HttpServer, Kind, Listener, ListenSocket, open_sockets
from quorate.api.port.tls import TlsPort
from quorate.node.settings.config import Config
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

    async def say_role(self, **changes: Any) -> None:
        """Announce a role that differs so from a leader's, and wait until the worker has it."""
        role = replace(LEADER, **changes)
        self.fake.say_role(role)
        await until(lambda: self.ring.role == role)

    async def stop_consensus(self) -> None:
        self.fake.stop_consensus()
        await until(self.ring.consensus.gone)


@contextlib.asynccontextmanager
async def worker(
    *,
    limits: ConnectionLimits | None = None,
    election_timeout_s: float = 1.0,
    request_timeout_s: float = 5.0,
    slow_s: float = float("inf"),
    url: str = "http://127.0.0.1:0",
    tls: TlsPort | None = None,
    app: App = hello_app,
    kind: Kind = "both",
    **settings: Any,
) -> AsyncIterator[Worker]:
    """A worker with the calls of a node that has these `settings`."""
    with tempfile.TemporaryDirectory(prefix="q") as directory:
        run_directory = Path(directory)
        fake = FakeRing(run_directory)
        ring = Ring(Endpoint(run_directory, Address(Part.API)), election_timeout_s, request_timeout_s, slow_s)
        config = Config(data_dir=directory, run_dir=directory, bcrypt_cost=4, **settings)
        calls = assembly.make_calls(config, ring, assembly.make_watches(ring))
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
    return uvloop.run(asyncio.wait_for(scenario(), 2 * TIMEOUT_S))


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
