"""etcdserverpb.Lease: grants, revocations and renewals go through the log; the remaining time of a lease is read.

A renewal is a log entry like a write. So every member counts the same time to live whichever member leads next, and a
renewal cannot race with the expiry of the same lease. The log also keeps the answers of a KeepAlive stream in the order
of its requests.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from quorate.api.calls.dispatch import Context, Responses, Route, StreamRoute
from quorate.api.calls.identities import Callers
from quorate.api.calls.protocols import CallStream, Cancel, Done, StreamDone
from quorate.api.calls.ring import Ring
from quorate.api.calls.watches import MESSAGE_PREFIX
from quorate.api.v3rpc import lease_commands
from quorate.api.v3rpc.quota import Quota
from quorate.api.v3rpc.renewals import Renewals
from quorate.proto.rpc_pb2 import (
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseLeasesRequest,
    LeaseRevokeRequest,
    LeaseTimeToLiveRequest,
)
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import Op
from quorate.wire.requests import LEASE_COST_BYTES

_SUFFIX_BITS: Final = 48
_COUNTER_BITS: Final = 8
_POSITIVE: Final = (1 << 63) - 1

_Renewed = Callable[[bytes, EtcdError | None, bytes], None]  # `Done`, with the request in front


class LeaseIds:
    """Generates ids for leases granted without one, as etcd does: the member's low 16 bits, 40 bits of the start time
    in milliseconds, and a counter of 8 bits that overflows into them. Workers of one member count from different
    starts. If an id is taken nevertheless, the next one is used.
    """

    def __init__(self, started_at_ms: int, worker: int) -> None:
        self._suffix = (started_at_ms << _COUNTER_BITS) + (worker << (_COUNTER_BITS + 10))

    def next(self, member_id: int) -> int:
        self._suffix += 1
        suffix = self._suffix & ((1 << _SUFFIX_BITS) - 1)
        return ((member_id << _SUFFIX_BITS) | suffix) & _POSITIVE


class LeaseService:
    """The service. `ids` is shared with all other code in this process that grants leases."""

    def __init__(self, ring: Ring, ids: LeaseIds, quota: Quota, callers: Callers) -> None:
        self._ring = ring
        self._quota = quota
        self._callers = callers
        self._ids = ids
        self._renewals = Renewals(ring)

    def routes(self) -> dict[str, Route]:
        service = "/etcdserverpb.Lease"
        return {
            f"{service}/LeaseGrant": Route(self.grant),
            f"{service}/LeaseRevoke": Route(self.revoke),
            f"{service}/LeaseTimeToLive": Route(self.time_to_live),
            f"{service}/LeaseLeases": Route(self.leases),
        }

    def streams(self) -> dict[str, StreamRoute]:
        return {"/etcdserverpb.Lease/LeaseKeepAlive": StreamRoute(self.keep_alive, is_lasting=True)}

    def grant(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        request = LeaseGrantRequest.FromString(body)
        if self._quota.refuses(LEASE_COST_BYTES, done, expires_at):
            return None
        if request.ID:
            return lease_commands.order(self._ring, Op.LEASE_GRANT, body, done, expires_at, context.identity)
        return self._grant_any(request, context, done, expires_at)

    def _grant_any(
        self, request: LeaseGrantRequest, context: Context, done: Done, expires_at: float | None
    ) -> Cancel | None:
        """Grant a lease with a generated id. If the id exists, the grant was refused without effect, and the next id is
        tried.
        """
        role = self._ring.role
        request.ID = self._ids.next(role.member_id if role is not None else 0)

        def granted(error: EtcdError | None, response: bytes) -> None:
            if error != errors.LEASE_EXIST:
                done(error, response)
                return
            try:
                self._grant_any(request, context, done, expires_at)
            except CallFailed as failed:
                done(failed.error, b"")

        body = request.SerializeToString()
        return lease_commands.order(self._ring, Op.LEASE_GRANT, body, granted, expires_at, context.identity)

    def revoke(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        LeaseRevokeRequest.FromString(body)
        return lease_commands.order(self._ring, Op.LEASE_REVOKE, body, done, expires_at, context.identity)

    def time_to_live(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        LeaseTimeToLiveRequest.FromString(body)
        self._ring.add(self._ring.reads, Op.LEASE_TIME_TO_LIVE, body, done, expires_at, context.identity)

    def leases(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        LeaseLeasesRequest.FromString(body)
        self._ring.add(self._ring.local, Op.LEASE_LEASES, body, done, expires_at, context.identity)

    def keep_alive(self, context: Context, responses: Responses, done: StreamDone) -> CallStream:
        return _KeepAlive(self._ring, self._renewals, self._callers, context, responses, done)


class _KeepAlive:
    """A stream of renewals. Each gets one answer; the first error ends the stream."""

    def __init__(
        self,
        ring: Ring,
        renewals: Renewals,
        callers: Callers,
        context: Context,
        responses: Responses,
        done: StreamDone,
    ) -> None:
        self._ring = ring
        self._renewals = renewals
        self._callers = callers
        self._context = context
        self._responses = responses
        self._done = done
        self._waiting = 0
        self._is_half_closed = False
        self._is_over = False

    # --- the caller ------------------------------------------------------------------------------------------

    def send(self, body: bytes) -> None:
        if self._is_over:
            return
        context = self._context
        if not (context.names_caller or context.identity or self._callers.state.enabled):
            self._renewals.add(self, body)  # the usual case
            self._waiting += 1
            return
        self._renewals.send()  # keep the order: earlier renewals go first
        self._waiting += 1
        self._callers.identify(context, partial(self._renew, body, self._answered_first))

    def half_close(self) -> None:
        self._is_half_closed = True
        if not self._waiting:
            self._ring.soon(self._end, None)

    def cancel(self) -> None:
        self._is_over = True

    def pause(self) -> None:
        """Nothing to pause: an answer is no larger than its request, and no requests are read while the connection is
        full.
        """

    def resume(self) -> None:
        """See `pause`."""

    # --- renewals in batches ----------------------------------------------------------------------------------

    def renewed(self, count: int, messages: bytes) -> None:
        self._waiting -= count
        if self._is_over:
            return
        self._responses.send_framed(messages)
        if self._is_half_closed and not self._waiting:
            self._end(None)

    def refused(self, lease_ids: tuple[int, ...], error: EtcdError) -> None:
        if error == errors.AUTH_OLD_REVISION and not self._is_over:  # auth was enabled in the meantime
            for lease_id in lease_ids:
                body = LeaseKeepAliveRequest(ID=lease_id).SerializeToString()
                self._callers.identify(self._context, partial(self._renew, body, self._answered_first))
            return
        self._waiting -= len(lease_ids)
        if not self._is_over:
            self._end(error)

    # --- single renewals ---------------------------------------------------------------------------------------

    def _renew(self, body: bytes, answered: _Renewed, error: EtcdError | None) -> None:
        if error:
            self._answered(error, b"")
            return
        identity = self._context.identity
        try:
            lease_commands.order(self._ring, Op.LEASE_KEEP_ALIVE, body, partial(answered, body), None, identity)
        except CallFailed as failed:
            self._answered(failed.error, b"")

    def _answered_first(self, body: bytes, error: EtcdError | None, response: bytes) -> None:
        """Complete a renewal. If users or roles changed while it was in transit, identify the caller again and repeat
        it once.
        """
        if error == errors.AUTH_OLD_REVISION and not self._is_over:
            self._callers.identify(self._context, partial(self._renew, body, self._answered_again))
        else:
            self._answered(error, response)

    def _answered_again(self, _body: bytes, error: EtcdError | None, response: bytes) -> None:
        self._answered(error, response)

    def _answered(self, error: EtcdError | None, response: bytes) -> None:
        if not error:
            self.renewed(1, MESSAGE_PREFIX.pack(0, len(response)) + response)
            return
        self._waiting -= 1
        if not self._is_over:
            self._end(error)

    def _end(self, error: EtcdError | None) -> None:
        if not self._is_over:
            self._is_over = True
            self._done(error)
