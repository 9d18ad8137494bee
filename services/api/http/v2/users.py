"""Keeps the users and roles of the v2 API, and whether they are asked for, in the v2 store under /2, as etcd does.

They have nothing in common with the users of the v3 API.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

from quorate.api.http.v2.answers import V2Refused
from quorate.api.http.v2.rights import GUEST, GUEST_ROLE, ROOT, ROOT_ROLE, User, V2Role
from quorate.wire import go_json
from quorate.wire.errors import CallFailed
from quorate.wire.v2 import SECURITY, Ecode, Event, V2Error, V2Method, V2Request

Do = Callable[[V2Request], Awaitable[Event]]
DIRECTORIES: Final = (b"", b"/users", b"/roles")


class PasswordHasher(Protocol):
    """The slow part; see `calls.passwords`."""

    async def hash(self, password: str) -> bytes:
        """Raises CallFailed."""

    async def check(self, name: str, password: str, hashed: bytes, auth_revision: int) -> bool:
        """Raises CallFailed."""


class Users:
    """Every method raises V2Error if the store fails, and V2Refused for what etcd refuses."""

    def __init__(self, do: Do, passwords: PasswordHasher) -> None:
        self._do = do
        self._passwords = passwords
        self._has_directories = False

    # --- whether they are asked for ---

    async def are_enabled(self) -> bool:
        """Whether requests need a user. If the store does not answer, nobody knows, and the request has to fail."""
        return await self._read(b"/enabled") == "true"

    async def enable(self) -> None:
        if await self.are_enabled():
            raise V2Refused(409, "auth: already enabled")
        if await self._read(_user(ROOT), is_current=True) is None:
            raise V2Refused(409, "auth: No root user available, please create one")
        if await self._read(_role(GUEST), is_current=True) is None:
            await self.create_role(GUEST_ROLE)
        await self._write(b"/enabled", True, exists=True)

    async def disable(self) -> None:
        if not await self.are_enabled():
            raise V2Refused(409, "auth: already disabled")
        await self._write(b"/enabled", False, exists=True)

    # --- users ---

    async def users(self) -> list[str]:
        """The names of all users."""
        return await self._names(b"/users")

    async def user(self, name: str, is_current: bool = False) -> User:
        """`is_current` reads behind everything that was acknowledged before."""
        found = await self._read(_user(name), is_current)
        if found is None:
            raise V2Refused(404, f"auth: User {name} does not exist.")
        return User.parse(found.encode()).with_root_role()

    async def matches(self, user: User, password: str) -> bool:
        """Whether this is the user's password."""
        try:
            return await self._passwords.check(user.name, password, user.password.encode(), 0)
        except CallFailed as failed:
            raise V2Error(Ecode.RAFT_INTERNAL, failed.error.text.encode()) from None

    async def create_user(self, user: User) -> User:
        user = user.with_root_role()
        if not user.password:
            raise V2Refused(400, f"auth: Cannot create user {user.name} with an empty password")
        hashed = await self._hash(user.password)
        created = User(user.name, hashed, user.roles)
        try:
            await self._write(_user(user.name), created.document(), exists=False)
        except V2Error as error:
            if error.code == Ecode.NODE_EXIST:
                raise V2Refused(409, f"auth: User {user.name} already exists.") from None
            raise
        return created

    async def create_or_update_user(self, user: User) -> tuple[User, bool]:
        """The user, and whether it is new."""
        try:
            await self.user(user.name, is_current=True)
        except (V2Error, V2Refused):
            return await self.create_user(user), True
        return await self.update_user(user), False

    async def update_user(self, change: User) -> User:
        old = await self.user(change.name, is_current=True)
        password = await self._hash(change.password) if change.password else ""
        new = old.changed(change, password)
        if new == old:
            raise V2Refused(400, "auth: User not updated. Use grant/revoke/password to update the user.")
        await self._write(_user(change.name), new.document(), exists=True)
        return new

    async def _hash(self, password: str) -> str:
        try:
            return (await self._passwords.hash(password)).decode()
        except CallFailed as failed:
            raise V2Refused(400, failed.error.text) from None

    async def delete_user(self, name: str) -> None:
        if name == ROOT and await self.are_enabled():
            raise V2Refused(403, "auth: Cannot delete root user while auth is enabled.")
        await self._delete(_user(name), f"auth: User {name} does not exist")

    # --- roles ---

    async def roles(self) -> list[str]:
        """The names of all roles."""
        return sorted([ROOT, *await self._names(b"/roles")])

    async def role(self, name: str, is_current: bool = False) -> V2Role:
        """`is_current` reads behind everything that was acknowledged before."""
        if name == ROOT:
            return ROOT_ROLE
        found = await self._read(_role(name), is_current)
        if found is None:
            raise V2Refused(404, f"auth: Role {name} does not exist.")
        return V2Role.parse(found.encode())

    async def create_role(self, role: V2Role) -> None:
        _check_changeable(role.name)
        try:
            await self._write(_role(role.name), role.document(), exists=False)
        except V2Error as error:
            if error.code == Ecode.NODE_EXIST:
                raise V2Refused(409, f"auth: Role {role.name} already exists.") from None
            raise

    async def update_role(self, change: V2Role) -> V2Role:
        _check_changeable(change.name)
        old = await self.role(change.name, is_current=True)
        new = old.changed(change)
        if new == old:
            raise V2Refused(400, "auth: Role not updated. Use grant/revoke to update the role.")
        await self._write(_role(change.name), new.document(), exists=True)
        return new

    async def delete_role(self, name: str) -> None:
        _check_changeable(name)
        await self._delete(_role(name), f"auth: Role {name} doesn't exist.")

    # --- the store ---

    async def _read(self, path: bytes, is_current: bool = False) -> str | None:
        """The value at a path; None if there is none."""
        try:
            event = await self._do(V2Request(V2Method.QGET if is_current else V2Method.GET, SECURITY + path))
        except V2Error as error:
            if error.code == Ecode.KEY_NOT_FOUND:
                return None
            raise
        return str(event.node.get("value", ""))

    async def _names(self, path: bytes) -> list[str]:
        try:
            event = await self._do(V2Request(V2Method.GET, SECURITY + path))
        except V2Error as error:
            if error.code == Ecode.KEY_NOT_FOUND:
                return []
            raise
        return sorted(node["key"].rpartition("/")[2] for node in event.node.get("nodes", ()))

    async def _write(self, path: bytes, value: Any, exists: bool) -> None:
        await self._ensure_directories()
        text = go_json.dumps(value).encode()
        await self._do(V2Request(V2Method.PUT, SECURITY + path, text, prev_exist=exists))

    async def _delete(self, path: bytes, missing: str) -> None:
        await self._ensure_directories()
        try:
            await self._do(V2Request(V2Method.DELETE, SECURITY + path, prev_exist=True))
        except V2Error as error:
            if error.code == Ecode.KEY_NOT_FOUND:
                raise V2Refused(404, missing) from None
            raise

    async def _ensure_directories(self) -> None:
        if self._has_directories:
            return
        wanted = [V2Request(V2Method.PUT, SECURITY + path, is_dir=True, prev_exist=False) for path in DIRECTORIES]
        for request in (*wanted, V2Request(V2Method.PUT, SECURITY + b"/enabled", b"false", prev_exist=False)):
            try:
                await self._do(request)
            except V2Error as error:
                if error.code != Ecode.NODE_EXIST:
                    raise
        self._has_directories = True


def _check_changeable(role: str) -> None:
    if role == ROOT:
        raise V2Refused(403, f"auth: Cannot modify role {role}: is root role.")


def _user(name: str) -> bytes:
    return b"/users/" + name.encode(errors="surrogateescape")


def _role(name: str) -> bytes:
    return b"/roles/" + name.encode(errors="surrogateescape")
