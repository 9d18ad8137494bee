"""grpcio channels to the members: options, trusted certificates, and round-robin over the endpoints."""

import asyncio
import ssl
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import grpc
from cryptography.x509.oid import NameOID

from quorate.client.endpoints import ChannelOptions, Endpoint
from quorate.client.errors import EtcdError
from quorate.client.tls import RenewedContext, TlsFiles
from quorate.node import logs
from quorate.node.tls import certificates

log = logs.named("upstream")

KEEPALIVE_MIN_S: Final = 10.0
REDIAL_S: Final = 1.0  # between two checks of the certificates of a channel without a connection
CLOSE_S: Final = 30.0
# The start of gRPC's text for a call that never left this machine.
NOT_CONNECTED: Final = (
    "failed to connect to all addresses",
    "empty address list",
    "DNS resolution failed",
    "errors resolving",
)


def check_nameless(tls: TlsFiles | None) -> None:
    """ValueError if the proxy's certificate has a common name, or is none. OSError if it cannot be read.

    A member takes that name for the user of each call without a token, so all clients would get its permissions.
    """
    if tls is None or not tls.cert:
        return
    try:
        subject = certificates.load(Path(tls.cert).read_bytes()).subject
    except ValueError:
        raise ValueError(f"open {tls.cert}: no certificate in pem") from None
    for name in subject.get_attributes_for_oid(NameOID.COMMON_NAME):
        if name.value:
            raise ValueError(
                f"cert has non empty Common Name ({name.value!s}): {tls.cert}; clients without a token would act as "
                "this user, so issue --cert without a name: `quorateutl cert issue DIRECTORY proxy --profile client "
                "--no-cn`"
            )


@dataclass(slots=True)
class _Dialled:
    channel: grpc.aio.Channel
    files: ssl.SSLContext | None  # stands for the contents of the TLS files at that time; None without TLS
    checked_at: float = field(default_factory=time.monotonic)


class Channels:
    """One channel for each endpoint, opened at its first use.

    gRPC fixes the certificates of a channel. So a channel without a connection is replaced when they have changed.
    """

    def __init__(self, endpoints: Sequence[Endpoint], tls: TlsFiles | None, options: ChannelOptions) -> None:
        self.endpoints = endpoints
        self._tls = tls
        self._files = RenewedContext(tls or TlsFiles())
        self._options = options
        self._open: dict[Endpoint, _Dialled] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._turn = -1

    def in_turn(self) -> list[grpc.aio.Channel]:
        """The channels of all endpoints that can be dialled. Each call begins with the next endpoint."""
        self._turn = (self._turn + 1) % len(self.endpoints)
        order = (*self.endpoints[self._turn :], *self.endpoints[: self._turn])
        return [channel for endpoint in order if (channel := self._channel(endpoint)) is not None]

    async def close(self) -> None:
        """Close all channels; calls still running fail."""
        for dialled in self._open.values():
            await dialled.channel.close()
        self._open.clear()

    def _channel(self, endpoint: Endpoint) -> grpc.aio.Channel | None:
        old = self._open.get(endpoint)
        try:
            if old is None or self._is_outdated(old):
                self._open[endpoint] = self._dial(endpoint)
                if old is not None:  # calls may still run on a connection that the member is closing
                    closing = asyncio.create_task(old.channel.close(CLOSE_S))
                    self._closing.add(closing)
                    closing.add_done_callback(self._closing.discard)
        except (OSError, ValueError, EtcdError) as error:
            log.error(str(error))
        return self._open[endpoint].channel if endpoint in self._open else None

    def _is_outdated(self, dialled: _Dialled) -> bool:
        state = dialled.channel.get_state() if dialled.files else grpc.ChannelConnectivity.READY
        if state is grpc.ChannelConnectivity.READY or time.monotonic() < dialled.checked_at + REDIAL_S:
            return False
        dialled.checked_at = time.monotonic()
        is_pinned = self._tls is not None and self._tls.skip_verify  # to the member's certificate of that time
        has_failed = state is grpc.ChannelConnectivity.TRANSIENT_FAILURE
        return (is_pinned and has_failed) or dialled.files is not self._files.current()

    def _dial(self, endpoint: Endpoint) -> _Dialled:
        options = _arguments(self._options)
        secure = self._tls is not None if endpoint.secure is None else endpoint.secure
        if not secure:
            return _Dialled(grpc.aio.insecure_channel(endpoint.target, options), None)
        tls, files = self._tls or TlsFiles(), self._files.current()
        check_nameless(tls)  # the file is read now, and may have been replaced since the start
        credentials, named = tls.trusting(endpoint.target) if tls.skip_verify else (tls.credentials(), tls.options())
        return _Dialled(grpc.aio.secure_channel(endpoint.target, credentials, [*options, *named]), files)


def _arguments(options: ChannelOptions) -> list[tuple[str, int | str]]:
    """The options under gRPC's names."""
    dial_ms = max(int(options.dial_timeout_s * 1000), 100)
    timeout_ms = int(options.keepalive_timeout_s * 1000)
    return [
        ("grpc.max_send_message_length", options.send_bytes_max),
        ("grpc.max_receive_message_length", options.receive_bytes_max),
        ("grpc.min_reconnect_backoff_ms", dial_ms),
        ("grpc.initial_reconnect_backoff_ms", 100),
        ("grpc.max_reconnect_backoff_ms", dial_ms),
        ("grpc.keepalive_time_ms", int(max(options.keepalive_time_s, KEEPALIVE_MIN_S) * 1000)),
        ("grpc.keepalive_timeout_ms", timeout_ms),
        ("grpc.http2.ping_timeout_ms", timeout_ms),  # the default would be a minute
        ("grpc.http2.max_pings_without_data", 0),
        ("grpc.enable_http_proxy", 0),
        ("grpc.use_local_subchannel_pool", 1),
    ]
