"""A line in the log for each applied change of users, roles or alarms, in etcd's words. Never a password."""

from __future__ import annotations

from typing import Final

from google.protobuf.message import Message

from quorate.node import logs
from quorate.proto import auth_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.messages import Op

log = logs.named()

_USER, _ROLE = "user-name", "role-name"
# By command: the line, the type of the request, and the name in the log for each field that is shown.
AUTH_LINES: Final[dict[int, tuple[str, type[Message], dict[str, str]]]] = {
    Op.AUTH_ENABLE: ("enabled authentication", rpc.AuthEnableRequest, {}),
    Op.AUTH_DISABLE: ("disabled authentication", rpc.AuthDisableRequest, {}),
    Op.USER_ADD: ("added a user", rpc.AuthUserAddRequest, {"name": _USER}),
    Op.USER_DELETE: ("deleted a user", rpc.AuthUserDeleteRequest, {"name": _USER}),
    Op.USER_CHANGE_PASSWORD: ("changed a password of a user", rpc.AuthUserChangePasswordRequest, {"name": _USER}),
    Op.USER_GRANT_ROLE: (
        "granted a role to a user",
        rpc.AuthUserGrantRoleRequest,
        {"user": _USER, "role": "added-role-name"},
    ),
    Op.USER_REVOKE_ROLE: (
        "revoked a role from a user",
        rpc.AuthUserRevokeRoleRequest,
        {"name": _USER, "role": "revoked-role-name"},
    ),
    Op.ROLE_ADD: ("created a role", rpc.AuthRoleAddRequest, {"name": _ROLE}),
    Op.ROLE_DELETE: ("deleted a role", rpc.AuthRoleDeleteRequest, {"role": _ROLE}),
    Op.ROLE_GRANT_PERMISSION: (
        "granted/updated a permission to a user",
        rpc.AuthRoleGrantPermissionRequest,
        {"name": _ROLE, "perm": "permission"},
    ),
    Op.ROLE_REVOKE_PERMISSION: (
        "revoked a permission on range",
        rpc.AuthRoleRevokePermissionRequest,
        {"role": _ROLE, "key": "key", "range_end": "range-end"},
    ),
}


def auth_changed(op: int, body: bytes, caller: str) -> None:
    """Log a command of the auth service that was applied."""
    line, kind, names = AUTH_LINES[op]
    request = kind.FromString(body)
    log.info(line, **{shown: _text(getattr(request, field)) for field, shown in names.items()}, by=caller)


def alarm_changed(kind: int, member_id: int, is_active: bool) -> None:
    """Log an alarm that was raised or disarmed."""
    alarm = rpc.AlarmType.Name(rpc.AlarmType.ValueType(kind))
    log.warn("alarm raised" if is_active else "alarm disarmed", **{"alarm": alarm, "from": f"{member_id:x}"})


def _text(value: str | bytes | auth_pb2.Permission) -> object:
    if isinstance(value, auth_pb2.Permission):
        kinds = {number: name for name, number in auth_pb2.Permission.Type.items()}
        return {"type": kinds.get(value.permType, ""), "key": _text(value.key), "range-end": _text(value.range_end)}
    return value.decode(errors="backslashreplace") if isinstance(value, bytes) else value
