"""Decides who may do what in the v2 API: by a name and a password, by the name in a certificate, or as a guest."""

from __future__ import annotations

import binascii
from base64 import b64decode
from contextlib import suppress
from typing import Final

from quorate.api.http.v2.answers import V2HttpRequest, V2Refused
from quorate.api.http.v2.rights import GUEST, ROOT, User
from quorate.api.http.v2.users import Users

BASIC: Final = "basic "
READING: Final = ("GET", "HEAD")


class V2Access:
    """Everybody may do everything until the users are enabled. The methods raise V2Error if the store fails."""

    def __init__(self, users: Users) -> None:
        self._users = users

    async def check_root(self, request: V2HttpRequest) -> None:
        """Raises V2Refused unless the client may manage members and users."""
        if await self._users.are_enabled():
            user = await self._client(request.authorization, request.common_name)
            if user is None or ROOT not in (user.roles or ()):
                raise V2Refused(401, "Insufficient credentials")

    async def may(self, method: str, key: str, is_recursive: bool, authorization: str, common_name: str) -> bool:
        """Whether a client may touch a key of /v2/keys, with `is_recursive` also everything below it."""
        if not await self._users.are_enabled():
            return True
        user = await self._client(authorization, common_name)
        if user is None:
            if authorization:
                return False
            user, is_recursive = User("", roles=[GUEST]), False  # etcd asks for no more of a guest
        for name in user.roles or ():
            with suppress(V2Refused):  # a role that is gone permits nothing
                if (await self._users.role(name)).permits(key, method not in READING, is_recursive):
                    return True
        return False

    async def _client(self, authorization: str, common_name: str) -> User | None:
        """The user that a client proves to be."""
        name, password = _credentials(authorization) if authorization else (common_name, "")
        if not name:
            return None
        with suppress(V2Refused):
            user = await self._users.user(name)
            if not authorization or await self._users.matches(user, password):
                return user
        return None


def _credentials(authorization: str) -> tuple[str, str]:
    """Name and password of basic authentication; empty if there are none."""
    if authorization[: len(BASIC)].lower() != BASIC:
        return "", ""
    try:
        text = b64decode(authorization[len(BASIC) :], validate=True).decode(errors="surrogateescape")
    except (binascii.Error, ValueError):
        return "", ""
    name, colon, password = text.partition(":")
    return (name, password) if colon else ("", "")
