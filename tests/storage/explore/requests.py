"""Requests to the explorer of a member."""

from typing import Any

from quorate.proto import auth_pb2, rpc_pb2
from quorate.proto import explore_pb2 as explore
from quorate.storage.reads.scans import DeferredAnswer
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.identity import Caller
from quorate.wire.messages import Op, chunks_of, pack_chunk, pack_command
from tests.storage.member import ORIGIN, Member


def ask(member: Member, identity: bytes = b"", **kind: Any) -> explore.Answer:
    body = explore.Question(**kind).SerializeToString()
    (chunk,) = chunks_of(pack_chunk(ORIGIN, 0, [pack_command(Op.EXPLORE, body, identity)]))
    (result,) = member.reads.chunk(chunk)
    if isinstance(result, DeferredAnswer):
        return explore.Answer.FromString(member.finish(result))
    assert isinstance(result, bytes)
    if result[0]:
        raise CallFailed(errors.by_id(result[0]))
    return explore.Answer.FromString(result[5:])


def grant(member: Member, user: str, first: bytes, end: bytes) -> bytes:
    """Create a user that may read this interval. Returns its identity."""
    member.apply(
        Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name="root", options=auth_pb2.UserAddOptions(no_password=True))
    )
    member.apply(Op.USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"))
    member.apply(Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name=user, options=auth_pb2.UserAddOptions(no_password=True)))
    member.apply(Op.ROLE_ADD, rpc_pb2.AuthRoleAddRequest(name="reader"))
    permission = auth_pb2.Permission(permType=auth_pb2.Permission.READ, key=first, range_end=end)
    member.apply(Op.ROLE_GRANT_PERMISSION, rpc_pb2.AuthRoleGrantPermissionRequest(name="reader", perm=permission))
    member.apply(Op.USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest(user=user, role="reader"))
    member.apply(Op.AUTH_ENABLE, b"")
    return Caller(user, member.state.auth.revision).pack()
