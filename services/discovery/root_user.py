"""`--root-password-file`: turns authentication on, through the public calls.

Several members may do so at once, and each may be killed between two calls. So every call can be repeated. While
authentication is on, nothing is changed.
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from dataclasses import replace
from typing import Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.discovery import joining
from quorate.discovery.reasons import Reasons
from quorate.discovery.registry import DiscoveryFailed
from quorate.node import logs
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors

log = logs.named("auth")

ROOT: Final = "root"  # the user and its role
REFUSED: Final = (errors.AUTH_FAILED.text, errors.PERMISSION_DENIED.text)  # only while authentication is on
EXISTING: Final = (errors.USER_ALREADY_EXIST.text, errors.ROLE_ALREADY_EXIST.text)
CURE: Final = "write root's password into --root-password-file; after a restore, that of the restored time"


class Login:
    """Root's login of a running member.

    The file and the cluster never get a new password at the same moment, and the file may get one that the cluster
    never does. The last accepted password therefore stays in use until the cluster accepts the file's.
    """

    def __init__(self, config: Config) -> None:
        self.config = config  # for `joining.connect`; it holds the last accepted password
        self._given = config
        self._faults = Reasons(log, f"with this password file, the member can neither join nor leave: {CURE}")

    async def refresh(self, endpoints: Sequence[str], also_unchanged: bool = False) -> None:
        """Try a changed file at these client URLs, and log a bad one. Raises EtcdError if there is no verdict."""
        if not self._given.root_password_file or self._given.discovery_user:
            return
        try:
            offered = replace(self._given, discovery_user=ROOT, discovery_password=joining.root_password(self._given))
            if also_unchanged or offered != self.config:
                async with joining.connect(offered, endpoints) as connection:
                    await connection.sign_in(connection.deadline(None))
                self.config = offered
        except (EtcdError, DiscoveryFailed) as error:
            if isinstance(error, EtcdError) and error.text not in REFUSED:
                raise
            self._faults.note(str(error))


def with_cure(error: Exception) -> str:
    """The text of an error, with the cure if it is a refused login."""
    return f"{error}: {CURE}" if isinstance(error, EtcdError) and error.text in REFUSED else str(error)


async def require_auth(config: Config) -> None:
    """Return when authentication is on. Raises EtcdError and DiscoveryFailed."""
    try:
        async with joining.connect(config, config.advertise_client_urls) as connection:
            if not (await connection.call(methods.AUTH_STATUS, rpc.AuthStatusRequest())).enabled:
                await _enable(connection, joining.root_password(config))
    except EtcdError as error:
        if error.text not in REFUSED:
            raise
        log.error(f"the login is refused, so this member can neither join nor leave: {CURE}", error=str(error))


async def _enable(connection: Connection, password: str) -> None:
    if not await _is_created(connection.call(methods.USER_ADD, rpc.AuthUserAddRequest(name=ROOT, password=password))):
        change = rpc.AuthUserChangePasswordRequest(name=ROOT, password=password)
        await connection.call(methods.USER_CHANGE_PASSWORD, change)
    await _is_created(connection.call(methods.ROLE_ADD, rpc.AuthRoleAddRequest(name=ROOT)))
    await connection.call(methods.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user=ROOT, role=ROOT))
    await connection.call(methods.AUTH_ENABLE, rpc.AuthEnableRequest())
    log.warn("turned authentication on, with root's password from --root-password-file")


async def _is_created(call: Awaitable[object]) -> bool:
    try:
        await call
    except EtcdError as error:
        if error.text not in EXISTING:
            raise
        return False
    return True
