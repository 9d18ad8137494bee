"""The two ways to a new cluster with existing data: `--force-new-cluster`, and a restored backup.

`--force-new-cluster`: a member that lost all others for good continues alone, with its ids and all its data.
An additional entry makes it the only voter. The whole log counts as committed then: the commit index of the lost
members is unknown, and an acknowledged entry must not be dropped. `opening` decides whether the flag acts.

The other members may still be running and continue their own history. The same index and term must never name different
entries in the two histories, or a database moved from one to the other would be accepted (`loop/storage_stream.py`).
The new history therefore begins many terms later.

The log of a restored member begins after index `len(members)` of term 1, as etcd's does after the entries that add the
members. The log alone is therefore not enough for other members: a member that starts without the restored data
receives a snapshot.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from quorate.consensus.log.segments import DIRECTORY_MODE
from quorate.consensus.log.wal import SEGMENT_BYTES, Wal
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.loop import rivals
from quorate.consensus.members.membership import Membership, Meta, known_membership
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.raft.confchange import encode
from quorate.consensus.raft.messages import ConfState, Entry, EntryKind, HardState
from quorate.consensus.start.bootstrap import KEPT_KINDS, Start, check_names_and_urls, founders
from quorate.node import logs
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.advice import RESTORE_BACKUP
from quorate.node.settings.config import Config

log = logs.named("bootstrap")
FIRST_TERM: Final = 1
TERMS_APART_MAX: Final = 1 << 20  # bounds the gap between the two histories


@dataclass(frozen=True, slots=True)
class Survivor:
    """The log of a stopped member."""

    member_id: int
    membership: Membership  # as of the last entry
    position: tuple[int, int]  # term and index of the last entry; the greater log is newer (Raft paper, 5.4.1)
    base_index: int  # a database must have applied this entry, as the log begins after it
    snapshot_index: int  # of the last snapshot that the member received


def inspect(directory: Path, segment_bytes: int = SEGMENT_BYTES) -> Survivor:
    """Read a log that no process uses. Drops an incomplete last write, as a start does. Raises DamagedLog."""
    wal = Wal.recover(directory, segment_bytes, keep_kinds=KEPT_KINDS)
    try:
        meta = MetaFiles(directory).read()
        if meta is None:
            raise DamagedLog(str(directory / "meta.a"), 0, "both copies of the membership are missing")
        position = max((wal.term(wal.last_index), wal.last_index), (meta.snapshot_term, meta.snapshot_index))
        membership = known_membership(meta.membership, wal.recovered, wal.last_index)
        return Survivor(meta.member_id, membership, position, wal.first_index() - 1, meta.snapshot_index)
    finally:
        wal.abandon()


def force_new_cluster(start: Start, terms: int) -> None:
    """Append this entry with a term that is `terms` higher; durable on return. Does nothing if the member is alone
    already.
    """
    wal, own = start.wal, start.meta.member_id
    index = wal.last_index
    membership = known_membership(start.meta.membership, wal.recovered, index)
    if own not in membership.members:
        raise OperatorError(
            f"member {own:x} was removed from its cluster; add it again on an empty data directory, or, if no member "
            f"is left, {RESTORE_BACKUP}"
        )
    rivals.remove_mark(wal.directory)
    alone = ConfState(voters=(own,))
    if membership.conf == alone and wal.hard_state.commit == index:
        return
    term = max(wal.hard_state.term, wal.term(index)) + terms
    entry = Entry(index + 1, term, EntryKind.CONF, encode(alone))
    wal.append([entry], HardState(term, own, index + 1))
    wal.recovered.append(entry)
    start.begins_history |= len(membership.members) > 1
    for member in membership.ordered():
        if member.id != own:
            log.warn("forcing removal of member", member_id=f"{member.id:x}", name=member.name)


def beginning(config: Config) -> Meta:
    """The initial metadata of the member in `config`; its log begins after `snapshot_index`.

    Raises the same OperatorErrors as founding a cluster.
    """
    check_names_and_urls(config)
    members = founders(config)
    founded = Membership.founded(list(members.values()))
    index = len(members)
    own = next(member.id for member in members.values() if member.name == config.name)
    return Meta(own, replace(founded, index=index), index, FIRST_TERM)


def write_log(directory: Path, meta: Meta) -> None:
    """Create the log's directory with all files needed to start; durable on return."""
    directory.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
    MetaFiles(directory).write(meta)
    Wal.create(directory, meta.membership.cluster_id, meta.member_id).close()
