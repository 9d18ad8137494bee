"""`quorateutl restore`: choose a moment of a continuous backup, and create a member's data directory from it."""

from __future__ import annotations

import json
import sqlite3
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click

from quorate.backup import catalog
from quorate.backup.archive import ROOT, Archive
from quorate.backup.catalog import Point, time_text
from quorate.backup.encryption import Keys
from quorate.backup.restore import directory
from quorate.backup.restore.choice import FAULTS_SHOWN, Restoration, _why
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


@click.command(cls=FileCommand, name="restore", short_help="Make a data directory from a continuous backup.")
@click.argument("places", nargs=-1, metavar="<directory|s3://bucket/prefix>")
@click.option("--at", help="The state of this time, such as 14:05, 10m or 2026-03-01T14:05:00Z; default the newest.")
@click.option("--revision", type=click.IntRange(1), help="The last state with this revision.")
@click.option("--history", default="", help="The history to restore, if several clusters have written to the place.")
@click.option("--backup-key-file", default="", help="The key file of an encrypted backup.")
@click.option("--list", "only_lists", is_flag=True, help="Show what can be restored, and restore nothing.")
@member_options
def restore_command(
    places: tuple[str, ...],
    *,
    at: str | None,
    revision: int | None,
    history: str,
    backup_key_file: str,
    only_lists: bool,
    **settings: Any,
) -> None:
    """Make the data directory of one member of a new cluster from the place that --backup-to named."""
    if len(places) != 1:
        raise BadArguments("restore requires exactly one argument: the place that --backup-to named")
    if at is not None and revision is not None:
        raise BadArguments("give --at or --revision, not both")
    config, options = member_settings(settings)
    point = Point(None if at is None else _time_ms(at, len(config.initial_members)), revision)
    try:
        archive = _archive(places[0], backup_key_file)
        if only_lists:
            _list(archive)
            return
        directory.check_free(config)
        meta = new_cluster.beginning(config)
        restoration = Restoration(archive, point, history.strip().lower())
        restoration.choose()
        directory.create(config, options, meta, restoration.write_database)
    except (OperatorError, DamagedDatabase, Mismatch, sqlite3.DatabaseError) as error:
        raise click.ClickException(str(error)) from error
    except OSError as error:
        raise click.ClickException(sentence(error)) from error
    for fault in restoration.bad.values():
        click.echo(f"Warning: {fault}; an earlier full backup was used", err=True)
    log_members(meta)
    _report(restoration, config.data_dir, len(config.initial_members))


def _time_ms(text: str, members: int) -> int:
    try:
        instant = times.parse(text, datetime.now(UTC))
    except times.BadTime as error:
        raise BadArguments(f"--at: {error}") from error
    time_ms = round(instant.timestamp() * 1000)
    if members > 1 and times.is_relative(text):
        exact = time_text(time_ms // 1000 * 1000)
        raise BadArguments(f"--at {text!r} is another moment for each member: give all of them --at {exact}")
    click.echo(f"--at is {times.describe(instant)}", err=True)
    return time_ms


def _archive(place: str, key_file: str) -> Archive:
    try:
        address = address_of(place)
        check_packages(address)
        keys = Keys(Path(key_file) if key_file else None)
    except ValueError as error:
        raise BadArguments(str(error)) from error
    if isinstance(address, Path):
        if address.is_file():
            raise BadArguments(f"{place} is a file, not a continuous backup: {RESTORE_BACKUP}")
        if ROOT not in [path.name for path in address.iterdir()]:
            for inner in [address, *address.parents][:3]:
                if inner.name == ROOT:
                    raise BadArguments(f"{place} is a part of a backup: name {inner.parent} itself")
    return Archive(open_target(address), keys)


def _list(archive: Archive) -> None:
    found = catalog.histories(archive, {})
    if not found:
        raise click.ClickException("there is no backup at this place")
    if all(history.is_locked and not history.spans() for history in found):
        raise click.ClickException(_why(Point(), found))
    described = [history.described() for history in found]
    if (click.get_current_context().find_root().obj or {}).get("write_out") == "json":
        click.echo(json.dumps({"histories": described}, separators=(",", ":")))
        return
    click.echo("\n".join(catalog.lines(described)))
    for fault in [fault for history in found for fault in history.faults][-FAULTS_SHOWN:]:
        click.echo(f"Warning: {fault}", err=True)


def _report(restoration: Restoration, data_dir: str, members: int) -> None:
    time_ms, revision = restoration.reached
    click.echo(f"restored revision {revision} to {data_dir}; its last change was at {time_text(time_ms)}")
    if members > 1:
        at_ms = restoration.point.time_ms
        moment = f"--revision {revision}" if at_ms is None else f"--at {time_text(at_ms)}"
        click.echo(f"restore the other members with --history {restoration.history} {moment}")
