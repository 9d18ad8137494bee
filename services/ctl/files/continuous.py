"""`quorateutl restore`: choose a moment of a continuous backup, and create a member's data directory from it."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from quorate.backup import catalog
from quorate.backup.archive import ROOT, Archive, is_history, is_segment
from quorate.backup.catalog import Point, time_text
from quorate.backup.encryption import Keyring
from quorate.backup.restore import directory
from quorate.backup.restore.choice import FAULTS_SHOWN, Restoration, is_piece, why_not
from quorate.backup.restore.directory import RestoreOptions
from quorate.backup.restore.replay import Mismatch
from quorate.backup.targets import open_target, sentence
from quorate.consensus.start import new_cluster
from quorate.ctl.commands import FileCommand
from quorate.ctl.files.backup import BadArguments, log_members, member_options, member_settings
from quorate.node import times
from quorate.node.backups import address_of, check_packages
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.advice import RESTORE_BACKUP
from quorate.storage.db.schema import DamagedDatabase

F = TypeVar("F", bound=Callable[..., None])

_MOMENT_OPTIONS: Final = {
    "at": click.option("--at", help="The state of this time, such as 14:05, 10m or 2026-03-01T14:05:00Z."),
    "revision": click.option("--revision", type=click.IntRange(1), help="The last state with this revision."),
    "history": click.option("--history", help="The history, if several clusters have written to the place."),
    "piece": click.option("--piece", help="Read nothing after this piece; a restore prints it for the other members."),
    "backup_key_file": click.option("--backup-key-file", help="The key file of an encrypted backup."),
}


def moment_options(function: F) -> F:
    """Give a command the flags that name a moment of a continuous backup; `pop_moment` reads them."""
    for option in reversed(_MOMENT_OPTIONS.values()):
        function = option(function)
    return function


def pop_moment(settings: dict[str, Any]) -> dict[str, Any]:
    return {name: settings.pop(name) for name in _MOMENT_OPTIONS}


def restoration_of(place: str, moment: dict[str, Any], members: int = 1) -> Restoration:
    """The restore that the flags ask for; the newest state without any. BadArguments, OSError."""
    at, revision, piece = moment["at"], moment["revision"], moment["piece"]
    if at is not None and revision is not None:
        raise BadArguments("give --at or --revision, not both")
    if piece is not None and not is_piece(piece):
        raise BadArguments("--piece needs HISTORY/SEGMENT/NUMBER, as the first restore has printed it")
    point = Point(None if at is None else _time_ms(at, members), revision)
    archive = _archive(place, moment["backup_key_file"])
    return Restoration(archive, point, (moment["history"] or "").strip().lower(), piece or "")


@contextmanager
def as_sentences() -> Iterator[None]:
    """End the command with one sentence for each error of a restore."""
    try:
        yield
    except (OperatorError, DamagedDatabase, Mismatch, sqlite3.DatabaseError) as error:
        raise click.ClickException(str(error)) from error
    except OSError as error:
        raise click.ClickException(sentence(error)) from error


def warn_of_files(restoration: Restoration) -> None:
    for fault in restoration.bad.values():
        click.echo(f"Warning: {fault}; the restore did without it", err=True)


def _warn_of_tables(restoration: Restoration) -> None:
    if restoration.reached.doubt:
        since, until = map(time_text, restoration.reached.doubt)
        click.echo(
            f"Warning: leases, users and v2 keys are those of {since}, not of the keys' time. They were read next at "
            f"{until}; give one of the two times to --at for a state of one moment",
            err=True,
        )


@click.command(cls=FileCommand, name="restore", short_help="Make a data directory from a continuous backup.")
@click.argument("places", nargs=-1, metavar="<directory|s3://bucket/prefix>")
@moment_options
@click.option("--list", "only_lists", is_flag=True, help="Show what can be restored, and restore nothing.")
@member_options
def restore_command(places: tuple[str, ...], *, only_lists: bool, **settings: Any) -> None:
    """Make the data directory of one member of a new cluster from the place that --backup-to named.

    Without --at and --revision it gets the newest state.
    """
    if len(places) != 1:
        raise BadArguments("restore requires exactly one argument: the place that --backup-to named")
    moment = pop_moment(settings)
    config, options = member_settings(settings)
    with as_sentences():
        restoration = restoration_of(places[0], moment, len(config.initial_members))
        if only_lists:
            _list(restoration.archive)
            return
        directory.check_free(config)
        meta = new_cluster.beginning(config)
        restoration.choose()
        directory.create(config, options, meta, restoration.write_database)
    warn_of_files(restoration)
    _warn_of_tables(restoration)
    log_members(meta)
    time_ms, revision, *_ = restoration.reached
    click.echo(f"restored revision {revision} to {config.data_dir}; its last change was at {time_text(time_ms)}")
    if len(config.initial_members) > 1:
        click.echo(f"restore the other members with {' '.join(_same_state(restoration, options))}")


def _same_state(restoration: Restoration, options: RestoreOptions) -> Iterator[str]:
    """The flags that give the same state whatever is shipped later."""
    yield f"--piece {restoration.reached.piece}"
    if restoration.point.time_ms is not None:
        yield f"--at {time_text(restoration.point.time_ms)}"
    if restoration.point.revision is not None:
        yield f"--revision {restoration.point.revision}"
    if options.bump_revision:
        yield f"--bump-revision {options.bump_revision} --mark-compacted"


def _time_ms(text: str, members: int) -> int:
    try:
        time_ms = times.last_ms(text, datetime.now(UTC))
    except times.BadTime as error:
        raise BadArguments(f"--at: {error}") from error
    if members > 1 and times.is_relative(text):
        exact = time_text(time_ms)
        raise BadArguments(f"--at {text!r} is another moment for each member: give all of them --at {exact}")
    click.echo(f"--at includes the changes up to {time_text(time_ms)}", err=True)
    return time_ms


def _archive(place: str, key_file: str | None) -> Archive:
    try:
        address = address_of(place)
        check_packages(address)
        keys = Keyring(Path(key_file) if key_file else None)
    except ValueError as error:
        raise BadArguments(str(error)) from error
    if isinstance(address, Path):
        if address.is_file():
            raise BadArguments(f"{place} is a file, not a continuous backup: {RESTORE_BACKUP}")
        address.stat()
    archive = Archive(open_target(address), keys)
    parts = (str(address) if isinstance(address, Path) else place).rstrip("/").split("/")
    while is_segment(parts[-1]) or is_history(parts[-1]):
        parts.pop()
    if parts[-1] == ROOT and not archive.histories():
        raise BadArguments(f"{place} is a part of a backup: name {'/'.join(parts[:-1])} itself")
    return archive


def _list(archive: Archive) -> None:
    found = catalog.histories(archive, {})
    if not found:
        raise click.ClickException("there is no backup at this place")
    if all(history.is_locked and not history.spans() for history in found):
        raise click.ClickException(why_not(Point(), found))
    described = [history.described() for history in found]
    if (click.get_current_context().find_root().obj or {}).get("write_out") == "json":
        click.echo(json.dumps({"histories": described}, separators=(",", ":")))
        return
    click.echo("\n".join(catalog.lines(described)))
    for fault in [fault for history in found for fault in history.faults][-FAULTS_SHOWN:]:
        click.echo(f"Warning: {fault}", err=True)
