"""`quorateutl snapshot status|restore`, `hashkv` and `version`: backups and database files, ours and etcd's."""

from __future__ import annotations

import dataclasses
import json
import sqlite3
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import wraps
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from quorate.backup.restore.directory import RestoreOptions, restore
from quorate.consensus.members.membership import Meta
from quorate.ctl import go_text
from quorate.ctl.commands import FileCommand, FileGroup, version_text
from quorate.ctl.files import first_page
from quorate.ctl.output.table import box
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings import flags
from quorate.node.settings.config import DEFAULT_PEER_URL, Config
from quorate.storage.backup import etcd_reader, restoration
from quorate.storage.backup.bbolt.reader import BboltError, BboltFile
from quorate.storage.db import schema
from quorate.storage.db.schema import DamagedDatabase
from quorate.wire import errors
from quorate.wire.backups import STORAGE_VERSION

BAD_ARGUMENTS: Final = 128  # etcdutl's exit status
BAD_FEATURE: Final = 4
FORMATS: Final = ("simple", "json", "fields", "table")
LACKS_WRITES: Final = (
    "this file comes from a data directory, without the -wal file beside it: "
    "if its member was not stopped before, the last writes are missing"
)

F = TypeVar("F", bound=Callable[..., None])


class BadArguments(click.ClickException):
    """Arguments that etcdutl rejects."""

    exit_code = BAD_ARGUMENTS


class BadFormat(click.ClickException):
    """An unknown output format."""

    exit_code = BAD_FEATURE


@dataclass(frozen=True, slots=True)
class SnapshotStatus:
    """The figures that `snapshot status` prints."""

    hash: int
    revision: int
    total_key: int
    total_size: int
    version: str


def file_command(function: F) -> F:
    """Make a command with one file as argument and a format option. Errors about the file are printed as one line."""

    @wraps(function)
    def run(files: tuple[str, ...], **options: Any) -> None:
        context = click.get_current_context()
        if len(files) != 1:
            raise BadArguments(f"{_words(context)} requires exactly one argument")
        chosen = (context.find_root().obj or {}).get("write_out") or "simple"
        if chosen not in FORMATS:
            raise BadFormat(f"unsupported output format {chosen}")
        if Path(files[0], "v1").is_dir() or files[0].startswith("s3://"):
            raise click.ClickException(f"{files[0]} is a continuous backup: use `quorateutl restore`")
        if Path(files[0]).is_dir():
            raise click.ClickException(
                f"{files[0]} is a directory; the database of a member is DATA-DIR/member/snap/db"
            )
        try:
            function(Path(files[0]), chosen, **options)
        except (OperatorError, DamagedDatabase, BboltError, sqlite3.DatabaseError) as error:
            raise click.ClickException(str(error)) from error
        except OSError as error:
            raise click.ClickException(
                f"open {error.filename or files[0]}: {(error.strerror or str(error)).lower()}"
            ) from error

    return click.argument("files", nargs=-1, metavar="<file>")(run)  # type: ignore[return-value]


def _checked(path: Path) -> Path:
    """The backup as a regular file with a good first page, until the command ends."""
    file = click.get_current_context().with_resource(first_page.checked(path))
    if restoration.may_lack_writes(file):
        log_line(LACKS_WRITES, path=str(path))
    return file


def _words(context: click.Context) -> str:
    """The command line without the program's name."""
    above = context.parent
    own = context.info_name or ""
    return f"{_words(above)} {own}".strip() if above and above.parent else own


@click.group(cls=FileGroup)
def snapshot() -> None:
    """Look at a backup, and make data directories from it."""


@snapshot.command("status")
@file_command
def status(file: Path, write_out: str) -> None:
    """Show what is in a backup or database file."""
    found = status_of(_checked(file))
    row = (
        f"{found.hash:x}",
        str(found.revision),
        str(found.total_key),
        go_text.human_bytes(found.total_size),
        found.version,
    )
    fields = {
        "hash": found.hash,
        "revision": found.revision,
        "totalKey": found.total_key,
        "totalSize": found.total_size,
        "version": found.version,
    }
    names = ("Hash", "Revision", "Keys", "Size", "Version")
    show(write_out, ("hash", "revision", "total keys", "total size", "version"), row, fields, names)


def status_of(file: Path) -> SnapshotStatus:
    """Check a file and count its contents."""
    found = restoration.digests(file)
    if found.stated and found.stated != found.actual:
        raise click.ClickException("snapshot file integrity check failed. 1 errors found.")
    if etcd_reader.is_etcd_file(file):
        of_etcd = etcd_reader.contents(file)
        etcd_reader.check_records(file)
        return SnapshotStatus(of_etcd.hash, of_etcd.revision, of_etcd.live_keys, of_etcd.size_bytes, of_etcd.version)
    contents = restoration.contents(file)
    crc = restoration.checksum(file, found.content_bytes)
    size_bytes = found.content_bytes + (schema.wal_of(file).stat().st_size if schema.has_wal(file) else 0)
    return SnapshotStatus(crc, contents.revision, contents.live_keys, size_bytes, STORAGE_VERSION)


_MEMBER_OPTIONS: Final = (
    click.option("--data-dir", default="", help="Where the member's data go; default is <name>.etcd."),
    click.option("--wal-dir", default="", help="Where the member's log goes; default is inside the data directory."),
    click.option("--name", default="default", show_default=True, help="Name of the member."),
    click.option(
        "--initial-cluster", default=f"default={DEFAULT_PEER_URL}", show_default=True, help="All new members."
    ),
    click.option("--initial-cluster-token", default="etcd-cluster", show_default=True, help="Tells clusters apart."),
    click.option("--initial-advertise-peer-urls", default=DEFAULT_PEER_URL, show_default=True, help="Of this one."),
    click.option("--bump-revision", default=0, type=click.IntRange(0), help="Raise the revision by so much."),
    click.option("--mark-compacted", is_flag=True, help="Compact everything up to the raised revision."),
)


def member_options(function: F) -> F:
    """Give a command the flags that describe a restored member; `member_settings` reads them."""
    for option in reversed(_MEMBER_OPTIONS):
        function = option(function)
    return function


def member_settings(given: dict[str, Any]) -> tuple[Config, RestoreOptions]:
    """BadArguments for invalid flags."""
    settings = dict(given)
    options = RestoreOptions(*(settings.pop(field.name, False) for field in dataclasses.fields(RestoreOptions)))
    if bool(options.bump_revision) != options.mark_compacted:
        raise BadArguments("--mark-compacted required if --revision-bump > 0")
    try:
        urls = flags.read_urls(settings.pop("initial_advertise_peer_urls"), may_be_empty=False)
        settings["initial_cluster"] = flags.members_text(flags.read_members(settings["initial_cluster"]))
        return Config(initial_advertise_peer_urls=urls, **settings), options
    except ValueError as error:
        raise BadArguments(str(error)) from error


def log_members(meta: Meta) -> None:
    for member in meta.membership.ordered():
        peer_urls = list(member.peer_urls)
        log_line("added member", cluster_id=f"{meta.membership.cluster_id:x}", id=f"{member.id:x}", peer_urls=peer_urls)


@snapshot.command("restore")
@member_options
@click.option("--skip-hash-check", is_flag=True, help="Take files without a digest, as copied from a data directory.")
@click.option("--initial-memory-map-size", default=0, hidden=True, expose_value=False)
@file_command
def restore_command(file: Path, _write_out: str, **settings: Any) -> None:
    """Make the data directory of one member of a new cluster."""
    config, options = member_settings(settings)
    log_line("restoring snapshot", path=str(file), data_dir=config.data_dir)
    log_members(restore(_checked(file), config, options))
    log_line("restored snapshot", path=str(file), data_dir=config.data_dir)


@click.command(cls=FileCommand, name="hashkv", short_help="Show the hash of what is in a file.")
@click.option("--rev", default=0, help="Hash the keys as of this revision; default is the newest.")
@file_command
def hashkv(file: Path, write_out: str, *, rev: int) -> None:
    """Show the hash that a member with this file answers to HashKV."""
    file = _checked(file)
    is_of_etcd = etcd_reader.is_etcd_file(file)
    if is_of_etcd:
        with BboltFile(file) as opened:
            compact_revision = etcd_reader.compactions(opened).scheduled_compact
        revision = etcd_reader.contents(file).revision
    else:
        contents = restoration.contents(file)
        revision, compact_revision = contents.revision, contents.compact_revision
    if rev > revision:
        raise click.ClickException(errors.FUTURE_REV.text.replace("etcdserver: ", ""))
    if 0 < rev < compact_revision:
        raise click.ClickException(errors.COMPACTED.text.replace("etcdserver: ", ""))
    hash_of = etcd_reader.hash_kv if is_of_etcd else restoration.hash_of
    value = hash_of(file, rev or revision, compact_revision)
    row = (str(value), str(rev or revision), str(compact_revision))
    fields = {"hash": value, "hashRevision": rev or revision, "compactRevision": compact_revision}
    names = ("Hash", "HashRevision", "CompactRevision")
    show(write_out, ("hash", "hash revision", "compact revision"), row, fields, names)


@click.command(cls=FileCommand, name="tables", short_help="Show the tables of a member's database.")
@file_command
def tables(file: Path, write_out: str) -> None:
    """Show each table of a member's database, with its number of rows and the size of their content."""
    file = _checked(file)
    if etcd_reader.is_etcd_file(file):
        raise click.ClickException("this file has etcd's format and no tables: use `quorateutl snapshot status`")
    sizes = restoration.table_sizes(file)
    rows = [(size.name, str(size.rows), go_text.human_bytes(size.bytes)) for size in sizes]
    if write_out == "table":
        box(("table", "rows", "size"), rows)
        return
    for size, row in zip(sizes, rows, strict=True):
        show(write_out, (), row, size._asdict(), ("Name", "Rows", "Bytes"))


@click.command(cls=FileCommand, name="version")
def version() -> None:
    """Show the version of this program."""
    click.echo(version_text("quorateutl", "etcdutl"))


# --- showing ---


def show(
    write_out: str, header: Sequence[str], row: Sequence[str], fields: dict[str, Any], names: Sequence[str]
) -> None:
    """Print one line in a format of etcdutl."""
    match write_out:
        case "json":
            click.echo(json.dumps(fields, separators=(",", ":")))
        case "fields":
            for name, value in zip(names, fields.values(), strict=True):
                click.echo(f'"{name}" : {json.dumps(value)}')
        case "table":
            box(header, [row])
        case _:
            click.echo(", ".join(row))


def log_line(message: str, **fields: Any) -> None:
    """Print a progress line in the format of zap's console encoder."""
    now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    shown = json.dumps({name.replace("_", "-"): value for name, value in fields.items()})
    print(now, "info", message, shown, sep="\t", file=sys.stderr)
