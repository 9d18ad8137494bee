"""`quorateutl export`: a backup as an SQLite file with plain tables, or a prefix of it as the file of `import`."""

from __future__ import annotations

import os
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import click

from quorate.backup.restore.directory import check_digest
from quorate.ctl.commands import FileCommand
from quorate.ctl.files import continuous, first_page
from quorate.ctl.files.backup import LACKS_WRITES, BadArguments, log_line
from quorate.keyfiles.writing import WRITERS, JsonWriter
from quorate.storage.backup import etcd_reader, restoration
from quorate.storage.backup.bbolt.reader import BboltError


@click.command(cls=FileCommand, name="export", short_help="Write a backup as SQL tables, or its keys for `import`.")
@click.argument("backup")
@click.argument("output", type=click.Path(path_type=Path, dir_okay=False))
@click.option("--prefix", help="Write the keys below this prefix as JSON, or as YAML if OUTPUT is named *.yaml.")
@continuous.moment_options
def export(backup: str, output: Path, prefix: str | None, **moment: Any) -> None:
    """Write the tables `keys` and `history` to the new SQLite file OUTPUT. With --prefix, write the file that
    `quoratectl import` reads instead.

    BACKUP is a backup file, a member's database, or the place of a continuous backup.

    \b
    quorateutl export /mnt/backups/quorate app.yaml --prefix /app/ --at 14:05
    """
    if os.path.lexists(output):
        raise click.ClickException(f"{output} exists: name a new file")
    if not output.parent.is_dir():
        raise click.ClickException(f"{output.parent} is no directory")
    try:
        with continuous.as_sentences(), ExitStack() as stack:
            drafts = Path(stack.enter_context(tempfile.TemporaryDirectory(".export", ".", output.parent)))
            database = _database(backup, moment, drafts, stack)
            (draft := drafts / "output").touch(0o600)  # values may be secrets
            if prefix is None:
                summary = _write_tables(database, draft)
            else:
                summary = _write_keys(database, os.fsencode(prefix), draft, output.suffix[1:].lower())
            with draft.open("rb") as finished:
                os.fsync(finished)
            draft.rename(output)
    except BboltError as error:
        raise click.ClickException(str(error)) from error
    click.echo(f"{output}: {summary}")


def _database(backup: str, moment: dict[str, Any], drafts: Path, stack: ExitStack) -> Path:
    """A checked database of Quorate with the content of the backup."""
    if Path(backup).is_dir() or (":" in backup.partition("/")[0] and not Path(backup).exists()):
        restored = continuous.restoration_of(backup, moment)
        restored.write_database(drafts / "db")
        continuous.warn_of_files(restored)
        return drafts / "db"
    if flags := [name for name, value in moment.items() if value is not None]:
        raise BadArguments(f"--{flags[0].replace('_', '-')} needs a continuous backup, and {backup} is no directory")
    file = stack.enter_context(first_page.checked(Path(backup)))
    if restoration.may_lack_writes(file):
        log_line(LACKS_WRITES, path=str(file))
    if (digests := restoration.digests(file)).stated:
        check_digest(digests)
    if not etcd_reader.is_etcd_file(file):
        restoration.contents(file)
        return file
    etcd_reader.convert(file, drafts / "db")
    return drafts / "db"


def _write_tables(database: Path, draft: Path) -> str:
    from quorate.storage.explore import plain_tables  # sqlite-utils is slow to import

    written = plain_tables.write(database, draft)
    return f"{written.keys} keys and {written.changes} changes, up to revision {written.revision}"


def _write_keys(database: Path, prefix: bytes, draft: Path, syntax: str) -> str:
    count = 0
    with draft.open("w", encoding="utf-8", newline="") as stream:
        writer = WRITERS.get(syntax, JsonWriter)(stream)
        with restoration.live_pairs(database, prefix) as (revision, pairs):
            for pair in pairs:
                writer.add(pair)
                count += 1
        writer.end(prefix, revision)
    return f"{count} keys at revision {revision}"
