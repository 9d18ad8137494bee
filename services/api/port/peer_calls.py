"""Calls answered on the peer port: those of `etcdctl endpoint status`, `endpoint health` and `member list`.

etcd 3.4 and 3.5 answer every call there, later versions answer none. Keys are served on the client port only, which has
its own access rules.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from quorate.api.calls.dispatch import Context, Route
from quorate.api.calls.limiter import lists_alarms
from quorate.api.calls.protocols import Cancel, Done
from quorate.proto.rpc_pb2 import RangeRequest
from quorate.wire import errors
from quorate.wire.errors import CallFailed

HEALTH_KEY: Final = b"health"  # `endpoint health` reads this key, whether it exists or not


def _any(_body: bytes) -> bool:
    return True


def _is_health_check(body: bytes) -> bool:
    request = RangeRequest.FromString(body)
    return request.key == HEALTH_KEY and not request.range_end


ANSWERED: Final[Mapping[str, Callable[[bytes], bool]]] = {
    "/etcdserverpb.Maintenance/Status": _any,
    "/etcdserverpb.Maintenance/Alarm": lists_alarms,
    "/etcdserverpb.Cluster/MemberList": _any,
    "/etcdserverpb.Auth/Authenticate": _any,
    "/etcdserverpb.KV/Range": _is_health_check,
}  # path: accepts the request


def on_the_peer_port(routes: Mapping[str, Route]) -> dict[str, Route]:
    """Select the routes that are answered on the peer port."""
    return {path: _only(routes[path], may) for path, may in ANSWERED.items() if path in routes}


def _only(route: Route, may: Callable[[bytes], bool]) -> Route:
    """Restrict the route to requests that `may` accepts; others are refused."""

    def start(body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        if not may(body):
            raise CallFailed(errors.PERMISSION_DENIED)
        return route.start(body, context, done, expires_at)

    return route._replace(start=start)
