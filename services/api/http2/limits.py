"""Limits of one connection, and a meter that distinguishes a busy client from a flood."""

from dataclasses import dataclass

from quorate.proto.frames import ENHANCE_YOUR_CALM, ConnectionFailure


@dataclass(frozen=True, slots=True)
class ConnectionLimits:
    """Limits of one connection. The defaults are etcd's where etcd has one."""

    message_bytes_max: int = 1_572_864 + 524_288  # a whole gRPC message: max-request-bytes and gRPC's overhead
    concurrent_streams_max: int = 0xFFFF_FFFF  # etcd: --max-concurrent-streams
    header_list_bytes_max: int = 65_536  # a larger list gets 431, more than four times this gets GOAWAY
    partial_bytes_max: int = 64 << 20  # bytes of unfinished requests held for one connection
    stream_window_bytes: int = 1 << 20  # receive window of a stream
    connection_window_bytes: int = 4 << 20  # receive window of the connection
    frame_bytes_max: int = 32_768  # largest DATA frame sent, if the peer allows it; bounds the wait of other streams
    send_high_bytes: int = 1 << 20  # a stream with more than this queued is blocked
    send_low_bytes: int = 256 << 10  # and is writable again below this
    polices_pings: bool = True  # disconnect clients that ping too often
    ping_min_time_s: float = 5.0  # etcd: --grpc-keepalive-min-time
    idle_ping_min_time_s: float = 7200.0  # the same for a connection without streams
    keepalive_interval_s: float = 7200.0  # etcd: --grpc-keepalive-interval
    keepalive_timeout_s: float = 20.0  # etcd: --grpc-keepalive-timeout


class Strain:
    """Counts frames that cost the server work without any use to the client: resets, settings, empty frames.

    A token bucket, refilled by `relax`: a client may spend BURST at once and RATE_PER_S continuously. An etcd client
    that cancels every call stays far below. The floods of CVE-2019-9511 to 9518 and CVE-2023-44487 do not.
    """

    BURST = 10_000
    RATE_PER_S = 1_000
    WINDOW_UPDATES_FREE = 20_000  # between two ticks, in addition to those that the sent data requires

    __slots__ = ("spent", "window_updates")

    def __init__(self) -> None:
        self.spent = 0
        self.window_updates = 0

    def charge(self, cost: int, what: str) -> None:
        """Add `cost`. Raises ConnectionFailure above the limit."""
        self.spent += cost
        if self.spent > self.BURST:
            raise ConnectionFailure(ENHANCE_YOUR_CALM, f"too many {what} frames")

    def charge_window_update(self, frames_called_for: int) -> None:
        """Count one WINDOW_UPDATE. `frames_called_for` is the number of recently sent frames that justify one."""
        self.window_updates += 1
        if self.window_updates > self.WINDOW_UPDATES_FREE + 4 * frames_called_for:
            raise ConnectionFailure(ENHANCE_YOUR_CALM, "too many WINDOW_UPDATE frames")

    def relax(self, elapsed_s: float) -> None:
        """Refill the bucket for `elapsed_s` seconds."""
        self.spent = max(0, self.spent - int(self.RATE_PER_S * elapsed_s))
        self.window_updates = 0
