"""A member with users and roles."""

from pathlib import Path
from typing import Any

from quorate.proto import auth_pb2, rpc_pb2
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.identity import Caller
from quorate.wire.messages import RESULT, Op, Origin, chunks_of, pack_chunk, pack_command
from tests.storage.member import MEMBER_ID, Member


class Guarded(Member):
    """A member with auth enabled: root, alice may read and write [a, c), reader may read it."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        for name in ("root", "alice", "reader"):
            self.do("", Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name=name, hashedPassword="aA=="))
        for name, kind in (("alice", auth_pb2.Permission.READWRITE), ("reader", auth_pb2.Permission.READ)):
            self.do("", Op.ROLE_ADD, rpc_pb2.AuthRoleAddRequest(name=name))
            self.permit("", name, kind, b"a", b"c")
            self.do("", Op.USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest(user=name, role=name))
        self.do("", Op.USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"))
        self.do("", Op.AUTH_ENABLE, rpc_pb2.AuthEnableRequest())

    def permit(self, by: str, role: str, kind: auth_pb2.Permission.Type.ValueType, key: bytes, end: bytes) -> None:
        permission = auth_pb2.Permission(permType=kind, key=key, range_end=end)
        self.do(by, Op.ROLE_GRANT_PERMISSION, rpc_pb2.AuthRoleGrantPermissionRequest(name=role, perm=permission))

    def identity(self, name: str, revision: int | None = None) -> bytes:
        return Caller(name, self.state.auth.revision if revision is None else revision).pack() if name else b""

    def do(self, name: str, op: Op, request: Any, revision: int | None = None) -> bytes:
        """Apply a command as this user."""
        body = request if isinstance(request, bytes) else request.SerializeToString()
        return self._raw([pack_command(op, body, self.identity(name, revision))])[0]

    def question(self, identity: bytes, op: Op, request: Any) -> Any:
        body = request if isinstance(request, bytes) else request.SerializeToString()
        (chunk,) = chunks_of(pack_chunk(Origin(MEMBER_ID, 7, 0), 0, [pack_command(op, body, identity)]))
        (result,) = self.reads.chunk(chunk)
        return _body(result) if isinstance(result, bytes) else result

    def _raw(self, commands: list[bytes], worker: int = 0) -> list[bytes]:
        self.log.append(pack_chunk(Origin(MEMBER_ID, 7, worker), len(self.log), commands))
        results = self._apply_entry(len(self.log) - 1)
        return [_body(result) for result in results if isinstance(result, bytes)]


def _body(result: bytes) -> bytes:
    error_id, _ = RESULT.unpack_from(result)
    if error_id:
        raise CallFailed(errors.by_id(error_id))
    return result[RESULT.size :]
