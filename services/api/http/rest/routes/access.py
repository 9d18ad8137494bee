"""/v1/session, me, users and roles: log in, and manage permissions."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Annotated, Final, Literal, Self

from fastapi import Path
from pydantic import Field, model_validator

from quorate.api.http.rest.models import Body, Model, Named
from quorate.api.http.rest.names import joined
from quorate.api.http.rest.routes.cluster import has_leader
from quorate.api.http.rest.routing import LARGE_BODY, api_router
from quorate.api.http.rest.store import Reader, RestStore, Writer
from quorate.keyfiles.writing import field_of
from quorate.proto import auth_pb2 as auth
from quorate.proto import explore_pb2 as explore
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import CallFailed, Code
from quorate.wire.ranges import OPEN_END, prefix_end

TAG: Final = "Access"
PASSWORD_BYTES_MAX: Final = 72  # bcrypt's limit

router = api_router(TAG)

User = Annotated[str, Path(description="Name of the user.", examples=["alice"])]
Role = Annotated[str, Path(description="Name of the role.", examples=["reader"])]


Access = Literal["read", "write", "readwrite"]


class Credentials(Body):
    """Name and password of a user."""

    name: str = Field(examples=["root"], description="Name of the user.")
    password: str = Field(examples=["secret"], description="The password.")


class Session(Model):
    """A token for the Authorization header."""

    token: str = Field(description="The token.")


class Keys(Named):
    """A key, or an interval of keys."""

    prefix: bool = Field(default=False, description="Whether `key` is a prefix.")
    end: str | None = Field(default=None, description="The first key after the range.")
    end_base64: str | None = Field(default=None, description="The end in base64, if it is not text.")
    open: bool = Field(default=False, description="All keys from `key` on.")

    @model_validator(mode="after")
    def _is_one(self) -> Self:
        if self.key is None and self.key_base64 is None:
            raise ValueError('give key or key_base64; all keys are {"key": "", "prefix": true}')
        if self.prefix + self.open + bool(self.end or self.end_base64) > 1:
            raise ValueError("prefix, open and end exclude each other")
        return self


class Me(Model):
    """The caller as this member identified it."""

    enabled: bool = Field(description="Whether auth is enabled. Otherwise, everybody may do everything.")
    name: str | None = Field(default=None, description="Name of the user.")
    root: bool = Field(description="Whether the caller may do everything.")
    console: str = Field(description="`read-only` if browsers may not write here, else `on`.")
    member: str | None = Field(default=None, description="Name of this member. Missing without a login.")
    has_leader: bool = Field(description="Whether this member knows a leader. Signing in needs one.")
    reads: list[Keys] = Field(description="Keys that the caller may read.")
    writes: list[Keys] = Field(description="Keys that the caller may write.")


class NewUser(Body):
    """A user to add."""

    name: str = Field(min_length=1, examples=["alice"], description="Name of the user.")
    password: str | None = Field(
        default=None,
        min_length=1,
        description="If it is missing, the user can only log in with a certificate.",
        examples=["secret"],
    )
    roles: list[str] = Field(default=[], description="Roles of the new user.")


class Password(Body):
    """A new password."""

    password: str = Field(min_length=1, examples=["secret"], description="The new password.")


class UserView(Model):
    """A user and its roles."""

    name: str = Field(description="Name of the user.")
    roles: list[str] = Field(description="Roles of the user.")


class Permission(Keys):
    """A permission for some keys."""

    access: Access = Field(default="read", description="The kind of access.")


class NewRole(Body):
    """A role to add."""

    name: str = Field(min_length=1, examples=["reader"], description="Name of the role.")
    permissions: list[Permission] = Field(default=[], description="Permissions of the role.")


class RoleView(Model):
    """A role and its permissions."""

    name: str = Field(description="Name of the role.")
    permissions: list[Permission] = Field(description="Permissions of the role.")


_ACCESS: Final[dict[Access, auth.Permission.Type.ValueType]] = {
    "read": auth.Permission.READ,
    "write": auth.Permission.WRITE,
    "readwrite": auth.Permission.READWRITE,
}
_NAMES: Final = {number: name for name, number in _ACCESS.items()}


@router.post("/session", summary="Sign in", status_code=201)
async def sign_in(store: Reader, who: Credentials) -> Session:
    request = rpc.AuthenticateRequest(name=who.name, password=who.password)
    answer = await store.call("Auth/Authenticate", request, rpc.AuthenticateResponse)
    return Session(token=answer.token)


@router.get("/me", summary="Read the caller's name and permissions", response_model_exclude_none=True)
async def read_me(store: Reader) -> Me:
    """By this member's own state, so it needs no majority."""
    grants = (await store.explore("local", rights=explore.Rights())).grants
    config = store.services.config
    return Me(
        enabled=grants.enabled,
        name=grants.user or None,
        root=grants.root,
        console=store.services.console,
        member=config.name if config and (grants.user or not grants.enabled) else None,
        has_leader=has_leader(store),
        reads=[_granted(each.key, each.range_end) for each in grants.readable],
        writes=[_granted(each.key, each.range_end) for each in grants.writable],
    )


@router.get("/users", summary="List users with their roles")
async def list_users(store: Reader) -> list[UserView]:
    found = await store.call("Auth/UserList", rpc.AuthUserListRequest(), rpc.AuthUserListResponse)
    return [await _user(store, name) for name in found.users]


@router.post("/users", summary="Add a user", status_code=201)
async def add_user(store: Writer, user: NewUser) -> UserView:
    options = auth.UserAddOptions(no_password=user.password is None)
    request = rpc.AuthUserAddRequest(name=user.name, password=_hashable(user.password or ""), options=options)
    await store.call("Auth/UserAdd", request, rpc.AuthUserAddResponse)
    async with _undone_if_rejected(lambda: delete_user(store, user.name)):
        for role in user.roles:
            await grant_role(store, user.name, role)
    return await _user(store, user.name)


@router.get("/users/{name}", summary="Read one user")
async def read_user(store: Reader, name: User) -> UserView:
    return await _user(store, name)


@router.put("/users/{name}/password", summary="Change a password", status_code=204)
async def change_password(store: Writer, name: User, wanted: Password) -> None:
    request = rpc.AuthUserChangePasswordRequest(name=name, password=_hashable(wanted.password))
    await store.call("Auth/UserChangePassword", request, rpc.AuthUserChangePasswordResponse)


@router.put("/users/{name}/roles/{role}", summary="Grant a role to a user", status_code=204)
async def grant_role(store: Writer, name: User, role: Role) -> None:
    request = rpc.AuthUserGrantRoleRequest(user=name, role=role)
    await store.call("Auth/UserGrantRole", request, rpc.AuthUserGrantRoleResponse)


@router.delete("/users/{name}/roles/{role}", summary="Revoke a role from a user", status_code=204)
async def revoke_role(store: Writer, name: User, role: Role) -> None:
    request = rpc.AuthUserRevokeRoleRequest(name=name, role=role)
    await store.call("Auth/UserRevokeRole", request, rpc.AuthUserRevokeRoleResponse)


@router.delete("/users/{name}", summary="Delete a user", status_code=204)
async def delete_user(store: Writer, name: User) -> None:
    await store.call("Auth/UserDelete", rpc.AuthUserDeleteRequest(name=name), rpc.AuthUserDeleteResponse)


@router.get("/roles", summary="List roles with their permissions", response_model_exclude_none=True)
async def list_roles(store: Reader) -> list[RoleView]:
    found = await store.call("Auth/RoleList", rpc.AuthRoleListRequest(), rpc.AuthRoleListResponse)
    return [await _role(store, name) for name in found.roles]


@router.post("/roles", summary="Add a role", dependencies=LARGE_BODY, status_code=201, response_model_exclude_none=True)
async def add_role(store: Writer, role: NewRole) -> RoleView:
    await store.call("Auth/RoleAdd", rpc.AuthRoleAddRequest(name=role.name), rpc.AuthRoleAddResponse)

    async def undo() -> None:
        if role.name != "root":  # users can hold this role before it exists, and would lose it
            await delete_role(store, role.name)

    async with _undone_if_rejected(undo):
        for permission in role.permissions:
            await grant_permission(store, role.name, permission)
    return await _role(store, role.name)


@router.get("/roles/{name}", summary="Read one role", response_model_exclude_none=True)
async def read_role(store: Reader, name: Role) -> RoleView:
    return await _role(store, name)


@router.post(
    "/roles/{name}/permissions", summary="Grant a permission to a role", dependencies=LARGE_BODY, status_code=204
)
async def grant_permission(store: Writer, name: Role, wanted: Permission) -> None:
    key, end = _interval(wanted)
    permission = auth.Permission(permType=_ACCESS[wanted.access], key=key, range_end=end)
    request = rpc.AuthRoleGrantPermissionRequest(name=name, perm=permission)
    await store.call("Auth/RoleGrantPermission", request, rpc.AuthRoleGrantPermissionResponse)


@router.post(
    "/roles/{name}/permissions/revoke",
    summary="Revoke a permission from a role",
    dependencies=LARGE_BODY,
    status_code=204,
)
async def revoke_permission(store: Writer, name: Role, wanted: Keys) -> None:
    key, end = _interval(wanted)
    request = rpc.AuthRoleRevokePermissionRequest(role=name, key=key, range_end=end)
    await store.call("Auth/RoleRevokePermission", request, rpc.AuthRoleRevokePermissionResponse)


@router.delete("/roles/{name}", summary="Delete a role", status_code=204)
async def delete_role(store: Writer, name: Role) -> None:
    await store.call("Auth/RoleDelete", rpc.AuthRoleDeleteRequest(role=name), rpc.AuthRoleDeleteResponse)


@asynccontextmanager
async def _undone_if_rejected(undo: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
    """Leave no half of a new user or role behind, so that the corrected request succeeds."""
    try:
        yield
    except CallFailed as failed:
        if failed.error.code in (Code.INVALID_ARGUMENT, Code.FAILED_PRECONDITION):
            with suppress(CallFailed):  # the caller needs the first error
                await undo()
        raise


def _hashable(password: str) -> str:
    if len(password.encode()) > PASSWORD_BYTES_MAX:
        raise CallFailed.of(Code.INVALID_ARGUMENT, f"password: may have {PASSWORD_BYTES_MAX} bytes")
    return password


async def _user(store: RestStore, name: str) -> UserView:
    found = await store.call("Auth/UserGet", rpc.AuthUserGetRequest(name=name), rpc.AuthUserGetResponse)
    return UserView(name=name, roles=list(found.roles))


async def _role(store: RestStore, name: str) -> RoleView:
    found = await store.call("Auth/RoleGet", rpc.AuthRoleGetRequest(role=name), rpc.AuthRoleGetResponse)
    permissions = [
        Permission(**_keys(each.key, each.range_end).model_dump(), access=_NAMES[each.permType]) for each in found.perm
    ]
    return RoleView(name=name, permissions=permissions)


def _granted(key: bytes, range_end: bytes) -> Keys:
    """An interval of merged permissions, where a single key has an end too."""
    return _keys(key, b"" if range_end == key + b"\0" else range_end)


def _keys(key: bytes, range_end: bytes) -> Keys:
    """A permission in the form that revokes it."""
    if not range_end:
        return Keys(**field_of("key", key))
    if range_end == prefix_end(key):
        return Keys(**field_of("key", key), prefix=True)
    if range_end == OPEN_END:
        return Keys(**field_of("key", key), open=True)
    return Keys(**field_of("key", key), **field_of("end", range_end))


def _interval(keys: Keys) -> tuple[bytes, bytes]:
    key = joined("key", keys.key, keys.key_base64) or b""
    end = joined("end", keys.end, keys.end_base64) or b""
    if keys.prefix:
        return key or b"\0", prefix_end(key)
    return key or b"\0", OPEN_END if keys.open else end
