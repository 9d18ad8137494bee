"""Requests to the explorer of a member."""

from typing import Any

from quorate.proto import auth_pb2, rpc_pb2
from quorate.proto import explore_pb2 as explore
from quorate.wire.identity import Caller
from quorate.wire.messages import Op
from tests.storage.member import Member


def ask(member: Member, identity: bytes = b"", **kind: Any) -> explore.Answer:
    return explore.Answer.FromString(member.finish(member.read(Op.EXPLORE, explore.Question(**kind), identity)))


def grant(member: Member, user: str, first: bytes, end: bytes) -> bytes:
    """Create a user that may read this interval. Returns its identity."""
    options = auth_pb2.UserAddOptions(no_password=True)
    member.apply(Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name="root", options=options))
    member.apply(Op.USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"))
    member.apply(Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name=user, options=options))
    member.apply(Op.ROLE_ADD, rpc_pb2.AuthRoleAddRequest(name="reader"))
    permission = auth_pb2.Permission(permType=auth_pb2.Permission.READ, key=first, range_end=end)
    member.apply(Op.ROLE_GRANT_PERMISSION, rpc_pb2.AuthRoleGrantPermissionRequest(name="reader", perm=permission))
    member.apply(Op.USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest(user=user, role="reader"))
    member.apply(Op.AUTH_ENABLE, b"")
    return Caller(user, member.state.auth.revision).pack()
