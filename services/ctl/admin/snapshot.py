"""`snapshot save`: write a backup of one member's database to a file."""

import hashlib
import os
import re
import stat
import sys
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

import click

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.ctl.commands import PROGRAM, CommandGroup, command, exactly
from quorate.ctl.failures import INTERRUPTED, Failure
from quorate.ctl.output.printers import line
from quorate.ctl.settings import Settings
from quorate.node.disk.directories import sync_directory
from quorate.proto import rpc_pb2 as rpc

DIGEST_BYTES: Final = 32
DESCRIPTOR: Final = re.compile(r"/dev/(stdout|stderr|fd/\d+)|/proc/[^/]+/fd/\d+")
PRIVATE_MODE: Final = 0o600
PAGE_BYTES: Final = 512  # a backup consists of whole blocks of this size, followed by its digest


@click.group(cls=CommandGroup)
def snapshot() -> None:
    """Manage backups of a member's database."""


@command("<file>", takes=exactly(1, "snapshot save expects one argument <filename>"))
def save(settings: Settings, words: tuple[str, ...]) -> None:
    """Save a backup of the one endpoint's database; the file appears when it is whole."""
    endpoints = settings.all_endpoints()
    if len(endpoints) != 1:
        shown = " ".join(endpoints)
        raise Failure(f"snapshot must be requested to one selected node, not multiple [{shown}]", INTERRUPTED)
    settings.printer()
    if _is_stream(Path(words[0])):
        _save_into(settings, words[0])
        return
    part = words[0] + ".part"
    try:
        file = open(part, "wb", opener=_private)  # noqa: SIM115 - closed below, where its errors have another text
    except OSError as error:
        raise Failure(f"could not open {part} (open {part}: {_reason(error)})", INTERRUPTED) from error
    try:
        with file:
            version = settings.run(lambda connection: _download(connection, file, settings.command_timeout))
        Path(part).rename(words[0])
        with suppress(OSError):  # some file systems cannot sync a directory
            sync_directory(Path(part).absolute().parent)
    except OSError as error:
        Path(part).unlink(missing_ok=True)
        shown = f"could not rename {part} to {words[0]} (rename {part} {words[0]}: {_reason(error)})"
        raise Failure(shown, INTERRUPTED) from error
    except Failure as failure:
        Path(part).unlink(missing_ok=True)
        raise Failure(failure.text, INTERRUPTED) from failure
    line(f"Snapshot saved at {words[0]}")
    if version:
        line(f"Server version {version}")


def _is_stream(path: Path) -> bool:
    """Whether the target is a pipe, a device or an open descriptor (/dev/stdout). It is then written directly, because
    a file cannot be renamed to it.
    """
    return path.exists() and (not path.is_file() or DESCRIPTOR.fullmatch(str(path.absolute())) is not None)


def _save_into(settings: Settings, name: str) -> None:
    """Write the backup to a stream. Other output goes to standard error if the stream is standard output."""
    try:
        with Path(name).open("wb") as stream:
            version = settings.run(lambda connection: _download(connection, stream, settings.command_timeout))
    except OSError as error:
        raise Failure(f"could not open {name} (open {name}: {_reason(error)})", INTERRUPTED) from error
    except Failure as failure:
        raise Failure(failure.text, INTERRUPTED) from failure
    print(f"Snapshot saved at {name}", f"Server version {version}" if version else "", sep="\n", file=sys.stderr)


def _private(name: str, flags: int) -> int:
    """Open a file that only its owner can read, as etcdctl does: a backup holds all keys and password hashes."""
    descriptor = os.open(name, flags, PRIVATE_MODE)
    os.fchmod(descriptor, PRIVATE_MODE)  # of a partial file left by an earlier run
    return descriptor


def _reason(error: OSError) -> str:
    return (error.strerror or str(error)).lower()


async def _download(connection: Connection, file: BinaryIO, timeout_s: float | None) -> str:
    version, size = "", 0
    digest, tail = hashlib.sha256(), b""
    stream = await connection.download(methods.SNAPSHOT_PATH, b"", rpc.SnapshotResponse.FromString, timeout_s=timeout_s)
    try:
        async for part in stream:
            version = part.version or version
            size += len(part.blob)
            file.write(part.blob)
            pending = tail + part.blob
            digest.update(pending[:-DIGEST_BYTES])
            tail = pending[-DIGEST_BYTES:]
        file.flush()
        if stat.S_ISREG(os.fstat(file.fileno()).st_mode):
            os.fsync(file)
    except OSError as error:
        raise Failure(f"write {file.name}: {_reason(error)}") from error
    if size % PAGE_BYTES != DIGEST_BYTES:
        raise Failure(f"sha256 checksum not found [bytes: {size}]")
    if digest.digest() != tail:
        raise Failure(f"expected sha256 [{tail.hex()}], got [{digest.hexdigest()}]")
    return version


def _of_files(name: str) -> click.Command:
    """A command that etcdctl had until 3.5. Prints where it is now."""

    def moved(settings: Settings, words: tuple[str, ...]) -> None:
        raise Failure(f"{PROGRAM} works on running clusters; use `quorateutl snapshot {name}`")

    found = command("<file>", name=name)(moved)
    found.hidden = True
    found.context_settings = {**found.context_settings, "ignore_unknown_options": True}
    return found


for one in (save, _of_files("status"), _of_files("restore")):
    snapshot.add_command(one)
