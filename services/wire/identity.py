"""The identity of a command's caller, and the internal auth commands.

api puts the identity in front of each command; storage checks permissions with it. Empty bytes mean a call without
credentials. Otherwise the identity holds a user name and the auth revision at which api admitted the call, so that
storage can recognise a call admitted before a permission was revoked. The node itself uses NODE, which is shorter than
any user's identity and therefore never equals one.
"""

from __future__ import annotations

from enum import IntEnum
from struct import Struct
from typing import Final, NamedTuple

_REVISION: Final = Struct("<Q")
_GRANT: Final = Struct("<QH")
_CREDENTIALS: Final = Struct("<QB")
_AUTH_STATE: Final = Struct("<BQ")

ROOT: Final = "root"  # the name of a user and of a role
NODE: Final = b"node"  # the node's own requests, which may read what root may read


class Need(IntEnum):
    """The permission that a call needs when a part other than storage carries it out."""

    ADMIN = 1  # the role root
    USER = 2  # any user


class AuthState(NamedTuple):
    """Whether auth is enabled, and the auth revision."""

    enabled: bool
    revision: int

    def pack(self) -> bytes:
        return _AUTH_STATE.pack(self.enabled, self.revision)

    @classmethod
    def unpack(cls, body: bytes) -> AuthState:
        enabled, revision = _AUTH_STATE.unpack(body)
        return cls(bool(enabled), revision)


class Caller(NamedTuple):
    """A user, and the auth revision at which the call was admitted."""

    name: str
    auth_revision: int

    def pack(self) -> bytes:
        return _REVISION.pack(self.auth_revision) + self.name.encode()

    @classmethod
    def unpack(cls, identity: bytes) -> Caller:
        (auth_revision,) = _REVISION.unpack_from(identity)
        return cls(identity[_REVISION.size :].decode(), auth_revision)


UNCHECKED: Final = Caller("", 0).pack()  # a caller whose token was not checked, because auth was off


class TokenGrant(NamedTuple):
    """The body of AUTHENTICATE in the log. api has already checked the password against `auth_revision`.

    If `letters` is empty, storage issues no token: the member that received the call signs one itself.
    """

    name: str
    letters: str  # the random part of the token, or empty; storage appends the log index
    auth_revision: int

    def pack(self) -> bytes:
        letters = self.letters.encode()
        return _GRANT.pack(self.auth_revision, len(letters)) + letters + self.name.encode()

    @classmethod
    def unpack(cls, body: bytes) -> TokenGrant:
        auth_revision, length = _GRANT.unpack_from(body)
        start = _GRANT.size
        return cls(body[start + length :].decode(), body[start : start + length].decode(), auth_revision)


class Credentials(NamedTuple):
    """The answer to CREDENTIALS: the data with which api checks a password."""

    password_hash: bytes  # bcrypt; empty for a user without a password
    no_password: bool
    auth_revision: int

    def pack(self) -> bytes:
        return _CREDENTIALS.pack(self.auth_revision, self.no_password) + self.password_hash

    @classmethod
    def unpack(cls, body: bytes) -> Credentials:
        auth_revision, no_password = _CREDENTIALS.unpack_from(body)
        return cls(body[_CREDENTIALS.size :], bool(no_password), auth_revision)
