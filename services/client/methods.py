"""Every unary call of etcd's API: its path, its message types, and whether it can be retried."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from google.protobuf.message import Message

from quorate.proto import rpc_pb2 as rpc
from quorate.proto.methods import METHODS

Q = TypeVar("Q", bound=Message)
A = TypeVar("A", bound=Message)


@dataclass(frozen=True, slots=True)
class Method(Generic[Q, A]):
    """One call. A read changes nothing, so it can be resent to another endpoint if its answer was lost."""

    path: str
    request: type[Q]
    decode: Callable[[bytes], A]
    is_read: bool = False
    is_stream: bool = False  # a stream used for one request and one answer


_PATHS: Final = {(method.input_type.name, method.output_type.name): path for path, method in METHODS.items()}


def _write(request: type[Q], answer: type[A]) -> Method[Q, A]:
    return Method(_PATHS[request.__name__, answer.__name__], request, answer.FromString)


def _read(request: type[Q], answer: type[A]) -> Method[Q, A]:
    path = _PATHS[request.__name__, answer.__name__]
    return Method(path, request, answer.FromString, is_read=True, is_stream=METHODS[path].server_streaming)


RANGE: Final = _read(rpc.RangeRequest, rpc.RangeResponse)
PUT: Final = _write(rpc.PutRequest, rpc.PutResponse)
DELETE_RANGE: Final = _write(rpc.DeleteRangeRequest, rpc.DeleteRangeResponse)
TXN: Final = _write(rpc.TxnRequest, rpc.TxnResponse)
COMPACT: Final = _write(rpc.CompactionRequest, rpc.CompactionResponse)
LEASE_GRANT: Final = _write(rpc.LeaseGrantRequest, rpc.LeaseGrantResponse)
LEASE_REVOKE: Final = _write(rpc.LeaseRevokeRequest, rpc.LeaseRevokeResponse)
LEASE_TIME_TO_LIVE: Final = _read(rpc.LeaseTimeToLiveRequest, rpc.LeaseTimeToLiveResponse)
LEASE_KEEP_ALIVE: Final = _read(rpc.LeaseKeepAliveRequest, rpc.LeaseKeepAliveResponse)  # can be repeated
LEASE_LEASES: Final = _read(rpc.LeaseLeasesRequest, rpc.LeaseLeasesResponse)
MEMBER_ADD: Final = _write(rpc.MemberAddRequest, rpc.MemberAddResponse)
MEMBER_REMOVE: Final = _write(rpc.MemberRemoveRequest, rpc.MemberRemoveResponse)
MEMBER_UPDATE: Final = _write(rpc.MemberUpdateRequest, rpc.MemberUpdateResponse)
MEMBER_LIST: Final = _read(rpc.MemberListRequest, rpc.MemberListResponse)
MEMBER_PROMOTE: Final = _write(rpc.MemberPromoteRequest, rpc.MemberPromoteResponse)
ALARM: Final = _write(rpc.AlarmRequest, rpc.AlarmResponse)
STATUS: Final = _read(rpc.StatusRequest, rpc.StatusResponse)
DEFRAGMENT: Final = _write(rpc.DefragmentRequest, rpc.DefragmentResponse)
HASH: Final = _read(rpc.HashRequest, rpc.HashResponse)
HASH_KV: Final = _read(rpc.HashKVRequest, rpc.HashKVResponse)
MOVE_LEADER: Final = _write(rpc.MoveLeaderRequest, rpc.MoveLeaderResponse)
DOWNGRADE: Final = _write(rpc.DowngradeRequest, rpc.DowngradeResponse)
AUTH_ENABLE: Final = _write(rpc.AuthEnableRequest, rpc.AuthEnableResponse)
AUTH_DISABLE: Final = _write(rpc.AuthDisableRequest, rpc.AuthDisableResponse)
AUTH_STATUS: Final = _read(rpc.AuthStatusRequest, rpc.AuthStatusResponse)
AUTHENTICATE: Final = _read(rpc.AuthenticateRequest, rpc.AuthenticateResponse)
USER_ADD: Final = _write(rpc.AuthUserAddRequest, rpc.AuthUserAddResponse)
USER_GET: Final = _read(rpc.AuthUserGetRequest, rpc.AuthUserGetResponse)
USER_LIST: Final = _read(rpc.AuthUserListRequest, rpc.AuthUserListResponse)
USER_DELETE: Final = _write(rpc.AuthUserDeleteRequest, rpc.AuthUserDeleteResponse)
USER_CHANGE_PASSWORD: Final = _write(rpc.AuthUserChangePasswordRequest, rpc.AuthUserChangePasswordResponse)
USER_GRANT_ROLE: Final = _write(rpc.AuthUserGrantRoleRequest, rpc.AuthUserGrantRoleResponse)
USER_REVOKE_ROLE: Final = _write(rpc.AuthUserRevokeRoleRequest, rpc.AuthUserRevokeRoleResponse)
ROLE_ADD: Final = _write(rpc.AuthRoleAddRequest, rpc.AuthRoleAddResponse)
ROLE_GET: Final = _read(rpc.AuthRoleGetRequest, rpc.AuthRoleGetResponse)
ROLE_LIST: Final = _read(rpc.AuthRoleListRequest, rpc.AuthRoleListResponse)
ROLE_DELETE: Final = _write(rpc.AuthRoleDeleteRequest, rpc.AuthRoleDeleteResponse)
ROLE_GRANT_PERMISSION: Final = _write(rpc.AuthRoleGrantPermissionRequest, rpc.AuthRoleGrantPermissionResponse)
ROLE_REVOKE_PERMISSION: Final = _write(rpc.AuthRoleRevokePermissionRequest, rpc.AuthRoleRevokePermissionResponse)

# Streaming calls.
WATCH_PATH: Final = "/etcdserverpb.Watch/Watch"
LEASE_KEEP_ALIVE_PATH: Final = LEASE_KEEP_ALIVE.path
SNAPSHOT_PATH: Final = "/etcdserverpb.Maintenance/Snapshot"

_FOR_A_LEADER: Final = frozenset(
    {PUT.path, DELETE_RANGE.path, LEASE_GRANT.path, LEASE_REVOKE.path, LEASE_KEEP_ALIVE.path, LEASE_TIME_TO_LIVE.path}
)


def wants_leader(method: Method[Q, A], request: Q) -> bool:
    """Whether a member without a leader would only let this call wait."""
    if isinstance(request, rpc.RangeRequest):
        return not request.serializable
    if isinstance(request, rpc.TxnRequest):
        return any(not each.request_range.serializable for each in (*request.success, *request.failure))
    return method.path in _FOR_A_LEADER
