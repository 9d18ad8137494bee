"""The global flags, completed from the environment, and the client that they configure."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, TypeVar

from quorate.ctl import failures, go_text
from quorate.ctl.failures import BAD_ARGUMENTS, Failure
from quorate.ctl.flags import GLOBAL_NAMES, Given
from quorate.node.settings.go_values import parse_bool
from quorate.node.settings.spelling import without_quotes

if TYPE_CHECKING:
    from quorate.client.aio import AsyncClient
    from quorate.client.connection import Connection
    from quorate.client.endpoints import ChannelOptions
    from quorate.client.methods import A, Method, Q
    from quorate.client.tls import TlsFiles
    from quorate.ctl.output.printers import Printer

T = TypeVar("T")
COMMAND_TIMEOUT_S: Final = 5.0
LISTING_S: Final = 30.0
PREFIX: Final = "ETCDCTL_"
# Read elsewhere, or formerly common and now without effect: no warning.
KNOWN: Final = frozenset({"ETCDCTL_API", "ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END"})
DURATIONS: Final = frozenset({"dial_timeout", "command_timeout", "keepalive_time", "keepalive_timeout"})
SWITCHES: Final = frozenset({"hex", "insecure_transport", "insecure_skip_tls_verify", "insecure_discovery", "debug"})
NUMBERS: Final = frozenset({"max_request_bytes", "max_recv_bytes"})
SECRETS: Final = frozenset({"user", "password", "auth_jwt_token"})  # may contain anything
HIDDEN: Final = "***"
PRINTERS: Final = {  # format -> module and class; only the selected one is imported
    "simple": ("simple", "Simple"),
    "json": ("go_json", "Json"),
    "fields": ("fields", "Fields"),
    "table": ("table", "Table"),
    "protobuf": ("printers", "Protobuf"),
}


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings that every command has. Times are in seconds; `command_timeout` is None unless it was given."""

    endpoints: tuple[str, ...] = ("127.0.0.1:2379",)
    write_out: str = "simple"
    hex: bool = False
    dial_timeout: float = 2.0
    command_timeout: float | None = None
    keepalive_time: float = 2.0
    keepalive_timeout: float = 6.0
    max_request_bytes: int = 0
    max_recv_bytes: int = 0
    insecure_transport: bool = True
    insecure_skip_tls_verify: bool = False
    cert: str = ""
    key: str = ""
    cacert: str = ""
    user: str = ""
    password: str = ""
    auth_jwt_token: str = ""
    discovery_srv: str = ""
    discovery_srv_name: str = ""
    insecure_discovery: bool = True
    debug: bool = False
    prompt: str = "Password: "  # not a flag: the prompt for a missing password

    @classmethod
    def gather(cls, given: Given, environ: Mapping[str, str] = os.environ) -> Settings:
        """Collect the settings from flags and environment. Failure if both set the same one; a warning for unknown
        variables.
        """
        found: dict[str, Any] = dict(given)
        for variable, value in environ.items():
            name = variable.removeprefix(PREFIX).lower()
            if not variable.startswith(PREFIX) or variable in KNOWN:
                continue
            if name not in GLOBAL_NAMES or (not value and name not in given):
                _log("warn", "unrecognized environment variable", f"{variable}={value}")
            elif name in given:
                _log(
                    "fatal",
                    "conflicting environment variable is shadowed by corresponding command-line flag "
                    "(either unset environment variable or disable flag)",
                    variable,
                )
                raise Failure("", failures.ERROR)
            else:
                found[name] = _parsed(name, value if name in SECRETS else without_quotes(value.strip()))
        if "endpoints" in found:
            found["endpoints"] = tuple(one for text in found["endpoints"] for one in text.split(",") if text)
        settings = cls(**found)
        if given.get("password") and not settings.user:
            print("Warning: --password has no effect without --user.", file=sys.stderr)
        if settings.debug:
            for name in sorted(GLOBAL_NAMES):
                print(f"{PREFIX}{name.upper()}={_shown(name, getattr(settings, name))}", file=sys.stderr)
        return settings

    def printer(self) -> Printer:
        """The printer of the selected format."""
        if self.write_out not in PRINTERS:
            raise Failure("unsupported output format", failures.BAD_FEATURE)
        module, name = PRINTERS[self.write_out]
        printer: Printer = getattr(import_module(f"quorate.ctl.output.{module}"), name)(self.hex)
        return printer

    def all_endpoints(self) -> Sequence[str]:
        """The endpoints, from DNS if a domain is set."""
        if not self.discovery_srv:
            return self.endpoints
        from quorate.node import srv

        suffix = self.discovery_srv_name
        try:
            return [target.url for target in srv.clients(self.discovery_srv, suffix, insecure=self.insecure_discovery)]
        except srv.NoRecords as reason:
            text = f"error querying DNS SRV records for _{srv.CLIENTS}{suffix and f'-{suffix}'}: {reason}"
            raise Failure(text, failures.BAD_CONNECTION) from None

    def tls(self) -> TlsFiles | None:
        """The TLS files; None if only https endpoints use TLS."""
        from quorate.client.tls import TlsFiles

        domain = "" if self.insecure_discovery else self.discovery_srv
        files = TlsFiles(
            self.cacert or None,
            self.cert or None,
            self.key or None,
            skip_verify=self.insecure_skip_tls_verify,
            server_name=domain or None,
        )
        if domain or self.cacert or self.cert or self.key or not self.insecure_transport:
            return files
        named = any(endpoint.lower().startswith("https://") for endpoint in self.endpoints)
        return files if self.insecure_skip_tls_verify and named else None

    def channel(self) -> ChannelOptions:
        """The options of connections."""
        from quorate.client.endpoints import RECEIVE_BYTES_MAX, SEND_BYTES_MAX, ChannelOptions

        return ChannelOptions(
            dial_timeout_s=self.dial_timeout,
            keepalive_time_s=self.keepalive_time,
            keepalive_timeout_s=self.keepalive_timeout,
            send_bytes_max=self.max_request_bytes or SEND_BYTES_MAX,
            receive_bytes_max=self.max_recv_bytes or RECEIVE_BYTES_MAX,
        )

    def connection(self, endpoints: Sequence[str] | None = None, unlimited: bool = False) -> Connection:
        """A connection to these endpoints. With `unlimited`, only an explicit --command-timeout limits its calls."""
        from quorate.client.connection import Connection
        from quorate.client.endpoints import parse_all

        if self.auth_jwt_token and (self.user or self.password):
            raise Failure("`--auth-jwt-token` cannot be set together with `--user` or `--password`", BAD_ARGUMENTS)
        user, password = credentials(self.user, self.password, self.prompt)
        limit_s = self.command_timeout or (None if unlimited else COMMAND_TIMEOUT_S)
        parsed = parse_all(endpoints if endpoints is not None else self.all_endpoints())
        return Connection(parsed, self.tls(), self.channel(), user, password, limit_s, self.auth_jwt_token or None)

    def client(self, unlimited: bool = False) -> AsyncClient:
        """A client on such a connection. Its modules take time to import, and few commands need them."""
        from quorate.client.aio import client_of

        return client_of(self.connection(unlimited=unlimited))

    def run(
        self,
        work: Callable[[Connection], Awaitable[T]],
        endpoints: Sequence[str] | None = None,
        unlimited: bool = False,
    ) -> T:
        """Run `work` with a connection and return its result. Errors of the cluster become a Failure.

        With `unlimited`, only the wait for the first connection has a default limit.
        """

        async def connected() -> T:
            async with self.connection(endpoints, unlimited) as connection:
                await sign_in(connection, self.dial_timeout + COMMAND_TIMEOUT_S)
                if unlimited:
                    await connection.connect(time.monotonic() + (self.command_timeout or COMMAND_TIMEOUT_S))
                return await work(connection)

        return complete(connected())

    def call(
        self, method: Method[Q, A], request: Q, endpoints: Sequence[str] | None = None, unlimited: bool = False
    ) -> A:
        """As `run`, for one call."""
        return self.run(lambda connection: connection.call(method, request), endpoints, unlimited)

    def listing(self, method: Method[Q, A], request: Q) -> A:
        """As `call`, for a read whose answer may be long. Reads are retried, so they always need a limit."""
        limit_s = self.command_timeout or LISTING_S
        return self.run(lambda connection: connection.call(method, request, limit_s), unlimited=True)

    def follow(self, work: Callable[[AsyncClient], Awaitable[T]]) -> T:
        """As `run`, for a command that follows a cluster with a client: it waits as long as the cluster is absent."""

        async def following() -> T:
            async with self.client(unlimited=True) as client:
                await sign_in(client.connection, self.dial_timeout + COMMAND_TIMEOUT_S)
                return await work(client)

        return complete(following())


async def sign_in(connection: Connection, within_s: float = COMMAND_TIMEOUT_S) -> None:
    """Sign in before the first call, because a failed sign-in has its own exit status and time limit."""
    from quorate.client.errors import EtcdError

    try:
        await connection.sign_in(time.monotonic() + within_s)
    except EtcdError as error:
        raise Failure(error.text, failures.BAD_CONNECTION) from error


def complete(work: Awaitable[T]) -> T:
    """Run a coroutine to its end; an error of the cluster becomes a Failure."""
    import asyncio

    from quorate.client.errors import EtcdError, NoEndpointsError

    async def whole() -> T:
        return await work

    try:
        return asyncio.run(whole())
    except NoEndpointsError as error:
        raise Failure(error.text, failures.BAD_CONNECTION) from error
    except EtcdError as error:
        raise Failure(error.text) from error
    except OSError as error:
        reason = error.strerror or str(error)
        raise Failure(f"open {error.filename}: {reason[:1].lower()}{reason[1:]}", failures.ERROR) from error


@cache  # a command with several endpoints prompts only once
def credentials(user: str, password: str, prompt: str = "Password: ") -> tuple[str | None, str | None]:
    """Name and password of `name[:password]`. Prompts for a missing password."""
    if not user:
        return None, None
    if password:
        return user, password
    name, colon, inline = user.partition(":")
    return name, inline if colon else prompt_password(prompt)


def prompt_password(prompt: str) -> str:
    """Read a password from the terminal, or a line of standard input if there is no terminal."""
    if sys.stdin.isatty():
        import getpass

        return getpass.getpass(prompt)
    print(prompt, end="", flush=True)
    return sys.stdin.readline().rstrip("\n")


def _parsed(name: str, value: str) -> object:
    try:
        if name in DURATIONS:
            return go_text.parse_duration(value)
        if name in SWITCHES:
            return parse_bool(value)
        if name in NUMBERS:
            return go_text.parse_int(value, 0, signed=False)
    except ValueError as error:
        raise Failure(f'invalid value "{value}" for {PREFIX}{name.upper()}: {error}', BAD_ARGUMENTS) from None
    return (value,) if name == "endpoints" else value


def _shown(name: str, value: object) -> str:
    if name in ("password", "auth_jwt_token") and value:
        return HIDDEN
    if name == "user":
        user, colon, password = str(value).partition(":")
        return user + colon + HIDDEN * bool(password)
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, float):
        return go_text.duration(value)
    return f"[{','.join(value)}]" if isinstance(value, tuple) else str(value)


def _log(level: str, message: str, variable: str) -> None:
    import json
    from datetime import UTC, datetime

    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"
    line = {"level": level, "ts": now, "msg": message, "environment-variable": variable}
    print(json.dumps(line, separators=(",", ":")), file=sys.stderr)
