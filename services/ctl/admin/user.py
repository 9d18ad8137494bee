"""`user`: add, delete, get, list, passwd, grant-role and revoke-role."""

import getpass
import sys
from typing import Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.ctl.commands import Arity, CommandGroup, exactly
from quorate.ctl.failures import Failure, bad_arguments
from quorate.ctl.flags import Switch, text
from quorate.ctl.output.printers import line
from quorate.ctl.output.simple import Simple
from quorate.ctl.settings import Settings, prompt_password
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.auth_pb2 import UserAddOptions

user: Final = CommandGroup("user", help="User related commands.")


def _one_name(command_name: str) -> Arity:
    return exactly(1, f"user {command_name} command requires user name as its argument")


def new_password(name: str, interactive: bool) -> str:
    """Read a new password: twice from the terminal, or a line of standard input."""
    if not interactive:
        return sys.stdin.readline().rstrip("\n")
    prompt_for = getpass.getpass if sys.stdin.isatty() else prompt_password
    first = prompt_for(f"Password of {name}: ")
    if not first:
        raise bad_arguments("empty password")
    if first != prompt_for(f"Type password of {name} again for confirmation: "):
        raise Failure("given passwords are different")
    return first


@user.subcommand(
    "<name>[:<password>]",
    Switch("--interactive", default=True, help="ask for the password; else read it from stdin [true]"),
    text("--new-user-password", help="Supply password from the command line flag"),
    Switch("--no-password", help="Create a user without password (CN based auth only)"),
    takes=_one_name("add"),
)
def add(
    settings: Settings, words: tuple[str, ...], interactive: bool, new_user_password: str, no_password: bool
) -> None:
    """Add a user."""
    name = words[0]
    password = ""
    if not no_password:
        if new_user_password:
            password = new_user_password
        else:
            name, colon, password = name.partition(":")
            if not name:
                raise bad_arguments("empty user name is not allowed")
            if not colon:
                password = new_password(name, interactive)
    printer = settings.printer()
    request = rpc.AuthUserAddRequest(name=name, password=password, options=UserAddOptions(no_password=no_password))
    printer.done(f"User {name} created", settings.call(methods.USER_ADD, request))


@user.subcommand("<name>", takes=_one_name("delete"))
def delete(settings: Settings, words: tuple[str, ...]) -> None:
    """Delete a user."""
    name = words[0]
    printer = settings.printer()
    request = rpc.AuthUserDeleteRequest(name=name)
    printer.done(f"User {name} deleted", settings.call(methods.USER_DELETE, request))


@user.subcommand(
    "<name>", Switch("--detail", help="Show permissions of roles granted to the user"), takes=_one_name("get")
)
def get(settings: Settings, words: tuple[str, ...], detail: bool) -> None:
    """Tell a user's roles, with `--detail` what they permit."""
    name = words[0]
    printer = settings.printer()
    if not detail:
        request = rpc.AuthUserGetRequest(name=name)
        printer.user_get(name, settings.call(methods.USER_GET, request))
        return
    roles = settings.run(lambda connection: _roles(connection, name))
    if not isinstance(printer, Simple):
        raise printer.unsupported()
    line(f"User: {name}")
    for role, answer in roles:
        line("")
        printer.role_get(role, answer)


async def _roles(connection: Connection, name: str) -> list[tuple[str, rpc.AuthRoleGetResponse]]:
    found = await connection.call(methods.USER_GET, rpc.AuthUserGetRequest(name=name))
    return [(role, await connection.call(methods.ROLE_GET, rpc.AuthRoleGetRequest(role=role))) for role in found.roles]


@user.subcommand("", name="list", takes=exactly(0, "user list command requires no arguments"))
def list_(settings: Settings, words: tuple[str, ...]) -> None:
    """List all users."""
    printer = settings.printer()
    answer = settings.listing(methods.USER_LIST, rpc.AuthUserListRequest())
    printer.names(answer.users, answer)


@user.subcommand(
    "<name>",
    Switch("--interactive", default=True, help="ask for the password; else read it from stdin [true]"),
    takes=_one_name("passwd"),
)
def passwd(settings: Settings, words: tuple[str, ...], interactive: bool) -> None:
    """Change a user's password."""
    name = words[0]
    password = new_password(name, interactive)
    printer = settings.printer()
    request = rpc.AuthUserChangePasswordRequest(name=name, password=password)
    printer.done("Password updated", settings.call(methods.USER_CHANGE_PASSWORD, request))


@user.subcommand(
    "<name> <role>", takes=exactly(2, "user grant command requires user name and role name as its argument")
)
def grant_role(settings: Settings, words: tuple[str, ...]) -> None:
    """Give a user a role."""
    name, role = words
    printer = settings.printer()
    request = rpc.AuthUserGrantRoleRequest(user=name, role=role)
    answer = settings.call(methods.USER_GRANT_ROLE, request)
    printer.done(f"Role {role} is granted to user {name}", answer)


@user.subcommand("<name> <role>", takes=exactly(2, "user revoke-role requires user name and role name as its argument"))
def revoke_role(settings: Settings, words: tuple[str, ...]) -> None:
    """Take a role from a user."""
    name, role = words
    printer = settings.printer()
    request = rpc.AuthUserRevokeRoleRequest(name=name, role=role)
    answer = settings.call(methods.USER_REVOKE_ROLE, request)
    printer.done(f"Role {role} is revoked from user {name}", answer)
