"""grpc.health.v1.Health: the whole server, under the empty name, is SERVING as long as this process runs."""

from __future__ import annotations

from quorate.api.calls.dispatch import Context, Responses, Route, StreamRoute
from quorate.api.calls.protocols import CallStream, Done, StreamDone
from quorate.api.calls.ring import Ring
from quorate.proto.health_pb2 import HealthCheckRequest, HealthCheckResponse, HealthListResponse
from quorate.wire import errors
from quorate.wire.errors import CallFailed

SERVING = HealthCheckResponse(status=HealthCheckResponse.SERVING).SerializeToString()
ALL = HealthListResponse(statuses={"": HealthCheckResponse(status=HealthCheckResponse.SERVING)}).SerializeToString()
SERVICE_UNKNOWN = HealthCheckResponse(status=HealthCheckResponse.SERVICE_UNKNOWN).SerializeToString()


class Health:
    """The service. As in etcd, neither a missing leader nor an alarm changes the status. A learner refuses this call
    like any other.
    """

    def __init__(self, ring: Ring) -> None:
        self._ring = ring

    def routes(self) -> dict[str, Route]:
        service = "/grpc.health.v1.Health"
        return {f"{service}/Check": Route(self.check, is_open=True), f"{service}/List": Route(self.list, is_open=True)}

    def streams(self) -> dict[str, StreamRoute]:
        return {"/grpc.health.v1.Health/Watch": StreamRoute(self.watch, is_lasting=True)}

    def check(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        if HealthCheckRequest.FromString(body).service:
            raise CallFailed(errors.HEALTH_UNKNOWN_SERVICE)
        done(None, SERVING)

    def list(self, _body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        done(None, ALL)

    def watch(self, context: Context, responses: Responses, done: StreamDone) -> CallStream:
        return _Watch(self._ring, responses)


class _Watch:
    """Sends the status once. The status cannot change while this process runs."""

    def __init__(self, ring: Ring, responses: Responses) -> None:
        self._ring = ring
        self._responses = responses
        self._is_over = False

    def send(self, body: bytes) -> None:
        is_known = not HealthCheckRequest.FromString(body).service
        self._ring.soon(self._send_response, SERVING if is_known else SERVICE_UNKNOWN)

    def half_close(self) -> None:
        """The client has no more requests. The response stream stays open."""

    def cancel(self) -> None:
        self._is_over = True

    def pause(self) -> None:
        """Nothing to pause: a single response never fills a stream."""

    def resume(self) -> None:
        """See `pause`."""

    def _send_response(self, status: bytes) -> None:
        if not self._is_over:
            self._responses.send(status)
