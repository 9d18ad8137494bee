"""A member with users and roles."""

from pathlib import Path
from typing import Any

from quorate.proto import auth_pb2, rpc_pb2
from quorate.wire.identity import Caller
from quorate.wire.messages import Op
from tests.storage.member import Member, body_of


class Guarded(Member):
    """A member with auth enabled: root, alice may read and write [a, c), reader may read it."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.do("", Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name="root", hashedPassword="aA=="))
        self.do("", Op.USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root"))
        self.do("", Op.AUTH_ENABLE, rpc_pb2.AuthEnableRequest())
        self.add_user("alice", auth_pb2.Permission.READWRITE, b"a", b"c")
        self.add_user("reader", auth_pb2.Permission.READ, b"a", b"c")

    def add_user(self, name: str, kind: auth_pb2.Permission.Type.ValueType, key: bytes, end: bytes) -> None:
        """Add a user with a role of the same name, which has this permission."""
        permission = auth_pb2.Permission(permType=kind, key=key, range_end=end)
        self.do("root", Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name=name, hashedPassword="aA=="))
        self.do("root", Op.ROLE_ADD, rpc_pb2.AuthRoleAddRequest(name=name))
        self.do("root", Op.ROLE_GRANT_PERMISSION, rpc_pb2.AuthRoleGrantPermissionRequest(name=name, perm=permission))
        self.do("root", Op.USER_GRANT_ROLE, rpc_pb2.AuthUserGrantRoleRequest(user=name, role=name))

    def identity(self, name: str) -> bytes:
        return Caller(name, self.state.auth.revision).pack() if name else b""

    def do(self, name: str, op: Op, request: Any) -> Any:
        """Apply a command as this user."""
        return self.apply(op, request, self.identity(name))

    def do_all(self, commands: list[bytes], worker: int = 0) -> list[bytes]:
        """Apply packed commands as one entry. Raises the first error."""
        return [body_of(result) for result in self.results(commands, worker)]
