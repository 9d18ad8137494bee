"""`quorateutl import`: copy a running etcd into another cluster."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from quorate.ctl.commands import FileCommand
from quorate.ctl.failures import Failure
from quorate.ctl.settings import Settings, complete, credentials

CALL_S: Final = 30.0  # for one answer of either cluster, including retries
OPERATIONS_MAX: Final = 128  # default limit of operations in a transaction
SEND_BYTES_MAX: Final = 64 << 20

F = TypeVar("F", bound=Callable[..., Any])


def side_options(prefix: str, which: str) -> Callable[[F], F]:
    """The connection flags of one of the two clusters: TLS files, user and password."""

    def add(function: F) -> F:
        for name, text in (
            ("password", "password, if the user has none beside it"),
            ("user", "name[:password]; a missing password is asked for"),
            ("key", "key of that certificate, PEM"),
            ("cert", "certificate to show, PEM"),
            ("cacert", "authorities to trust, PEM"),
        ):
            function = click.option(f"--{prefix}{name}", default="", help=f"{which}: {text}.")(function)
        skip = f"--{prefix}insecure-skip-tls-verify"
        return click.option(skip, is_flag=True, help=f"{which}: trust whatever certificate it shows.")(function)

    return add


@click.command(cls=FileCommand, name="import", short_help="Copy a running etcd into another cluster.")
@click.option("--endpoints", required=True, help="Source: client URLs, joined by commas.")
@side_options("", "Source")
@click.option("--to", required=True, help="Destination: client URLs, joined by commas.")
@side_options("to-", "Destination")
@click.option("--follow", is_flag=True, help="Go on with every change until SIGINT or SIGTERM, then finish.")
@click.option("--overwrite", is_flag=True, help="Take a destination that has keys; what the source has not is deleted.")
@click.option("--users/--no-users", default=True, show_default=True, help="Import users and roles.")
@click.option("--passwords", type=click.Path(exists=True, dir_okay=False, path_type=Path), help="Lines name:password.")
@click.option("--ask-passwords", is_flag=True, help="Ask for passwords the file does not have; empty: none.")
@click.option("--remaining-ttl", is_flag=True, help="Grant leases what is left of them, not their whole TTL.")
@click.option("--max-txn-ops", default=OPERATIONS_MAX, type=click.IntRange(2), show_default=True, help="As there.")
def import_command(
    endpoints: str,
    to: str,
    follow: bool,
    overwrite: bool,
    users: bool,
    passwords: Path | None,
    ask_passwords: bool,
    remaining_ttl: bool,
    max_txn_ops: int,
    **sides: Any,
) -> None:
    """Copy a running etcd (or Quorate) into another cluster: keys, leases, users and roles.

    All keys are read as of one revision, then every change after it. Killed at any point and started again, the
    command goes on where it was. Revisions begin anew; passwords cannot be read (see --passwords).
    """
    from quorate.ctl.importer import (
        live,
        users_and_roles,  # imported late: gRPC takes long to load
    )

    try:
        given = users_and_roles.read_passwords(passwords) if passwords else {}
        options = live.ImportOptions(follow, overwrite, users, given, ask_passwords, remaining_ttl, max_txn_ops)
        of_destination = {name.removeprefix("to_"): value for name, value in sides.items() if name.startswith("to_")}
        of_source = {name: value for name, value in sides.items() if not name.startswith("to_")}
        complete(
            live.run(_settings(endpoints, of_source, "source"), _settings(to, of_destination, "destination"), options)
        )
    except Failure as failure:
        for note in getattr(failure.__cause__, "__notes__", ()):  # why the connection failed
            click.echo(note, err=True)
        raise click.ClickException(failure.text) from failure


def _settings(endpoints: str, flags: Mapping[str, Any], name: str) -> Settings:
    settings = Settings(
        endpoints=tuple(one for one in endpoints.split(",") if one),
        command_timeout=CALL_S,
        max_request_bytes=SEND_BYTES_MAX,
        **flags,
    )
    user, password = credentials(settings.user, settings.password, f"Password of {settings.user} at the {name}: ")
    return replace(settings, user=user or "", password=password or "")
