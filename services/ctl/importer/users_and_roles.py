"""Import users and roles. Passwords cannot be read from a running cluster, but a file can supply them."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from quorate.client import methods
from quorate.ctl.failures import Failure
from quorate.ctl.importer.progress_mark import Side
from quorate.node import text_files
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.auth_pb2 import UserAddOptions

ROOT: Final = "root"
ROLE_EXISTS: Final = "etcdserver: role name already exists"
USER_EXISTS: Final = "etcdserver: user name already exists"
RANDOM_BYTES: Final = 24


@dataclass(slots=True)
class Accounts:
    """Result of the import of users and roles."""

    roles: int = 0
    users: int = 0
    without_password: list[str] = field(default_factory=list)  # users with a random password
    unknown: list[str] = field(default_factory=list)  # names in the password file that are not users


def read_passwords(path: Path) -> dict[str, str | None]:
    """Read lines of the form `name:password`; None for a line with only a name. Failure for any other line."""
    found: dict[str, str | None] = {}
    try:
        text = text_files.read(path)
    except ValueError as error:
        raise Failure(str(error)) from None
    for number, line in enumerate(text.replace("\r\n", "\n").replace("\r", "\n").split("\n"), 1):
        name, colon, password = line.partition(":")
        if not line.strip():
            continue
        if not name or (colon and not password):
            raise Failure(f"line {number} of {path} is neither `name:password` nor `name`")
        if password != password.rstrip():
            raise Failure(
                f"line {number} of {path} ends with a space; such a password is set by `quoratectl user passwd`"
            )
        found[name.strip()] = password if colon else None
    return found


async def names(side: Side) -> list[str]:
    """The names of all users; Failure if reading them is not permitted."""
    return list((await side.call_with_retries(methods.USER_LIST, rpc.AuthUserListRequest())).users)


async def copy_accounts(source: Side, destination: Side, passwords: Mapping[str, str | None]) -> Accounts:
    """Create missing roles and users; existing ones lose nothing. Can be repeated.

    A user in `passwords` gets that password, or none (for certificates). Any other user gets a random password that can
    be changed later: a user created without a password can never get one.
    """
    accounts = Accounts()
    for role in (await source.call_with_retries(methods.ROLE_LIST, rpc.AuthRoleListRequest())).roles:
        await destination.call(methods.ROLE_ADD, rpc.AuthRoleAddRequest(name=role), unless=(ROLE_EXISTS,))
        accounts.roles += 1
        if role == ROOT:  # root has all permissions by its name
            continue
        for permission in (await source.call_with_retries(methods.ROLE_GET, rpc.AuthRoleGetRequest(role=role))).perm:
            request = rpc.AuthRoleGrantPermissionRequest(name=role, perm=permission)
            await destination.call_with_retries(methods.ROLE_GRANT_PERMISSION, request)
    users = await names(source)
    accounts.unknown = sorted(passwords.keys() - users)
    for user in users:
        accounts.users += 1
        if not await _add(destination, user, passwords):
            accounts.without_password.append(user)
        for role in (await source.call_with_retries(methods.USER_GET, rpc.AuthUserGetRequest(name=user))).roles:
            await destination.call_with_retries(
                methods.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user=user, role=role)
            )
    return accounts


async def _add(destination: Side, user: str, passwords: Mapping[str, str | None]) -> bool:
    """Add a user. Returns False if the password is random."""
    password = passwords.get(user)
    options = UserAddOptions(no_password=user in passwords and password is None)
    chosen = password or ("" if options.no_password else secrets.token_urlsafe(RANDOM_BYTES))
    request = rpc.AuthUserAddRequest(name=user, password=chosen, options=options)
    made = await destination.call(methods.USER_ADD, request, unless=(USER_EXISTS,))
    return made is None or user in passwords
