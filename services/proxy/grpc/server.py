"""`quorate grpc-proxy start`: the client port of a member, with calls that are forwarded to a cluster."""

from __future__ import annotations

import asyncio
import os
import socket
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from quorate.api.http.front import Front
from quorate.api.http.gateway.application import Gateway
from quorate.api.http2.limits import ConnectionLimits
from quorate.api.port.grpc import GrpcServer
from quorate.api.port.listener import HttpServer, Listener, ListenSocket, open_sockets
from quorate.api.port.tls import TlsPort
from quorate.client.endpoints import ChannelOptions
from quorate.client.methods import MEMBER_LIST
from quorate.client.tls import RenewedContext
from quorate.node import logs
from quorate.node.process import init_system, lifecycle
from quorate.node.settings import flags
from quorate.node.srv import SrvRecord
from quorate.node.tls import certificates
from quorate.node.tls.policy import TlsSettings
from quorate.proxy import endpoints
from quorate.proxy.grpc.calls import ProxyCalls
from quorate.proxy.grpc.exchange import Exchange, Local
from quorate.proxy.grpc.namespace import rewriters
from quorate.proxy.grpc.pages import application
from quorate.proxy.grpc.registration import Registration, listed, stay_registered
from quorate.proxy.grpc.upstream import NamelessFiles, Upstream, check_nameless

log = logs.named("grpc-proxy")

STOP_GRACE_S: Final = 5.0
ALPN: Final = ["http/1.1", "h2"]  # a client that offers both gets HTTP/1.1, as from etcd's proxy


@dataclass(frozen=True, slots=True)
class GrpcProxy:
    """The settings of the proxy; times in seconds."""

    endpoints: tuple[str, ...]
    listen_addr: str
    metrics_addr: str
    namespace: bytes
    registration: Registration
    dial: ChannelOptions
    dial_tls: NamelessFiles | None
    listen_tls: TlsSettings | None
    sync_s: float
    limits: ConnectionLimits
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
    async with AsyncExitStack() as stack:
        found = await asyncio.to_thread(proxy.found)
        upstream = Upstream(found, proxy.dial_tls, proxy.dial)
        stack.callback(upstream.close)
        listener = _listener(proxy, upstream)
        stack.push_async_callback(listener.close, STOP_GRACE_S)
        tls = _listener_tls(proxy)
        (listen,) = endpoints.given([proxy.listen_addr])
        sockets = [ListenSocket(bound, tls) for bound in _bind(listen)]
        if proxy.metrics_addr:
            (metrics,) = endpoints.given([proxy.metrics_addr])
            sockets += [ListenSocket(bound, tls if metrics.secure else None, "metrics") for bound in _bind(metrics)]
        for one in sockets:
            await listener.serve(one)
        log.info("started gRPC proxy", address=proxy.listen_addr, endpoints=list(found))
        if address := os.environ.get("NOTIFY_SOCKET"):
            init_system.notify(address, "READY=1")
        stack.callback(asyncio.create_task(listener.run_clock()).cancel)
        if proxy.sync_s:
            stack.callback(asyncio.create_task(upstream.follow_members(proxy.sync_s)).cancel)
        if proxy.registration.prefix:
            stack.callback(asyncio.create_task(stay_registered(upstream, proxy.registration)).cancel)
        await stop.wait()


def _listener(proxy: GrpcProxy, upstream: Upstream) -> Listener:
    local: dict[str, Local] = {}
    if proxy.registration.address:
        local[MEMBER_LIST.path] = lambda _request: listed(upstream, proxy.registration)
    exchange = Exchange(
        upstream, rewriters(proxy.namespace) if proxy.namespace else {}, local, is_ordered=proxy.is_ordered
    )
    dial_context = RenewedContext(proxy.dial_tls or NamelessFiles(), alpn=())
    dial_context.current()  # unusable files stop the start
    pages = application(upstream, exchange.metrics, dial_context)
    if proxy.serves_profiles:
        from quorate.api.metrics import profiles

        pages.include_router(profiles.router())
    calls = ProxyCalls(exchange)
    gateway = Gateway(calls, proxy.limits.message_bytes_max)
    return Listener(GrpcServer(calls, proxy.limits), HttpServer(Front(gateway, pages)), HttpServer(Front(None, pages)))


def _bind(target: SrvRecord) -> list[socket.socket]:
    address = f"[{target.host}]:{target.port}" if ":" in target.host else f"{target.host}:{target.port}"
    try:
        return open_sockets(f"http://{address}")
    except OSError as error:
        raise endpoints.BadEndpoint(f"listen tcp {address}: bind: {(error.strerror or str(error)).lower()}") from None


def _listener_tls(proxy: GrpcProxy) -> TlsPort | None:
    """TLS of the listener. With --auto-tls, a missing certificate is created in the data directory."""
    files = proxy.listen_tls
    if files is None:
        return None
    if files.self_made:
        paths = proxy.data_dir / "fixtures" / "proxy" / "cert.pem", proxy.data_dir / "fixtures" / "proxy" / "key.pem"
        if not certificates.is_usable(*paths):
            host = flags.host_of(f"tcp://{proxy.listen_addr}")
            certificates.write(certificates.self_signed([host], proxy.certificate_years), *paths)
        files = replace(files, cert_file=str(paths[0]), key_file=str(paths[1]))
    for path in filter(None, (*files.paths, files.crl_file)):
        Path(path).read_bytes()  # read the file first: OpenSSL's error would not name it
    return TlsPort(files, ALPN)
