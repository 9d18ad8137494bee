"""`quorateutl recover`: compares the survivors of a cluster without a majority, and lets the newest continue alone."""

from __future__ import annotations

import logging
import os
import random
import shlex
import socket
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

import click

from quorate.ctl.commands import FileCommand
from quorate.ctl.output.visible import sentence
from quorate.node.launcher import ownership
from quorate.node.settings.advice import RESTORE_BACKUP, RESTORE_DATABASE
from quorate.node.settings.config import Config
from quorate.wire.lineage import Lineage

if TYPE_CHECKING:
    from quorate.consensus.start.new_cluster import Survivor

CONNECT_S: Final = 2.0


@click.command(cls=FileCommand, name="recover", short_help="Bring back a cluster that lost its majority.")
@click.argument("data_dirs", nargs=-1, required=True, metavar="DATA_DIR...")
@click.option("--wal-dir", "wal_dirs", multiple=True, help="The members' --wal-dir, once for each DATA_DIR.")
@click.option("--keep", default="", metavar="NAME", help="Remove all other members from the data of this survivor.")
def recover(data_dirs: tuple[str, ...], wal_dirs: tuple[str, ...], keep: str) -> None:
    """Compare the logs of stopped members and name the newest. With --keep, that member continues alone."""
    from quorate.consensus.log.segments import DirectoryInUse  # consensus is slow to import
    from quorate.consensus.log.wal import NoSpace
    from quorate.consensus.log.wal_format import DamagedLog
    from quorate.node.process.lifecycle import OperatorError

    if wal_dirs and len(wal_dirs) != len(data_dirs):
        raise click.ClickException("give --wal-dir once for each data directory, in the same order")
    pairs = zip(data_dirs, wal_dirs or [""] * len(data_dirs), strict=True)
    configs = [Config(data_dir=data_dir, wal_dir=wal_dir) for data_dir, wal_dir in dict.fromkeys(pairs)]
    try:
        with ExitStack() as locks:
            found = [(config, _inspect(config, locks)) for config in configs]
            if len({survivor.membership.cluster_id for _, survivor in found}) > 1:
                raise click.ClickException("these directories belong to different clusters: give those of one")
            found.sort(key=lambda pair: pair[1].position, reverse=True)
            for config, survivor in found:
                term, index = survivor.position
                _echo(f"{_name(survivor)}: term {term}, index {index}, in {config.data_dir}")
            is_behind = _compare_with_backup(*found[0])
            if keep:
                _keep(keep, found)
            else:
                _advise(*found[0], is_behind)
    except ownership.InUse as error:
        raise click.ClickException(f"{error}: stop all survivors first") from error
    except (DamagedLog, DirectoryInUse, NoSpace, OperatorError, OSError) as error:
        raise click.ClickException(str(error)) from error


def _inspect(config: Config, locks: ExitStack) -> Survivor:
    from quorate.consensus.log.wal import Wal
    from quorate.consensus.start.new_cluster import inspect

    if not Wal.exists(config.wal_path):
        raise click.ClickException(f"there is no log in {config.wal_path}: give a member's --data-dir and --wal-dir")
    if (owner := config.wal_path.stat().st_uid) != os.geteuid():  # the member could not open new files
        raise click.ClickException(f"{config.wal_path} belongs to the user {owner}: run this command as that user")
    locks.enter_context(ownership.acquire(config, create=False))
    survivor = inspect(config.wal_path)
    if misfit := _misfit(config, survivor):
        raise click.ClickException(f"{_name(survivor)} cannot continue alone, because {misfit}")
    return survivor


def _misfit(config: Config, survivor: Survivor) -> str:
    """Why the log does not continue the database, and what to do instead. Empty if nothing speaks against a start.

    A whole log replaces any database that is not ahead of it. Some faults show only at the start. A refused survivor
    may be the newest, so each refusal says how new it is, and how to keep its writes.
    """
    from quorate.consensus.peers.snapshot_transfer import received_path
    from quorate.storage.backup.changes import ChangeSource, Unreadable
    from quorate.storage.db import schema
    from quorate.storage.machine import lineage

    path, (last_term, last_index), is_log_whole = config.database_path, survivor.position, not survivor.base_index
    log_end = f"log ends at term {last_term}, index {last_index}"
    as_new = "as new (a higher term, or this term and an index as high)"
    aside = f"move {path}* aside"
    borrow = (
        f"Its {log_end}. Leave it out only if another survivor is {as_new}. Otherwise {aside}, copy those files from "
        f"another stopped survivor, and repeat this command. If none fits, keep all files and {RESTORE_BACKUP}"
    )
    index, term, revision, origin = 0, 0, 0, Lineage()
    if received_path(path.parent, survivor.snapshot_index).exists():  # the start installs it
        return ""
    try:
        if path.exists():
            with closing(ChangeSource(path)) as source, source.transaction() as connection:
                (index, term, revision, *_), origin = schema.marks(connection), lineage.stored(connection)
    except Unreadable as error:
        return "" if is_log_whole else f"its log needs its database ({error}). {borrow}"
    replacement = f"Its {log_end} and is whole: {aside} and repeat this command" if is_log_whole else borrow
    if origin.is_foreign_to(survivor.membership.cluster_id):
        is_replaced = is_log_whole and index <= last_index
        return "" if is_replaced else f"its database belongs to the cluster {origin.cluster_id:x}. {replacement}"
    if index > last_index:  # the files cannot tell an old log from the database of a predecessor
        return (
            f"its database is ahead of its log: {path} has revision {revision} at term {term}, index {index}. "
            "Find out which of two causes applies.\n"
            f"If the log is an old copy, keep another survivor only if it is {as_new}; otherwise {RESTORE_DATABASE}.\n"
            f"If the database is from an earlier cluster with the same flags, do not restore it. {replacement}"
        )
    if index < survivor.base_index:
        return f"its database is at index {index}, and its log begins after {survivor.base_index}. {borrow}"
    return ""


def _compare_with_backup(config: Config, survivor: Survivor) -> bool:
    """Say how the member's continuous backup compares with its data. Returns True if the backup has more."""
    from quorate.backup.note import Note
    from quorate.storage.backup.changes import ChangeSource, Unreadable, Watermarks

    note, name, log_index = Note.load(config.member_path), _name(survivor), survivor.position[1]
    if not note.place:
        return False
    words = ["quorateutl", "restore", note.place, *([f"--backup-key-file={note.key_file}"] if note.key_file else [])]
    try:
        end = note.end(survivor.membership.cluster_id)
    except (OSError, ValueError) as error:
        end = None
        _echo(f"Warning: cannot read the continuous backup: {error}")
    if end is None:
        _echo(f"The continuous backup may be newer than {name}. Look first: {shlex.join(words)} --list")
        return False
    index, revision, *_ = end.position
    applied = Watermarks(0, 0, 0)
    with suppress(Unreadable), closing(ChangeSource(config.database_path)) as source:
        applied = source.marks()
    if index <= applied.applied_index:  # the rest of the log may never have been committed
        _echo(f"The continuous backup ends at revision {revision}, and has nothing that {name} lacks.")
        return False
    lack = f"lacks at least {index - log_index} of its entries" if index > log_index else "may lack some of its entries"
    _echo(f"Warning: the continuous backup has revision {revision} at index {index}.")
    _echo(f"{name} has applied revision {applied.revision}, and {lack}. To keep those writes, restore all members:")
    _echo(f"  {shlex.join([*words, f'--history={end.history}'])} …  # with each member's name, directory and URLs")
    return index > log_index


def _advise(config: Config, newest: Survivor, is_behind: bool) -> None:
    words = ["quorateutl", "recover", config.data_dir, *(["--wal-dir", config.wal_dir] if config.wal_dir else [])]
    _echo("Nothing was changed. The newest survivor has the highest term, and then the highest index.")
    condition = "Only if those writes may be lost" if is_behind else "Unless a survivor on another machine is newer"
    _echo(f"{condition}, continue with {_name(newest)}:")
    _echo(f"  {shlex.join([*words, f'--keep={_name(newest)}'])}")


def _keep(name: str, found: Sequence[tuple[Config, Survivor]]) -> None:
    from quorate.consensus.log.wal import SEGMENT_BYTES
    from quorate.consensus.start import bootstrap, new_cluster

    config, kept = next((pair for pair in found if name in (_name(pair[1]), f"{pair[1].member_id:x}")), found[0])
    if name not in (_name(kept), f"{kept.member_id:x}"):
        raise click.ClickException(f"--keep {name} names none of these survivors")
    if kept.position < found[0][1].position:
        raise click.ClickException(f"{_name(found[0][1])} is newer than {name}: keep that one, or writes may be lost")
    others = [member for member in kept.membership.ordered() if member.id != kept.member_id]
    for member in others:
        if url := next(filter(_is_listening, member.peer_urls), ""):
            raise click.ClickException(f"the member {member.name or f'{member.id:x}'} runs at {url}: stop it first")
    logging.getLogger("quorate").addHandler(logging.NullHandler())  # the lines below replace those of a node's log
    start = bootstrap.restart(replace(config, force_new_cluster=True), SEGMENT_BYTES)
    try:
        new_cluster.force_new_cluster(start, random.randint(1, new_cluster.TERMS_APART_MAX))  # noqa: S311 - no secret
    finally:
        start.wal.close()
    for member in others:
        _echo(f"Removed the member {member.name or f'{member.id:x}'}.")
    url = next(iter(kept.membership.members[kept.member_id].client_urls), "URL")
    _echo(f"{_name(kept)} is the only member now. Start it as usual.")
    _echo("Keep the files of the other survivors until it serves. If it does not start, recover one of them instead.")
    _echo("Then start each other member with an empty data directory and this flag:")
    _echo(f"  {shlex.quote(f'--join={url}')}")


def _is_listening(url: str) -> bool:
    parts = urlsplit(url)
    with suppress(OSError), socket.create_connection((parts.hostname, parts.port or 0), CONNECT_S):
        return True
    return False


def _name(survivor: Survivor) -> str:
    member = survivor.membership.members.get(survivor.member_id)
    return member.name if member and member.name else f"{survivor.member_id:x}"


def _echo(text: str) -> None:
    click.echo(sentence(text))
