"""`quorateutl export`: a backup as an SQLite file with plain tables."""

from __future__ import annotations

import os
import sqlite3
import tempfile
from pathlib import Path

import click

from quorate.backup.restore.directory import check_digest
from quorate.ctl.commands import FileCommand
from quorate.ctl.files import first_page
from quorate.ctl.files.backup import LACKS_WRITES, log_line
from quorate.node.process.lifecycle import OperatorError
from quorate.storage.backup import etcd_reader, restoration
from quorate.storage.backup.bbolt.reader import BboltError
from quorate.storage.db.schema import DamagedDatabase


@click.command(cls=FileCommand, name="export", short_help="Write the keys and history of a backup as SQL tables.")
@click.argument("backup", type=click.Path(path_type=Path, dir_okay=False))
@click.argument("output", type=click.Path(path_type=Path, dir_okay=False))
def export(backup: Path, output: Path) -> None:
    """Write the tables `keys` and `history` of a backup, or of a member's database, to the new SQLite file OUTPUT."""
    from quorate.storage.explore import plain_tables  # sqlite-utils is slow to import

    if os.path.lexists(output):
        raise click.ClickException(f"{output} exists: name a new file")
    if not output.parent.is_dir():
        raise click.ClickException(f"{output.parent} is no directory")
    try:
        with first_page.checked(backup) as file, tempfile.TemporaryDirectory(".export", ".", output.parent) as drafts:
            draft = Path(drafts) / "tables.db"
            draft.touch(0o600)  # values may be secrets
            written = plain_tables.write(_as_database(file, Path(drafts)), draft)
            with draft.open("rb") as finished:
                os.fsync(finished)
            draft.rename(output)
    except (OperatorError, DamagedDatabase, BboltError, sqlite3.DatabaseError) as error:
        raise click.ClickException(str(error)) from error
    except OSError as error:
        raise click.ClickException(f"{error.filename or output}: {(error.strerror or str(error)).lower()}") from error
    click.echo(f"{output}: {written.keys} keys and {written.changes} changes, up to revision {written.revision}")


def _as_database(backup: Path, drafts: Path) -> Path:
    """A checked database of Quorate with the content of the backup."""
    if restoration.may_lack_writes(backup):
        log_line(LACKS_WRITES, path=str(backup))
    if (digests := restoration.digests(backup)).stated:
        check_digest(digests)
    if not etcd_reader.is_etcd_file(backup):
        restoration.contents(backup)
        return backup
    etcd_reader.convert(backup, drafts / "db")
    return drafts / "db"
