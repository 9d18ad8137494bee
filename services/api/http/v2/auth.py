"""/v2/auth: the users and roles of the v2 API, and whether requests need a user."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, TypeVar

from quorate.api.http.v2.access import V2Access
from quorate.api.http.v2.answers import JSON, Answer, V2HttpRequest, V2Refused, document, wrong_method
from quorate.api.http.v2.rights import User, V2Role
from quorate.api.http.v2.users import Users

PREFIX: Final = "/v2/auth/"
METHODS: Final = ("GET", "PUT", "DELETE")
DONE: Final = Answer(200, (JSON,))
ENABLE: Final = "enable"

T = TypeVar("T", V2Role, User)


class AuthPages:
    """The pages below /v2/auth."""

    def __init__(self, users: Users, access: V2Access) -> None:
        self._users = users
        self._access = access

    async def admit(self, request: V2HttpRequest) -> Answer | None:
        """Only root may see users and roles once they are enabled. Everybody may see whether they are."""
        kind, *names = _parts(request)
        if len(names) > 1:
            raise V2Refused(400, "Invalid path")
        methods = METHODS if names or kind == ENABLE else ("GET",)
        if request.method not in methods:
            return wrong_method(methods)
        if kind != ENABLE or request.method != "GET":
            await self._access.check_root(request)
        return None

    async def answer(self, request: V2HttpRequest) -> Answer:
        kind, *names = _parts(request)
        match kind:
            case "users":
                return await (self._user(request, names[0]) if names else self._all_users())
            case "roles":
                return await (self._role(request, names[0]) if names else self._all_roles())
        are_enabled = await self._users.are_enabled()  # etcd reads and counts it for each method
        match request.method:
            case "GET":
                return document({"enabled": are_enabled})
            case "PUT":
                await self._users.enable()
            case _:
                await self._users.disable()
        return DONE

    # --- users ---

    async def _all_users(self) -> Answer:
        names = await self._users.users()
        found = [await self._with_roles(await self._users.user(name), skips_missing=True) for name in names]
        return document({"users": found or None})

    async def _user(self, request: V2HttpRequest, name: str) -> Answer:
        users = self._users
        if request.method == "GET":
            return document(await self._with_roles(await users.user(name), skips_missing=False))
        if request.method == "DELETE":
            await users.delete_user(name)
            return DONE
        given = _parsed(request, name, "User", User.parse)
        is_new = False
        if given.grant or given.revoke:
            if given.roles:
                raise V2Refused(400, "User JSON contains both roles and grant/revoke")
            user = await users.update_user(given)
        elif given.roles:
            user = await users.create_user(given)
        else:
            user, is_new = await users.create_or_update_user(given)
        return document({"user": user.name, "roles": user.roles}, 201 if is_new else 200)

    async def _with_roles(self, user: User, skips_missing: bool) -> dict[str, Any]:
        """A user with its roles written out. Raises V2Refused for a role that is gone, unless `skips_missing`."""
        roles = []
        for name in user.roles or ():
            with suppress(*([V2Refused] if skips_missing else [])):
                roles.append((await self._users.role(name)).document())
        return {"user": user.name, **({"roles": roles} if roles else {})}

    # --- roles ---

    async def _all_roles(self) -> Answer:
        names = await self._users.roles()
        return document({"roles": [(await self._users.role(name)).document() for name in names]})

    async def _role(self, request: V2HttpRequest, name: str) -> Answer:
        users = self._users
        if request.method == "GET":
            return document((await users.role(name)).document())
        if request.method == "DELETE":
            await users.delete_role(name)
            return DONE
        given = _parsed(request, name, "Role", V2Role.parse)
        if all(change is None or change.is_empty for change in (given.grant, given.revoke)):
            await users.create_role(given)
            return document(given.document(), 201)
        if not given.permissions.is_empty:
            raise V2Refused(400, "Role JSON contains both permissions and grant/revoke")
        return document((await users.update_role(given)).document())


def _parsed(request: V2HttpRequest, name: str, kind: str, parse: Callable[[bytes], T]) -> T:
    """The user or role in the body, which has to have the name in the path. Raises V2Refused."""
    try:
        given = parse(request.body)
    except ValueError:
        raise V2Refused(400, "Invalid JSON in request body.") from None
    if given.name != name:
        raise V2Refused(400, f"{kind} JSON name does not match the name in the URL")
    return given


def _parts(request: V2HttpRequest) -> list[str]:
    """The parts of the path after /v2/auth: `users`, `roles` or `enable`, then names."""
    return request.path.removeprefix(PREFIX).rstrip("/").split("/")
