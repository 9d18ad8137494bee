"""`quorate gateway start` and `quorate grpc-proxy start`: etcd's commands and flags."""

from __future__ import annotations

import os
import ssl
import sys
from collections.abc import Coroutine
from functools import partial
from math import inf
from pathlib import Path
from typing import Any, Final

import click

from quorate.api.http2.limits import ConnectionLimits
from quorate.client.endpoints import RECEIVE_BYTES_MAX, ChannelOptions
from quorate.client.errors import EtcdError
from quorate.node import logs
from quorate.node.settings import cobra, flags, go_values
from quorate.node.settings.config import CIPHER_SUITES, WORDS, Config
from quorate.node.tls.contexts import VERSIONS
from quorate.node.tls.policy import TlsSettings
from quorate.proxy import gateway
from quorate.proxy.endpoints import BadEndpoint
from quorate.proxy.gateway import GatewaySettings
from quorate.proxy.grpc import server
from quorate.proxy.grpc.registration import Registration
from quorate.proxy.grpc.server import GrpcProxy
from quorate.proxy.grpc.upstream import NamelessFiles

KEEPALIVE_MIN_S: Final = 10.0  # of gRPC's clients
KEEPALIVE_NEVER_S: Final = 365 * 86_400
DURATION: Final = cobra.FlagValue("duration", go_values.duration_ms)  # in whole milliseconds
BOOLEAN: Final = cobra.FlagValue("boolean", go_values.read_bool)
LIST: Final = cobra.FlagValue("list", partial(flags.read_value, WORDS))


def _flag(name: str, default: str | int, text: str, kind: cobra.FlagValue | None = None) -> click.Option:
    """A flag of this kind, or of the type of its default. A boolean flag without a value means true."""
    if default is False:
        return click.Option([name], default="false", type=BOOLEAN, is_flag=False, flag_value="true", help=text)
    return click.Option([name], default=default, type=kind, show_default=default != "" or kind is not None, help=text)


DISCOVERY: Final = (
    _flag("--discovery-srv", "", "Domain whose SRV records name the endpoints."),
    _flag("--discovery-srv-name", "", "Service name in the SRV records."),
    _flag("--insecure-discovery", False, "Take endpoints from SRV records without verifying their certificates."),
)


@click.group(cls=cobra.CobraGroup)
def cli() -> None:
    """Run a proxy between clients and a cluster."""


@cli.group("gateway")
def gateway_group() -> None:
    """Forward TCP connections."""


GATEWAY: Final = (
    _flag("--endpoints", "127.0.0.1:2379", "Addresses to forward connections to.", LIST),
    *DISCOVERY,
    _flag("--listen-addr", "127.0.0.1:23790", "Address to listen on."),
    _flag("--retry-delay", "1m0s", "Time between two probes of an address that does not answer.", DURATION),
    _flag("--trusted-ca-file", "", "CA of the certificates of discovered endpoints."),
)


@gateway_group.command("start", params=[*GATEWAY])
def start_gateway(endpoints: list[str], retry_delay: int, **rest: Any) -> None:
    """Forward connections to addresses that answer."""
    settings = GatewaySettings(endpoints=tuple(endpoints), retry_s=max(retry_delay, 1) / 1000, **rest)
    _run("gateway", gateway.serve(settings))


@cli.group("grpc-proxy")
def grpc_proxy_group() -> None:
    """Forward gRPC calls."""


LISTENING: Final = (
    _flag("--listen-addr", "127.0.0.1:23790", "Address to listen on."),
    _flag("--metrics-addr", "", "Further address, http:// or https://, for /metrics and /health."),
    _flag("--cert-file", "", "Certificate shown to clients."),
    _flag("--key-file", "", "Key of that certificate."),
    _flag("--trusted-ca-file", "", "CA that client certificates are verified with."),
    _flag("--client-crl-file", "", "Revoked client certificates."),
    _flag("--auto-tls", False, "Serve clients with a certificate made at the start."),
    _flag("--listen-cipher-suites", "", "TLS cipher suites by their IANA names.", LIST),
    _flag("--tls-min-version", "TLS1.2", "Lowest TLS version, TLS1.2 or TLS1.3."),
    _flag("--tls-max-version", "", "Highest TLS version, TLS1.2 or TLS1.3."),
    _flag("--self-signed-cert-validity", 1, "Years for which the certificate of --auto-tls is valid."),
    _flag("--data-dir", "default.proxy", "Directory of the certificate of --auto-tls."),
    _flag("--max-concurrent-streams", 2**32 - 1, "Streams a client may have open on one connection."),
    _flag("--grpc-keepalive-min-time", "5s", "Shortest time between two pings of a client.", DURATION),
    _flag("--grpc-keepalive-interval", "2h0m0s", "Silence after which a client connection is probed.", DURATION),
    _flag("--grpc-keepalive-timeout", "20s", "Time for the answer to a probe.", DURATION),
)
DIALLING: Final = (
    _flag("--endpoints", "127.0.0.1:2379", "Client addresses of the members.", LIST),
    _flag("--endpoints-auto-sync-interval", "0s", "Interval for updating the members' addresses; 0: never.", DURATION),
    *DISCOVERY,
    _flag("--cert", "", "Certificate shown to the members; without a common name."),
    _flag("--key", "", "Key of that certificate."),
    _flag("--cacert", "", "CA of the members' certificates."),
    _flag("--insecure-skip-tls-verify", False, "Do not verify the members' certificates."),
    _flag("--max-send-bytes", 1_572_864, "Largest message sent to a member."),
    _flag("--max-recv-bytes", RECEIVE_BYTES_MAX, "Largest message accepted from a member."),
    _flag("--dial-keepalive-time", "0s", "Silence after which a member's connection is probed; 0: never.", DURATION),
    _flag("--dial-keepalive-timeout", "20s", "Time for the answer to such a probe.", DURATION),
    _flag("--permit-without-stream", False, "Probe also while there is no call."),
)
FEATURES: Final = (
    _flag("--namespace", "", "Prefix added to every key of every client."),
    _flag("--advertise-client-url", "127.0.0.1:23790", "Address told to clients and registered."),
    _flag("--resolver-prefix", "", "Prefix of the keys under which proxies register."),
    _flag("--resolver-ttl", 0, "Seconds until the registration of a stopped proxy expires."),
    _flag("--enable-pprof", False, "Serve profiles of the proxy below /debug/pprof/."),
    _flag("--debug", False, "Log more."),
    _flag("--experimental-enable-grpc-logging", False, "The same."),
    _flag(
        "--experimental-serializable-ordering",
        False,
        "Never answer a serializable read with an older state than before.",
    ),
)


@grpc_proxy_group.command("start", params=[*LISTENING, *DIALLING, *FEATURES])
def start_grpc_proxy(**given: Any) -> None:
    """Forward calls to members that answer."""
    try:
        proxy = _proxy(given)
    except ValueError as error:
        _fail(str(error))
    level = "debug" if given["debug"] or given["experimental_enable_grpc_logging"] else "info"
    _run("grpc-proxy", server.serve(proxy), level)


def _proxy(given: dict[str, Any]) -> GrpcProxy:
    """Build the proxy from the flags; ValueError with etcd's words if they contradict each other."""
    prefix, ttl, address = given["resolver_prefix"], given["resolver_ttl"], given["advertise_client_url"]
    if prefix and ttl < 1:
        raise ValueError(f"invalid resolver-ttl {ttl}")
    if not prefix and ttl > 0:
        raise ValueError(f'invalid resolver-prefix "{prefix}"')
    if prefix and not address:
        raise ValueError(f'invalid advertise-client-url "{address}"')
    _check_tls(given)
    namespace = os.fsencode(given["namespace"])
    return GrpcProxy(
        endpoints=tuple(given["endpoints"]),
        listen_addr=given["listen_addr"],
        metrics_addr=given["metrics_addr"],
        namespace=namespace,
        registration=Registration(address, prefix, ttl, namespace),
        dial=_dial_options(given),
        dial_tls=_dial_tls(given),
        listen_tls=_listen_tls(given),
        sync_s=given["endpoints_auto_sync_interval"] / 1000,
        limits=_limits(given),
        data_dir=Path(given["data_dir"]),
        certificate_years=given["self_signed_cert_validity"],
        serves_profiles=given["enable_pprof"],
        is_ordered=given["experimental_serializable_ordering"],
        discovery_srv=given["discovery_srv"],
        discovery_srv_name=given["discovery_srv_name"],
        insecure_discovery=given["insecure_discovery"],
    )


def _dial_options(given: dict[str, Any]) -> ChannelOptions:
    probing_ms = given["dial_keepalive_time"]
    return ChannelOptions(
        keepalive_time_s=max(probing_ms / 1000, KEEPALIVE_MIN_S) if probing_ms else KEEPALIVE_NEVER_S,
        keepalive_timeout_s=given["dial_keepalive_timeout"] / 1000,
        receive_bytes_max=_size(given["max_recv_bytes"]),
    )


def _dial_tls(given: dict[str, Any]) -> NamelessFiles | None:
    ca, cert, key, blind = (given[name] for name in ("cacert", "cert", "key", "insecure_skip_tls_verify"))
    if bool(cert) != bool(key):
        raise ValueError("the flags --cert and --key must be given together")
    return NamelessFiles(ca or None, cert or None, key or None, skip_verify=blind) if ca or cert or blind else None


def _check_tls(given: dict[str, Any]) -> None:
    lowest, highest = given["tls_min_version"], given["tls_max_version"]
    if given["auto_tls"] and given["self_signed_cert_validity"] < 1:
        raise ValueError("selfSignedCertValidity is invalid,it should be greater than 0")
    for flag, version in (("tls-min-version", lowest), ("tls-max-version", highest)):
        if version and version not in VERSIONS:
            raise ValueError(f'{flag} is invalid: unexpected TLS version "{version}" (must be one of: TLS1.2, TLS1.3)')
    if highest and lowest > highest:
        raise ValueError(f"min version ({lowest}) is greater than max version ({highest})")
    if lowest == "TLS1.3" and given["listen_cipher_suites"]:
        raise ValueError("cipher suites cannot be configured when only TLS1.3 is enabled")


def _listen_tls(given: dict[str, Any]) -> TlsSettings | None:
    cert_file, key_file, auto = given["cert_file"], given["key_file"], given["auto_tls"]
    if bool(cert_file) != bool(key_file):
        raise ValueError(f"KeyFile and CertFile must both be present[key: {key_file}, cert: {cert_file}]")
    if not cert_file and not auto:
        return None
    for suite in given["listen_cipher_suites"]:
        if suite not in CIPHER_SUITES:
            raise ValueError(f'unexpected TLS cipher suite "{suite}"')
    return TlsSettings(
        cert_file=cert_file,
        key_file=key_file,
        client_cert_file="",
        client_key_file="",
        trusted_ca_file=given["trusted_ca_file"],
        crl_file=given["client_crl_file"],
        client_cert_auth=False,
        allowed_cns=(),
        allowed_hostnames=(),
        self_made=auto and not cert_file,
        verify_address=False,
        cipher_suites=tuple(given["listen_cipher_suites"]),
        min_version=given["tls_min_version"],
        max_version=given["tls_max_version"],
    )


def _limits(given: dict[str, Any]) -> ConnectionLimits:
    """The limits of a client's connection. A message that could not be sent on is refused at its arrival."""
    usual, message_bytes = ConnectionLimits(), _size(given["max_send_bytes"])
    ping_min_s = given["grpc_keepalive_min_time"] / 1000
    return ConnectionLimits(
        message_bytes_max=message_bytes,
        partial_bytes_max=max(usual.partial_bytes_max, 2 * message_bytes),
        concurrent_streams_max=_size(given["max_concurrent_streams"]),
        ping_min_time_s=ping_min_s,
        idle_ping_min_time_s=ping_min_s,
        keepalive_interval_s=given["grpc_keepalive_interval"] / 1000 or inf,
        keepalive_timeout_s=given["grpc_keepalive_timeout"] / 1000,
    )


def _size(limit: int) -> int:
    """A limit that gRPC can express; 0 and less mean none."""
    return limit if 0 < limit < RECEIVE_BYTES_MAX else RECEIVE_BYTES_MAX


def _run(name: str, serving: Coroutine[Any, Any, None], level: str = "info") -> None:
    logs.start(Config(log_level=level), name)
    import uvloop

    try:
        uvloop.run(serving)
    except (BadEndpoint, EtcdError, ValueError, ssl.SSLError) as error:
        _fail(str(error))
    except OSError as error:
        _fail(f"open {error.filename}: {(error.strerror or '').lower()}" if error.filename else str(error))


def _fail(sentence: str) -> Any:
    sys.stderr.write(f"{sentence}\n")
    sys.exit(1)
