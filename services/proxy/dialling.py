"""grpcio channels to the members: options, trusted certificates, and round-robin over the endpoints."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import grpc
from cryptography.x509.oid import NameOID

from quorate.client.endpoints import ChannelOptions, Endpoint
from quorate.client.errors import NoEndpointsError
from quorate.client.tls import TlsFiles
from quorate.node import logs
from quorate.node.tls import certificates

log = logs.named("upstream")

KEEPALIVE_MIN_S: Final = 10.0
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


class Channels:
    """One channel for each endpoint, opened at its first use. `next` returns them round-robin."""

    def __init__(self, endpoints: Sequence[Endpoint], tls: TlsFiles | None, options: ChannelOptions) -> None:
        self.endpoints = endpoints
        self._tls = tls
        self._options = options
        self._open: dict[Endpoint, grpc.aio.Channel] = {}
        self._turn = -1

    def next(self) -> grpc.aio.Channel:
        """The next channel in round-robin order."""
        self._turn = (self._turn + 1) % len(self.endpoints)
        endpoint = self.endpoints[self._turn]
        channel = self._open.get(endpoint)
        if channel is None:
            channel = self._open[endpoint] = self._dial(endpoint)
        return channel

    def _dial(self, endpoint: Endpoint) -> grpc.aio.Channel:
        options = _arguments(self._options)
        secure = self._tls is not None if endpoint.secure is None else endpoint.secure
        if not secure:
            return grpc.aio.insecure_channel(endpoint.target, options)
        tls = self._tls or TlsFiles()
        try:
            check_nameless(tls)  # the file is read now, and may have been replaced since the start
        except ValueError as error:
            log.error(str(error))
            raise NoEndpointsError from None
        credentials, named = tls.trusting(endpoint.target) if tls.skip_verify else (tls.credentials(), tls.options())
        return grpc.aio.secure_channel(endpoint.target, credentials, [*options, *named])

    async def close(self) -> None:
        """Close all channels; calls still running fail."""
        for channel in self._open.values():
            await channel.close()
        self._open.clear()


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
