"""`auth`: enable, disable and status."""

from typing import Final

from quorate.client import errors, methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.ctl.commands import CommandGroup, exactly
from quorate.ctl.settings import Settings
from quorate.proto import rpc_pb2 as rpc

ROOT_ROLE_MISSING = "etcdserver: root user does not have root role"


auth: Final = CommandGroup("auth", help="Enable or disable authentication.")


@auth.subcommand("", takes=exactly(0, "auth enable command does not accept any arguments"))
def enable(settings: Settings, words: tuple[str, ...]) -> None:
    """Check users from now on; root gets the role root when it does not have it."""
    printer = settings.printer()
    printer.done("Authentication Enabled", settings.run(_enable))


async def _enable(connection: Connection) -> rpc.AuthEnableResponse:
    try:
        return await connection.call(methods.AUTH_ENABLE, rpc.AuthEnableRequest())
    except EtcdError as error:
        if error.text != ROOT_ROLE_MISSING:
            raise
    try:
        await connection.call(methods.ROLE_ADD, rpc.AuthRoleAddRequest(name="root"))
    except EtcdError as error:
        if error.text != errors.ROLE_EXISTS_TEXT:
            raise
    await connection.call(methods.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    return await connection.call(methods.AUTH_ENABLE, rpc.AuthEnableRequest())


@auth.subcommand("", takes=exactly(0, "auth disable command does not accept any arguments"))
def disable(settings: Settings, words: tuple[str, ...]) -> None:
    """Let everybody in."""
    printer = settings.printer()
    answer = settings.call(methods.AUTH_DISABLE, rpc.AuthDisableRequest())
    printer.done("Authentication Disabled", answer)


@auth.subcommand("", takes=exactly(0, "auth status command does not accept any arguments"))
def status(settings: Settings, words: tuple[str, ...]) -> None:
    """Tell whether users are checked."""
    printer = settings.printer()
    printer.auth_status(settings.call(methods.AUTH_STATUS, rpc.AuthStatusRequest()))
