"""Users and roles of the v2 API as they are stored, and what a role permits. Pure.

A list that was never given is None and is written as null, as by etcd. It is not equal to an empty one.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from quorate.api.http.v2.answers import V2Refused
from quorate.api.http.v2.bodies import BodyFields, read

ROOT: Final = "root"  # the name of a user and of its role
GUEST: Final = "guest"  # the role of clients without a name
ALL: Final = "/*"

Names = Sequence[str] | None


@dataclass(frozen=True, slots=True)
class Permissions:
    """Patterns of keys that may be read and written. A pattern ends with * or is a whole key."""

    read: Names = None
    write: Names = None

    @classmethod
    def of(cls, fields: BodyFields | None) -> Permissions | None:
        """Raises ValueError."""
        if fields is None:
            return None
        keys = fields.fields("kv")
        return cls(keys.texts("read"), keys.texts("write")) if keys is not None else cls()

    @property
    def is_empty(self) -> bool:
        return not self.read and not self.write

    def document(self) -> dict[str, Any]:
        return {"kv": {"read": self.read, "write": self.write}}


@dataclass(frozen=True, slots=True)
class V2Role:
    """A role, or a change of one."""

    name: str
    permissions: Permissions
    grant: Permissions | None = None
    revoke: Permissions | None = None

    @classmethod
    def parse(cls, body: bytes) -> V2Role:
        """Raises ValueError."""
        fields = read(body)
        grant, revoke = (Permissions.of(fields.fields(name)) for name in ("grant", "revoke"))
        return cls(fields.text("role"), Permissions.of(fields.fields("permissions")) or Permissions(), grant, revoke)

    def document(self) -> dict[str, Any]:
        changes = {"grant": self.grant, "revoke": self.revoke}
        given = {name: change.document() for name, change in changes.items() if change is not None}
        return {"role": self.name, "permissions": self.permissions.document(), **given}

    def permits(self, key: str, is_write: bool, is_recursive: bool) -> bool:
        """Whether the role may read or write a key, with `is_recursive` also everything below it."""
        patterns = (self.permissions.write if is_write else self.permissions.read) or ()
        return self.name == ROOT or any(_matches(pattern, key, is_recursive) for pattern in patterns)

    def changed(self, change: V2Role) -> V2Role:
        """The role with the permissions of a change granted, then revoked. Raises V2Refused."""
        now = self.permissions
        if change.grant is not None:
            granted, given = change.grant, []
            for kind, had, added in (("read", now.read, granted.read), ("write", now.write, granted.write)):
                given.append(_added(had, added, f"auth: Granting duplicate {kind} permission %s"))
            now = Permissions(*given)
        if change.revoke is not None:
            gone = change.revoke
            now = Permissions(_without(now.read, gone.read), _without(now.write, gone.write))
        return V2Role(self.name, now)


ROOT_ROLE: Final = V2Role(ROOT, Permissions([ALL], [ALL]))
GUEST_ROLE: Final = V2Role(GUEST, Permissions([ALL], [ALL]))


@dataclass(frozen=True, slots=True)
class User:
    """A user, or a change of one. `password` is a bcrypt hash once the user is stored."""

    name: str
    password: str = ""
    roles: Names = None
    grant: Names = None
    revoke: Names = None

    @classmethod
    def parse(cls, body: bytes) -> User:
        """Raises ValueError."""
        fields = read(body)
        lists = (fields.texts(name) for name in ("roles", "grant", "revoke"))
        return cls(fields.text("user"), fields.text("password"), *lists)

    def document(self) -> dict[str, Any]:
        given = {name: words for name, words in (("grant", self.grant), ("revoke", self.revoke)) if words}
        password = {"password": self.password} if self.password else {}
        return {"user": self.name, **password, "roles": self.roles, **given}

    def with_root_role(self) -> User:
        """The same; the user root always has the role root."""
        if self.name != ROOT or ROOT in (self.roles or ()):
            return self
        return replace(self, roles=[*(self.roles or ()), ROOT])

    def changed(self, change: User, new_password: str) -> User:
        """The user with roles granted, then revoked, and another password hash if there is one. Raises V2Refused."""
        roles = _added(self.roles, change.grant, f"auth: Granting duplicate role %s for user {change.name}")
        for role in change.revoke or ():
            if role not in roles:
                raise V2Refused(409, f"auth: Revoking ungranted role {role} for user {change.name}")
            roles.remove(role)
        return User(self.name, new_password or self.password, roles)


def _added(had: Names, added: Names, complaint: str) -> list[str]:
    """Raises V2Refused with the name of a duplicate in `complaint`."""
    names = set(had or ())
    for name in added or ():
        if name in names:
            raise V2Refused(409, complaint.replace("%s", name))
        names.add(name)
    return sorted(names)


def _without(had: Names, gone: Names) -> list[str]:
    return sorted(set(had or ()).difference(gone or ()))


def _matches(pattern: str, key: str, is_recursive: bool) -> bool:
    if pattern.endswith("*"):
        return key.startswith(pattern[:-1])
    return not is_recursive and key == pattern
