"""`role`: add, delete, get, list, grant-permission and revoke-permission."""

import os
from typing import Final

from quorate.client import methods
from quorate.client.ranges import FROM_KEY, prefix_range
from quorate.ctl.commands import Arity, CommandGroup, at_least, exactly
from quorate.ctl.failures import bad_arguments
from quorate.ctl.flags import Switch
from quorate.ctl.settings import Settings
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.auth_pb2 import Permission

FROM_KEY_HELP = "keys that are greater than or equal to the given key using byte compare"


role: Final = CommandGroup("role", help="Role related commands.")


def _one_name(command_name: str) -> Arity:
    return exactly(1, f"role {command_name} command requires role name as its argument")


def _interval(words: tuple[str, ...], prefix: bool, from_key: bool) -> tuple[bytes, bytes]:
    if prefix and from_key:
        raise bad_arguments("--from-key and --prefix flags are mutually exclusive")
    key = os.fsencode(words[0])
    if len(words) > 1:
        if prefix or from_key:
            flag = "--prefix" if prefix else "--from-key"
            raise bad_arguments(f"unexpected endkey argument with {flag} flag")
        return key, os.fsencode(words[1])
    if prefix:
        return prefix_range(key) if key else (b"", FROM_KEY)
    return key, FROM_KEY if from_key else b""


@role.subcommand("<role>", takes=_one_name("add"))
def add(settings: Settings, words: tuple[str, ...]) -> None:
    """Add a role."""
    name = words[0]
    printer = settings.printer()
    request = rpc.AuthRoleAddRequest(name=name)
    printer.done(f"Role {name} created", settings.call(methods.ROLE_ADD, request))


@role.subcommand("<role>", takes=_one_name("delete"))
def delete(settings: Settings, words: tuple[str, ...]) -> None:
    """Delete a role."""
    name = words[0]
    printer = settings.printer()
    request = rpc.AuthRoleDeleteRequest(role=name)
    printer.done(f"Role {name} deleted", settings.call(methods.ROLE_DELETE, request))


@role.subcommand("<role>", takes=_one_name("get"))
def get(settings: Settings, words: tuple[str, ...]) -> None:
    """Tell what a role permits."""
    name = words[0]
    printer = settings.printer()
    request = rpc.AuthRoleGetRequest(role=name)
    printer.role_get(name, settings.call(methods.ROLE_GET, request))


@role.subcommand("", name="list", takes=exactly(0, "role list command requires no arguments"))
def list_(settings: Settings, words: tuple[str, ...]) -> None:
    """List all roles."""
    printer = settings.printer()
    answer = settings.listing(methods.ROLE_LIST, rpc.AuthRoleListRequest())
    printer.names(answer.roles, answer)


@role.subcommand(
    "<role> read|write|readwrite <key> [endkey]",
    Switch("--prefix", help="grant a prefix permission"),
    Switch("--from-key", help=f"grant a permission of {FROM_KEY_HELP}"),
    takes=at_least(3, "role grant command requires role name, permission type, and key [endkey] as its argument"),
)
def grant_permission(settings: Settings, words: tuple[str, ...], prefix: bool, from_key: bool) -> None:
    """Let a role read or write keys."""
    name, kind = words[0], words[1].upper()
    if kind not in Permission.Type.keys():  # noqa: SIM118 - an enum's names, not a dictionary
        raise bad_arguments(f"invalid permission type: {words[1]}")
    key, range_end = _interval(words[2:], prefix, from_key)
    permission = Permission(permType=Permission.Type.Value(kind), key=key, range_end=range_end)
    printer = settings.printer()
    request = rpc.AuthRoleGrantPermissionRequest(name=name, perm=permission)
    answer = settings.call(methods.ROLE_GRANT_PERMISSION, request)
    printer.done(f"Role {name} updated", answer)


@role.subcommand(
    "<role> <key> [endkey]",
    Switch("--prefix", help="revoke a prefix permission"),
    Switch("--from-key", help=f"revoke a permission of {FROM_KEY_HELP}"),
    takes=at_least(2, "role revoke-permission command requires role name and key [endkey] as its argument"),
)
def revoke_permission(settings: Settings, words: tuple[str, ...], prefix: bool, from_key: bool) -> None:
    """Take keys from a role."""
    name = words[0]
    key, range_end = _interval(words[1:], prefix, from_key)
    printer = settings.printer()
    request = rpc.AuthRoleRevokePermissionRequest(role=name, key=key, range_end=range_end)
    answer = settings.call(methods.ROLE_REVOKE_PERMISSION, request)
    printer.done(f"Permission of {_shown(key, range_end)} is revoked from role {name}", answer)


def _shown(key: bytes, range_end: bytes) -> str:
    start, end = os.fsdecode(key), os.fsdecode(range_end)
    if not range_end:
        return f"key {start}"
    return f"range [{start}, <open ended>" if range_end == FROM_KEY else f"range [{start}, {end})"
