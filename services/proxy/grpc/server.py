"""`quorate grpc-proxy start`: a gRPC server that forwards calls to a cluster, and its listeners."""

from __future__ import annotations

import asyncio
import os
import ssl
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import grpc
from uvicorn.config import Config as PagesConfig
from uvicorn.server import ServerState

from quorate.api.http.front import Front as Site
from quorate.api.http.gateway.application import Gateway
from quorate.client.endpoints import ChannelOptions
from quorate.client.methods import MEMBER_LIST
from quorate.client.tls import RenewedContext
from quorate.client.tls import TlsFiles as DialFiles
from quorate.node import logs
from quorate.node.process import init_system, lifecycle
from quorate.node.settings import flags
from quorate.node.tls import certificates, contexts, policy
from quorate.node.tls.policy import TlsFiles
from quorate.proxy import endpoints
from quorate.proxy.dialling import check_nameless
from quorate.proxy.forwarding import Forwarding
from quorate.proxy.front import Front
from quorate.proxy.grpc.calls import JsonCalls
from quorate.proxy.grpc.exchange import Exchange
from quorate.proxy.grpc.metrics import Tallies
from quorate.proxy.grpc.namespace import rewriters
from quorate.proxy.grpc.pages import application
from quorate.proxy.grpc.registration import Registration, listed, stay_registered
from quorate.proxy.grpc.upstream import Upstream

log = logs.named("grpc-proxy")

STOP_GRACE_S: Final = 5.0
ALPN: Final = ["http/1.1", "h2"]  # for the listener that serves pages only


@dataclass(frozen=True, slots=True)
class GrpcProxy:
    """The settings of the proxy; times in seconds."""

    endpoints: tuple[str, ...]
    listen_addr: str
    metrics_addr: str
    namespace: bytes
    registration: Registration
    dial: ChannelOptions
    dial_tls: DialFiles | None
    listen_tls: TlsFiles | None
    sync_s: float
    server_options: tuple[tuple[str, int], ...]
    data_dir: Path
    discovery_srv: str = ""
    discovery_srv_name: str = ""
    insecure_discovery: bool = False
    certificate_years: int = 1  # validity of the certificate of --auto-tls
    serves_profiles: bool = False
    is_ordered: bool = False  # a serializable read never returns an older state than the previous one

    def found(self) -> tuple[str, ...]:
        """The endpoints, from DNS if a domain is set. Blocks."""
        if not self.discovery_srv:
            return self.endpoints
        ca_file = (self.dial_tls.ca if self.dial_tls else None) or ""
        targets = endpoints.discovered(
            self.discovery_srv, self.discovery_srv_name, insecure=self.insecure_discovery, ca_file=ca_file
        )
        return tuple(target.url for target in targets) or self.endpoints


async def serve(proxy: GrpcProxy) -> None:
    """Forward calls until asked to stop; BadEndpoint, ValueError or OSError if the proxy cannot start."""
    check_nameless(proxy.dial_tls)
    if proxy.dial_tls is not None and proxy.dial_tls.skip_verify:
        log.warn("--insecure-skip-tls-verify was given: the members' certificates are not verified")
    stop = lifecycle.stop_event()
    tallies = Tallies()
    loop = asyncio.get_running_loop()
    async with AsyncExitStack() as stack:
        found = await asyncio.to_thread(proxy.found)
        upstream = Upstream(found, proxy.dial_tls, proxy.dial)
        stack.push_async_callback(upstream.close)
        grpc_path = stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-proxy-")) + "/grpc.sock"
        exchange = _exchange(proxy, upstream, tallies)
        server = await _grpc_server(exchange, proxy.server_options, grpc_path)
        stack.push_async_callback(server.stop, STOP_GRACE_S)
        dial_context = RenewedContext(proxy.dial_tls or DialFiles(), alpn=())
        dial_context.current()  # unusable files stop the start
        served = application(upstream, tallies, dial_context)
        if proxy.serves_profiles:
            from quorate.api.metrics import profiles

            served.include_router(profiles.router())
        gateway = Gateway(JsonCalls(exchange), proxy.dial.send_bytes_max)
        pages = _pages(Site(gateway, served))
        files, context = _listener_tls(proxy)
        make = partial(Front, pages, ServerState(), grpc_path, partial(_judge, files))
        (listen,) = endpoints.given([proxy.listen_addr])
        listener = await loop.create_server(make, listen.host, listen.port, ssl=context)
        stack.callback(listener.close)
        if proxy.metrics_addr:
            (metrics,) = endpoints.given([proxy.metrics_addr])
            make = partial(Front, _pages(Site(None, served)), ServerState(), None, partial(_judge, files))
            listener = await loop.create_server(
                make, metrics.host, metrics.port, ssl=context if metrics.secure else None
            )
            stack.callback(listener.close)
        log.info("started gRPC proxy", address=proxy.listen_addr, endpoints=list(found))
        if address := os.environ.get("NOTIFY_SOCKET"):
            init_system.notify(address, "READY=1")
        for work in _chores(proxy, upstream):
            task = loop.create_task(work)
            stack.callback(task.cancel)
        await stop.wait()


def _pages(site: Site) -> PagesConfig:
    pages = PagesConfig(site, lifespan="off", log_config=None)
    pages.load()
    return pages


def _chores(proxy: GrpcProxy, upstream: Upstream) -> list[Any]:
    chores = []
    if proxy.sync_s:
        chores.append(upstream.follow_members(proxy.sync_s))
    if proxy.registration.prefix:
        chores.append(stay_registered(upstream, proxy.registration))
    return chores


def _exchange(proxy: GrpcProxy, upstream: Upstream, tallies: Tallies) -> Exchange:
    local: dict[str, Callable[[bytes], Awaitable[bytes]]] = {}
    if proxy.registration.address:
        local[MEMBER_LIST.path] = lambda _request: listed(upstream, proxy.registration)
    rewriter = rewriters(proxy.namespace) if proxy.namespace else {}
    return Exchange(upstream, rewriter, local, tallies, is_ordered=proxy.is_ordered)


async def _grpc_server(exchange: Exchange, options: tuple[tuple[str, int], ...], path: str) -> grpc.aio.Server:
    server = grpc.aio.server(options=list(options))
    server.add_generic_rpc_handlers((Forwarding(exchange),))
    server.add_insecure_port(f"unix:{path}")
    await server.start()
    return server


def _listener_tls(proxy: GrpcProxy) -> tuple[TlsFiles | None, ssl.SSLContext | None]:
    """TLS of the listener. With --auto-tls, a missing certificate is created in the data directory."""
    files = proxy.listen_tls
    if files is None:
        return None, None
    if files.self_made:
        paths = proxy.data_dir / "fixtures" / "proxy" / "cert.pem", proxy.data_dir / "fixtures" / "proxy" / "key.pem"
        if not certificates.is_usable(*paths):
            host = flags.host_of(f"tcp://{proxy.listen_addr}")
            certificates.write(certificates.self_signed([host], proxy.certificate_years), *paths)
        files = replace(files, cert_file=str(paths[0]), key_file=str(paths[1]))
    for path in filter(None, (*files.paths, files.crl_file)):
        Path(path).read_bytes()  # read the file first: OpenSSL's error would not name it
    return files, contexts.server_context(files, ALPN)


def _judge(files: TlsFiles | None, connection: Any) -> None:
    assert files is not None, "a TLS connection comes from a listener with TLS"
    policy.check_peer(files, connection, None)
