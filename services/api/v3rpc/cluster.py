"""etcdserverpb.Cluster: calls about members, answered by consensus."""

from __future__ import annotations

from functools import partial

from quorate.api.calls.dispatch import Context, DeferredCall, Route, Unary
from quorate.api.calls.protocols import Cancel, Done
from quorate.api.calls.ring import Ring
from quorate.api.v3rpc.permission import PermissionCheck
from quorate.wire.identity import Need
from quorate.wire.messages import ClusterOp

_OPS = {
    "MemberList": (ClusterOp.MEMBER_LIST, Need.USER),
    "MemberAdd": (ClusterOp.MEMBER_ADD, Need.ADMIN),
    "MemberRemove": (ClusterOp.MEMBER_REMOVE, Need.ADMIN),
    "MemberUpdate": (ClusterOp.MEMBER_UPDATE, Need.ADMIN),
    "MemberPromote": (ClusterOp.MEMBER_PROMOTE, Need.ADMIN),
}


class ClusterService:
    """Forwards each call unchanged if the caller has permission."""

    def __init__(self, ring: Ring) -> None:
        self._ring = ring
        self._permission = PermissionCheck(ring)

    def routes(self) -> dict[str, Route]:
        return {f"/etcdserverpb.Cluster/{name}": Route(self._forwarder(op, need)) for name, (op, need) in _OPS.items()}

    def _forwarder(self, op: ClusterOp, need: Need) -> Unary:
        def start(body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel:
            call = DeferredCall()
            proceed = partial(call.start, partial(self._ring.call, op, body, done, expires_at))
            self._permission.check(need, context, done, expires_at, proceed)
            return call.cancel

        return start
