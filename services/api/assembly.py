"""Builds the parts of an api worker from the settings."""

from __future__ import annotations

import socket
import time
from collections.abc import Awaitable, Callable
from functools import cache, partial
from random import Random
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from quorate.api.calls.counters import Outcomes
from quorate.api.calls.dispatch import CallLimits, NodeCalls
from quorate.api.calls.identities import Callers
from quorate.api.calls.limiter import Limiter
from quorate.api.calls.node_view import MetricsReport
from quorate.api.calls.response_headers import ResponseHeaders
from quorate.api.calls.ring import Ring
from quorate.api.calls.stamps import Stamper
from quorate.api.calls.this_node import OtherWorkers, ThisNode
from quorate.api.calls.watches import Watches
from quorate.api.clients.control import ClientControl, Fields
from quorate.api.concurrency.election import ElectionService
from quorate.api.concurrency.lock import LockService
from quorate.api.concurrency.recipes import Recipes
from quorate.api.credentials.passwords import Passwords
from quorate.api.credentials.token_settings import parse_auth_token
from quorate.api.http.asgi import App, OnDemand
from quorate.api.http.front import Front, MetricsFront
from quorate.api.http.gateway.application import Gateway
from quorate.api.http.metering import Metered
from quorate.api.http.probes import Probes
from quorate.api.http2.limits import ConnectionLimits
from quorate.api.metrics.activity import Sampler
from quorate.api.port.grpc import GrpcServer
from quorate.api.port.listener import HttpServer, Kind, Listener, ListenSocket, open_sockets
from quorate.api.port.tls import TlsPort
from quorate.api.v3rpc.auth import AuthService
from quorate.api.v3rpc.cluster import ClusterService
from quorate.api.v3rpc.health import Health
from quorate.api.v3rpc.kv import KvService
from quorate.api.v3rpc.lease import LeaseIds, LeaseService
from quorate.api.v3rpc.maintenance import MaintenanceService
from quorate.api.v3rpc.quota import Quota
from quorate.api.v3rpc.watch import WatchService
from quorate.node import logs
from quorate.node.places import ALLOWANCES_FILE, CALLS_SOCKET, LEDGER_FILE
from quorate.node.process import lifecycle, scoreboard
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from quorate.node.settings.features import feature_states
from quorate.node.settings.flags import are_twins, is_encrypted
from quorate.node.tls import policy
from quorate.wire.messages import Kind as MessageKind
from quorate.wire.messages import Part
from quorate.wire.sockets import Address, Endpoint
from quorate.wire.versions import ETCD_VERSION

if TYPE_CHECKING:
    from quorate.api.credentials.tokens import JsonWebTokens
    from quorate.api.metrics.exposition import ApiMetrics
    from quorate.api.metrics.page import Ledger
    from quorate.node.tls.expiry import Expiry

log = logs.named()

AUTH_CHECK_S: Final = 5.0
GRPC_OVERHEAD_BYTES: Final = 512 * 1024  # etcd: overhead of a gRPC message beyond max-request-bytes


def make_ring(config: Config, worker: int) -> Ring:
    """Connect a worker to the other processes of its node."""
    endpoint = Endpoint(config.run_path, Address(Part.API, worker))
    return Ring(endpoint, config.election_timeout / 1000, slow_s=config.warning_unary_request_duration / 1000)


def make_callers(config: Config, ring: Ring, tokens: JsonWebTokens | None) -> Callers:
    """Identify the callers of commands, and record who changes what if the settings ask for it."""
    if config.record_changes:
        Stamper(ring)
    return Callers(ring, tokens, config.auth_token_ttl)


def make_calls(config: Config, ring: Ring, watches: Watches) -> NodeCalls:
    """Collect every method that this worker answers."""
    limits = CallLimits(config.max_request_bytes, config.max_txn_ops)
    tokens = make_tokens(config)
    callers = make_callers(config, ring, tokens)
    health = Health(ring)
    quota = Quota(ring)
    lease = LeaseService(ring, LeaseIds(time.time_ns() // 1_000_000, lifecycle.worker_number()), quota, callers)
    progress_s = config.watch_progress_notify_interval / 1000
    watch = WatchService(ring, watches, limits, progress_s, Random(), callers)  # noqa: S311 - no secret
    recipes = Recipes(ring, watches, lease, callers)
    election = ElectionService(recipes)
    maintenance = MaintenanceService(ring, ETCD_VERSION, callers, config.database_path)
    kv = KvService(ring, limits, quota, callers)
    services = (
        kv,
        lease,
        LockService(recipes),
        election,
        AuthService(ring, Passwords(config.hash_cost), tokens),
        ClusterService(ring),
        maintenance,
        health,
    )
    routes = {method: route for service in services for method, route in service.routes().items()}
    if not config.fair_shares:
        routes = {method: route._replace(work_of=None) for method, route in routes.items()}
    streaming = (kv, watch, lease, election, maintenance, health)
    streams = {method: route for service in streaming for method, route in service.streams().items()}
    limiter = Limiter(ring.now, config.run_path / ALLOWANCES_FILE if config.api_workers > 1 else None)
    return NodeCalls(ring, routes, streams, callers, limiter)


def make_tokens(config: Config) -> JsonWebTokens | None:
    """Return the signer and verifier of JWT, or None for simple tokens. Raises OperatorError for an unusable
    --auth-token.
    """
    try:
        settings = parse_auth_token(config.auth_token)
        if settings is None:
            return None
        from quorate.api.credentials.tokens import JsonWebTokens

        return JsonWebTokens(settings)
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise OperatorError(f"cannot read {error.filename} (--auth-token): {reason}") from error
    except ValueError as error:
        raise OperatorError(f"cannot use --auth-token: {error}") from error


def make_watches(ring: Ring) -> Watches:
    """Create the worker's watches. They connect to the watch process now and after each of its restarts."""
    watches = Watches(ResponseHeaders(ring).at)

    def send(*parts: bytes) -> None:
        ring.watch.send(MessageKind.WATCH, *parts)
        ring.flush_soon()

    ring.on_message(Part.WATCH, MessageKind.DELIVER, watches.deliver)
    ring.on_open(Part.WATCH, lambda _hello: watches.opened(send))
    return watches


def make_listener(
    config: Config, ring: Ring, calls: NodeCalls, watches: Watches, expiry: Expiry | None = None
) -> Listener:
    """Serve the same calls over gRPC and HTTP/1.1."""

    @cache
    def metrics() -> ApiMetrics:
        from quorate.api.metrics.exposition import ApiMetrics, CallMetrics, ClientMetrics, ProbeMetrics, WatchMetrics

        collectors = CallMetrics(calls.tallies, server.traffic), ProbeMetrics(outcomes), WatchMetrics(watches)
        of_clients = ClientMetrics(server.clients, calls.limiter)
        return ApiMetrics(feature_states(config.feature_gates), *collectors, of_clients, expiry=expiry)

    outcomes = Outcomes()
    server = GrpcServer(calls, limits_of(config))
    if config.metrics == "extensive":
        from quorate.api.metrics import timing

        timing.add_histograms(calls, metrics().registry)
    if config.logs_slow_requests:
        from quorate.api.metrics import timing

        timing.warn_of_slow(calls, config.warning_unary_request_duration / 1000)
    message_bytes_max = config.max_request_bytes + GRPC_OVERHEAD_BYTES
    gateway = Gateway(calls, message_bytes_max) if config.enable_grpc_gateway else None
    other_workers = OtherWorkers(ring, lifecycle.worker_number(), config.api_workers, lambda: metrics().text())
    this_node = ThisNode(ring, calls, other_workers)

    async def examine(may_manage: bool | None) -> tuple[Fields, list[Fields]]:
        from quorate.api import checkup

        is_open = config.enable_v2 and await checkup.if_available(v2_is_open())
        viewer = checkup.Viewer(True, may_manage, calls.callers.state.enabled, bool(is_open))
        return await checkup.examine(this_node, config, await checkup.basis(this_node), viewer)

    control = ClientControl(
        ring, calls, this_node, server.clients, lifecycle.worker_number(), config.api_workers, examine
    )
    Sampler(ring, lifecycle.worker_number())
    if config.enable_v2 and lifecycle.worker_number() == 0:
        warn_of_v2(ring, calls)
    if config.backup_to and lifecycle.worker_number() == 0:
        from quorate.api import backups

        backups.serve_confirmations(config.run_path, this_node)

    async def v2_is_open() -> bool:
        from quorate.api.http.v2.assembly import is_open

        return await is_open(config, ring, calls)

    def make_pages() -> App:
        from quorate.api.http.pages import make_pages
        from quorate.api.http.rest.explorer import RingExplorer
        from quorate.api.http.rest.store import Services

        services = Services(
            calls,
            this_node,
            message_bytes_max,
            RingExplorer(ring, calls),
            config.max_txn_ops,
            config.console,
            config.run_path,
            config=config,
            v2_is_open=v2_is_open if config.enable_v2 else None,
            control=control,
        )
        return make_pages(services, config.enable_grpc_gateway, with_profiles=config.enable_pprof)

    def make_v2() -> App:
        from quorate.api.http.v2.assembly import make_v2

        return make_v2(config, ring, calls, this_node)

    pages = Probes(
        this_node, outcomes, make_scrape(config, this_node, metrics), OnDemand("quorate.api.http.pages", make_pages)
    )
    v2 = OnDemand("quorate.api.http.v2.assembly", make_v2) if config.enable_v2 else None
    metered = partial(Metered, calls, server.clients)
    front = Front(
        metered("gateway", gateway) if gateway else None,
        metered("http", pages),
        config.cors,
        config.host_whitelist,
        lambda: calls.callers.state.enabled,
        names_of(config),
        metered("v2", v2) if v2 else None,
    )
    return Listener(server, HttpServer(front), HttpServer(MetricsFront(pages)))


def warn_of_v2(ring: Ring, calls: NodeCalls) -> None:
    """Log one line as soon as authentication is enabled."""
    if calls.callers.state.enabled:
        log.warn("authentication does not cover /v2, which shares the quota; restrict its guests or drop --enable-v2")
    else:
        ring.at(ring.now() + AUTH_CHECK_S, warn_of_v2, ring, calls)


def names_of(config: Config) -> list[str]:
    """Host names under which clients know this member."""
    urls = (*config.advertise_client_urls, *config.listen_client_urls, *config.listen_client_http_urls)
    return [socket.gethostname(), *(urlsplit(url).hostname or "" for url in urls)]


def make_scrape(config: Config, node: ThisNode, metrics: Callable[[], ApiMetrics]) -> Callable[[], Awaitable[str]]:
    """Create the source of the page /metrics. The metrics library is loaded at the first scrape."""
    ledger: Ledger | None = None
    program = scoreboard.program_of("api", lifecycle.worker_number())

    async def scrape() -> str:
        from quorate.api.metrics import page

        nonlocal ledger
        others = await node.reports()
        starts = scoreboard.starts()
        if starts and ledger is None:  # without a scoreboard, restarts are not noticed
            ledger = page.Ledger(config.run_path / LEDGER_FILE)
        own = MetricsReport(metrics().text(), program, starts.get(program, 0))
        text = page.merge([own, *others], ledger) + page.restarts(starts)
        if config.backup_to:
            from quorate.api import backups

            text += backups.metrics(config.run_path)
        return text

    return scrape


def limits_of(config: Config) -> ConnectionLimits:
    """The settings that concern a connection."""
    return ConnectionLimits(
        message_bytes_max=config.max_request_bytes + GRPC_OVERHEAD_BYTES,
        concurrent_streams_max=config.max_concurrent_streams,
        ping_min_time_s=config.grpc_keepalive_min_time / 1000,
        keepalive_interval_s=config.grpc_keepalive_interval / 1000 or float("inf"),
        keepalive_timeout_s=config.grpc_keepalive_timeout / 1000,
    )


def client_sockets(config: Config) -> list[ListenSocket]:
    """Bind the sockets of all listen URLs. Raises OperatorError if one cannot be bound."""
    main_kind: Kind = "grpc" if config.listen_client_http_urls else "both"
    wanted: list[tuple[str, Kind]] = [(url, main_kind) for url in config.listen_client_urls]
    wanted += [(url, "http") for url in config.listen_client_http_urls]
    wanted += [(url, "metrics") for url in config.listen_metrics_urls]
    if lifecycle.worker_number():  # a path belongs to one process
        wanted = [(url, kind) for url, kind in wanted if not url.startswith("unix")]
    port = tls_port(config) if any(is_encrypted(url) for url, _ in wanted) else None
    share_port = config.socket_reuse_port or config.api_workers > 1
    # The first worker also serves the connections that consensus forwards from the peer port.
    on_peer_port = [] if lifecycle.worker_number() else open_sockets(f"unix://{config.run_path / CALLS_SOCKET}")
    if on_peer_port:
        (config.run_path / CALLS_SOCKET).chmod(0o700)  # the operator's umask is for the sockets of listen URLs
    sockets = [ListenSocket(bound, None, "peer") for bound in on_peer_port]
    urls = [url for url, _ in wanted]
    for url, kind in wanted:
        has_twin = any(are_twins(url, other) for other in urls)
        if is_encrypted(url):
            sockets += [ListenSocket(bound, port, kind, has_twin) for bound in bind(url, share_port)]
        elif not has_twin:
            sockets += [ListenSocket(bound, None, kind) for bound in bind(url, share_port)]
    return sockets


def client_expiry(config: Config) -> Expiry | None:
    """Watch the expiry of the certificates that clients see; None without TLS."""
    files = policy.client_side(config)
    if not files.enabled:
        return None
    from quorate.node.tls.expiry import Expiry

    return Expiry("client", files)


def announce_metrics(one: ListenSocket, address: str) -> None:
    """Log the address if the socket serves only metrics and probes."""
    if one.kind == "metrics":
        log.info("serving metrics", address=address)


def announce_clients(one: ListenSocket, address: str) -> None:
    """Log the address if the socket serves clients."""
    if one.kind in ("peer", "metrics"):
        return
    traffic = {"both": "grpc+http"}.get(one.kind, one.kind)
    if one.tls is not None:
        log.info("serving client traffic securely", traffic=traffic, address=address)
    if one.tls is None or one.is_also_plain:
        log.info("serving client traffic insecurely; this is strongly discouraged!", traffic=traffic, address=address)


def bind(url: str, share_port: bool) -> list[socket.socket]:
    """Bind the sockets for `url`. Raises OperatorError with Go's wording."""
    try:
        return open_sockets(url, share_port=share_port)
    except OSError as error:
        address = url.partition("://")[2]
        reason = (error.strerror or str(error)).lower()
        raise OperatorError(f"listen tcp {address}: bind: {reason}") from error


def tls_port(config: Config) -> TlsPort:
    """Set up TLS for the client port. Raises OperatorError if there is no usable certificate."""
    files = policy.client_side(config)
    if not files.enabled:
        raise OperatorError("TLS key/cert (--cert-file, --key-file) must be provided for client url with HTTPS scheme")
    try:
        return TlsPort(files)
    except (OSError, ValueError) as error:
        raise OperatorError(f"cannot use the client certificates: {error}") from error
