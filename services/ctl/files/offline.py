"""`quorateutl defrag`, `migrate` and `unswap`: commands for the data directory of a stopped member."""

from __future__ import annotations

import fcntl
import os
import signal
import sqlite3
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

import click

from quorate.ctl import go_text
from quorate.ctl.commands import FileCommand
from quorate.ctl.files.backup import log_line
from quorate.node.launcher import ownership, run_directory
from quorate.node.places import RUN_LINK
from quorate.node.settings.advice import RESTORE_DATABASE
from quorate.node.settings.config import Config
from quorate.storage.backup import etcd_reader
from quorate.storage.db import schema, snapshot
from quorate.storage.db.schema import DamagedDatabase
from quorate.wire.backups import STORAGE_VERSION
from quorate.wire.versions import API_VERSION

LOG_LOCK: Final = "lock"
OWNER_POLL_S: Final = 0.1
SAME_STORAGE: Final = (STORAGE_VERSION.removesuffix(".0"), API_VERSION)  # etcd 3.7 changed nothing in the storage


@contextmanager
def locked_database(config: Config) -> Iterator[Path]:
    """Lock a data directory for the block and return its database. Waits while a node uses the directory.
    ClickException if there is no Quorate database in it.
    """
    database = config.database_path
    if not database.exists():
        raise click.ClickException(f"open {database}: no such file or directory")
    if etcd_reader.is_etcd_file(database):
        raise click.ClickException(f"{database} is etcd's: {RESTORE_DATABASE}")
    link = Path(config.data_dir) / RUN_LINK
    run = Path(config.data_dir, link.readlink()) if link.is_symlink() else config.run_path
    with ExitStack() as locks, limited(config):
        locks.enter_context(_owned(config))
        _own(run, config, locks)
        with suppress(FileNotFoundError):
            log = os.open(config.member_path / "wal" / LOG_LOCK, os.O_RDWR | os.O_CLOEXEC)
            locks.callback(os.close, log)
            _wait_for(log, config)
        try:
            yield database
        except (DamagedDatabase, sqlite3.DatabaseError, OSError) as error:
            raise click.ClickException(str(error)) from error


@contextmanager
def limited(config: Config) -> Iterator[None]:
    """ClickException if the block is still waiting after --timeout."""
    context = click.get_current_context(silent=True)
    timeout_s = ((context and context.find_root().obj) or {}).get("timeout", 0)

    def late(_number: int, _frame: object) -> None:
        raise click.ClickException(f"a node still runs with {config.data_dir} after --timeout")

    before = signal.signal(signal.SIGALRM, late)
    signal.setitimer(signal.ITIMER_REAL, timeout_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)


def _owned(config: Config) -> ExitStack:
    """Wait until no node and no other command uses the member's files, and lock them."""
    is_logged = False
    while True:
        try:
            return ownership.acquire(config, create=False)
        except ownership.InUse:
            if not is_logged:
                is_logged = True
                _log_waiting(config)
            time.sleep(OWNER_POLL_S)
        except OSError as error:
            raise click.ClickException(str(error)) from error


def _own(run: Path, config: Config, locks: ExitStack) -> None:
    """Lock the run directory, so that no node of release 0.2.0 or older can start. If it cannot be created, no such
    node can start either.
    """
    with suppress(OSError):
        lock = run_directory.acquire(run, lambda _found: None, lambda: _log_waiting(config))
        locks.callback(run_directory.release, run, lock)
        if os.geteuid() == 0:  # if root is killed here, the member's own user can still start a node
            owner = Path(config.data_dir).stat()
            for place in (run, lock):
                os.chown(place, owner.st_uid, owner.st_gid)


def _wait_for(lock: int, config: Config) -> None:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        _log_waiting(config)
        fcntl.flock(lock, fcntl.LOCK_EX)


def _log_waiting(config: Config) -> None:
    log_line("waiting for the node that runs with this data directory to end", data_dir=config.data_dir)


@click.command(cls=FileCommand, name="defrag", short_help="Give free space of a database file back.")
@click.option("--data-dir", required=True, help="Of a member that is not running.")
def defrag(data_dir: str) -> None:
    """Write a member's database anew, without the space that compaction left free."""
    with locked_database(Config(data_dir=data_dir)) as database:
        before, after = snapshot.rebuild(database)
    log_line(
        "finished defragmenting directory",
        data_dir=data_dir,
        before=go_text.human_bytes(before),
        after=go_text.human_bytes(after),
    )


@click.command(cls=FileCommand, name="migrate")
@click.option("--data-dir", required=True, help="Of a member that is not running.")
@click.option("--target-version", required=True, metavar="X.Y", help="Storage version to migrate to.")
@click.option("--force", is_flag=True, help="Accepted for etcdutl's sake: there is nothing to force.")
def migrate(data_dir: str, target_version: str, force: bool) -> None:
    """Tell whether a member's data have a storage version. There is one version, so nothing is ever changed."""
    with locked_database(Config(data_dir=data_dir)) as database:
        schema.check(database)
    if target_version.removesuffix(".0") not in SAME_STORAGE:
        raise click.ClickException(f"cannot migrate from storage version {STORAGE_VERSION} to {target_version}")
    log_line("storage version up-to-date", storage_version=target_version)


@click.command(cls=FileCommand, name="unswap", short_help="Put back the files of etcd that a member has converted.")
@click.option("--data-dir", required=True, help="The data directory of the stopped member.")
@click.option("--wal-dir", default="", help="The member's --wal-dir.")
def unswap(data_dir: str, wal_dir: str) -> None:
    """Put back the files of etcd. Refused once the member has taken part in an election under Quorate."""
    from quorate.consensus.log.segments import DirectoryInUse  # consensus is slow to import
    from quorate.consensus.log.wal import NoSpace
    from quorate.consensus.log.wal_format import DamagedLog
    from quorate.swap import undo
    from quorate.swap.refusal import SwapRefused

    config = Config(data_dir=data_dir, wal_dir=wal_dir)
    try:
        with ownership.acquire(config, create=False):
            undo.revert(config)
    except ownership.InUse as error:
        raise click.ClickException(f"{error}: stop it first") from error
    except (SwapRefused, DamagedLog, DirectoryInUse, NoSpace, OSError) as error:
        raise click.ClickException(f"cannot give {data_dir} back to etcd, because {error}") from error
    click.echo(f"{data_dir} holds the files of etcd; start etcd on it")
