"""The permission that each command and request needs: one table for all of them.

An identity is decoded and looked up once. Its permissions are cached until the auth state changes. Root may do
everything. The most frequent requests (one key, no options) are checked without a protobuf message.

Commands are judged when they are applied, so a change of a rule here is a change of the state machine. It needs a gate
(`wire.levels`), and tests/storage/machine/test_releases.py compares the releases. One rule differs between them:
version 0.1.0 refuses the lease commands of a caller that is no user, and version 0.2.0 accepts them. This version
proposes no such command (`api.v3rpc.lease_commands`). If an older member proposed one, the cluster version at its log
index decides.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.proto import rpc_pb2
from quorate.storage.auth.access import Access
from quorate.storage.auth.store import AuthStore, Rights
from quorate.storage.machine.lessor import Lessor
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.identity import UNCHECKED, Caller, Need
from quorate.wire.messages import Op
from quorate.wire.requests import plain_put_end, plain_range_key

Check = Callable[[Caller | None, bytes], None]

# AuthStore checks these itself, or they are sent before the caller is known.
OPEN: Final = frozenset(
    {
        *(Op.AUTHENTICATE, Op.CREDENTIALS, Op.TOKEN),
        *(Op.AUTH_STATUS, Op.USER_GET, Op.USER_LIST, Op.ROLE_GET, Op.ROLE_LIST, Op.EXPLORE),
        *(Op.V2, Op.V2_WAIT, Op.V2_STATISTICS),  # the v2 API has its own users, which api checks
    }
)
LEASE_COMMANDS: Final = frozenset({Op.LEASE_GRANT, Op.LEASE_REVOKE, Op.LEASE_KEEP_ALIVE})
CALLERS_MAX: Final = 65_536  # size of the cache; when it is exceeded, all callers are looked up again
NOBODY: Final = Caller("", 0)


class KnownCaller(NamedTuple):
    """A caller and its current permissions. None if each request has to find its own error."""

    caller: Caller
    rights: Rights | None


class Authorizer:
    """Checks callers: `check` raises CallFailed if the request is not allowed. Call it only while auth is enabled."""

    def __init__(self, auth: AuthStore, lessor: Lessor) -> None:
        self.follows_first_release = False  # the cluster version says that a member has version 0.1.0
        self._auth = auth
        self._access = Access(auth, lessor.keys_of)
        self._lessor = lessor
        self._epoch = auth.epoch
        self._callers: dict[bytes, KnownCaller] = {}
        self._checks: dict[int, Check] = {
            Op.RANGE: self._range,
            Op.RANGE_CHUNK: self._range,
            Op.PERMISSION: self._permission,
            Op.PUT: self._put,
            Op.DELETE_RANGE: self._delete,
            Op.TXN: self._txn,
            Op.LEASE_GRANT: self._user,
            Op.LEASE_REVOKE: self._revoke,
            Op.LEASE_KEEP_ALIVE: self._keep_alive,
            Op.LEASE_RENEW: self._renew,
            Op.LEASE_TIME_TO_LIVE: self._time_to_live,
            Op.LEASE_LEASES: self._leases,
            Op.ALARM: self._alarm,
            Op.STATUS: self._user,
        }

    def check(self, op: int, identity: bytes, body: bytes) -> None:
        """CallFailed unless the caller is allowed. Requests that are in no table are for root only."""
        caller, rights = self._known(identity)
        if rights is not None:
            if rights.is_root:
                return
            if op == Op.PUT:
                end = plain_put_end(body)
                if end and rights.writable.covers(body[2:end], b""):
                    return
            elif op == Op.RANGE:
                key = plain_range_key(body)
                if key and rights.readable.covers(key, b""):
                    return
        elif identity == UNCHECKED and op not in OPEN:
            raise CallFailed(errors.AUTH_OLD_REVISION)  # auth was enabled since
        elif self.follows_first_release and op in LEASE_COMMANDS:
            self._auth.check_existing_user(caller)
        check = self._checks.get(op)
        if check is not None:
            check(caller, body)
        elif op not in OPEN:
            self._auth.check_admin(caller)

    def caller(self, identity: bytes) -> Caller:
        """The caller that an identity stands for."""
        return self._known(identity).caller

    def _known(self, identity: bytes) -> KnownCaller:
        if self._epoch != self._auth.epoch or len(self._callers) > CALLERS_MAX:
            self._callers.clear()
            self._epoch = self._auth.epoch
        known = self._callers.get(identity)
        if known is None:
            caller = Caller.unpack(identity) if identity else NOBODY
            known = self._callers[identity] = KnownCaller(caller, self._auth.rights_of(caller))
        return known

    def _permission(self, caller: Caller | None, body: bytes) -> None:
        if body == bytes((Need.USER,)):
            self._auth.check_user(caller)
        else:
            self._auth.check_admin(caller)

    def _user(self, caller: Caller | None, _body: bytes) -> None:
        self._auth.check_user(caller)

    def _range(self, caller: Caller | None, body: bytes) -> None:
        self._access.check_range(caller, rpc_pb2.RangeRequest.FromString(body))

    def _put(self, caller: Caller | None, body: bytes) -> None:
        self._access.check_put(caller, rpc_pb2.PutRequest.FromString(body))

    def _delete(self, caller: Caller | None, body: bytes) -> None:
        self._access.check_delete(caller, rpc_pb2.DeleteRangeRequest.FromString(body))

    def _txn(self, caller: Caller | None, body: bytes) -> None:
        self._access.check_txn(caller, rpc_pb2.TxnRequest.FromString(body))

    def _revoke(self, caller: Caller | None, body: bytes) -> None:
        self._access.check_lease(caller, True, rpc_pb2.LeaseRevokeRequest.FromString(body).ID)

    def _keep_alive(self, caller: Caller | None, body: bytes) -> None:
        self._access.check_lease(caller, True, rpc_pb2.LeaseKeepAliveRequest.FromString(body).ID)

    def _renew(self, _caller: Caller | None, _body: bytes) -> None:
        """A batch of renewals does not tell its callers apart. api has to send each renewal as a command of its own."""
        raise CallFailed(errors.AUTH_OLD_REVISION)

    def _time_to_live(self, caller: Caller | None, body: bytes) -> None:
        request = rpc_pb2.LeaseTimeToLiveRequest.FromString(body)
        if request.keys:
            self._access.check_lease(caller, False, request.ID)
        else:
            self._auth.check_user(caller)

    def _leases(self, caller: Caller | None, _body: bytes) -> None:
        self._access.check_all_leases(caller, self._lessor.leases)

    def _alarm(self, caller: Caller | None, body: bytes) -> None:
        if rpc_pb2.AlarmRequest.FromString(body).action == rpc_pb2.AlarmRequest.GET:
            self._auth.check_user(caller)
        else:
            self._auth.check_admin(caller)
