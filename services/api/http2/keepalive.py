"""Keepalive pings: limits the pings of clients, and pings silent connections."""

from typing import Final

from quorate.api.http2.limits import ConnectionLimits
from quorate.proto import frames
from quorate.proto.frames import ConnectionFailure

PING_STRIKES_MAX: Final = 2

OUR_PING: Final = b"keepaliv"
DRAIN_PING: Final = b"draining"
BANDWIDTH_PING: Final = bytes((2, 4, 16, 16, 9, 14, 7, 7))  # grpc-go's, internal/transport/bdp_estimator.go


class Keepalive:
    """Ping state of one connection. Times are seconds of the host's monotonic clock."""

    __slots__ = ("_last_ping", "_limits", "_strikes", "probed_at", "received_at")

    def __init__(self, limits: ConnectionLimits, now: float) -> None:
        self._limits = limits
        self._last_ping = -limits.idle_ping_min_time_s
        self._strikes = 0
        self.received_at = now  # when the peer last sent anything
        self.probed_at: float | None = None  # when this server's unanswered ping was sent

    def admit_ping(self, now: float, *, has_streams: bool, answered: bool) -> None:
        """Count a client's ping. Raises ConnectionFailure `too_many_pings` at the third one that is too early.

        A ping after the server has sent something is always allowed, as clients measure bandwidth with such pings. The
        rule is gRPC's proposal A8 with etcd's minimum time.
        """
        limits = self._limits
        early_before = self._last_ping + (limits.ping_min_time_s if has_streams else limits.idle_ping_min_time_s)
        self._last_ping = now
        if answered:
            self._strikes = 0
            return
        if now < early_before:
            self._strikes += 1
        if self._strikes > PING_STRIKES_MAX and self._limits.polices_pings:
            raise ConnectionFailure(frames.ENHANCE_YOUR_CALM, "too_many_pings")

    def probe(self, now: float) -> bool:
        """Whether a ping is due. Raises ConnectionFailure when the last one was not answered in time."""
        if self.probed_at is not None:
            if self.received_at > self.probed_at:
                self.probed_at = None
            elif now - self.probed_at >= self._limits.keepalive_timeout_s:
                raise ConnectionFailure(frames.NO_ERROR, "keepalive ping was not answered")
            else:
                return False
        if now - self.received_at < self._limits.keepalive_interval_s:
            return False
        self.probed_at = now
        return True
