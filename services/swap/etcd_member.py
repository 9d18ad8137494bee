"""Reads the files of a stopped etcd member, and decides what it continues with. Nothing is written."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from quorate.consensus.members.membership import Member, Membership, Meta, json_object
from quorate.consensus.raft.messages import NOBODY, ConfState, Entry, HardState
from quorate.node.settings.config import Config
from quorate.storage.backup import etcd_reader
from quorate.storage.backup.etcd_reader import EtcdBuckets
from quorate.swap import etcd_log, v2_members
from quorate.swap.etcd_log import NORMAL, DamagedEtcdLog, EtcdEntry, EtcdLog
from quorate.swap.refusal import BY_FILE, REPLACE, RUN_ETCD, SwapRefused
from quorate.swap.translation import V2_KEYS, translate
from quorate.wire.varints import all_fields, fields

NEWEST: Final = (3, 7)  # the newest etcd whose files are known


@dataclass(frozen=True, slots=True)
class EtcdMember:
    """The Raft state of an etcd member in Quorate's terms. Its database is the snapshot of `meta`."""

    database: Path
    meta: Meta
    hard_state: HardState
    entries: list[Entry]  # after the snapshot


def read(config: Config) -> EtcdMember:
    """Raises SwapRefused, DamagedEtcdLog, BboltError or OSError."""
    database = config.database_path
    log = etcd_log.read(sorted(config.wal_path.glob("*.wal")), _position(database)[0])
    snapshot = log.snapshot
    if snapshot.index > _position(database)[0]:  # etcd stopped while it installed a snapshot of its leader
        database = database.with_name(f"{snapshot.index:016x}.snap.db")
        if not database.exists() or _position(database)[0] < snapshot.index:
            raise SwapRefused(f"its database is older than its snapshot at log index {snapshot.index}", REPLACE)
    index, term = _position(database)
    if not index:
        raise SwapRefused("etcd has applied no entry yet", RUN_ETCD)
    if not term:
        raise SwapRefused("its database is of an etcd before 3.5", f"upgrade etcd first, or {BY_FILE}")
    entries = [translate(entry) for entry in unapplied(log, index, term)]
    applied = [entry for entry in log.after(snapshot.index) if entry.index <= index]
    with etcd_reader.opened(database) as file:
        version = _version(file)
        conf = _raft_conf(file, log, applied) if version <= (3, 5) else None
        membership = _membership(file, log, index, conf)
    if version <= (3, 5):  # later versions do not start with keys of the v2 API
        root = (
            _v2_store(database.with_name(f"{snapshot.term:016x}-{snapshot.index:016x}.snap")) if snapshot.index else {}
        )
        membership = replace(membership, members=v2_members.updated(membership.members, root, applied))
    last_term = entries[-1].term if entries else term  # etcd writes entries before the state of the same batch
    vote = log.vote if log.term >= last_term else NOBODY
    state = HardState(max(log.term, last_term), vote, max(log.commit_index, index))
    return EtcdMember(database, Meta(log.member_id, membership, index, term), state, entries)


def _position(database: Path) -> tuple[int, int]:
    """Index and term of the last entry that a database has applied; 0 for what it does not name."""
    with etcd_reader.opened(database) as file:
        meta = dict(file.items(b"meta"))
    return int.from_bytes(meta.get(b"consistent_index", b""), "big"), int.from_bytes(meta.get(b"term", b""), "big")


def unapplied(log: EtcdLog, index: int, term: int) -> list[EtcdEntry]:
    """The entries that continue a database whose last entry has this index and term."""
    entries, snapshot = log.after(index), log.snapshot
    if log.term_at(index) != term:
        if (snapshot.index, snapshot.term) == (index, term):
            if log.term_at(index) is not None:  # a snapshot of the leader replaced the entries written before it
                entries = [entry for entry in entries if entry.written > snapshot.written]
        elif entries or log.term_at(index) is not None or log.is_torn:
            raise SwapRefused(f"its log lacks entry {index} of term {term}, which its database has applied", RUN_ETCD)
        # Otherwise the log ends earlier: etcd applies committed entries while it writes them.
    if entries and entries[0].index != index + 1:
        raise DamagedEtcdLog(f"the entries from {index + 1} to {entries[0].index - 1} are missing")
    if log.commit_index > index + len(entries):
        raise DamagedEtcdLog(f"it ends before the committed entry {log.commit_index}")
    terms = [term, *(entry.term for entry in entries)]
    if terms != sorted(terms):
        raise DamagedEtcdLog(f"the terms of the entries after {index} fall")
    return entries


def _version(file: EtcdBuckets) -> tuple[int, ...]:
    text = dict(file.items(b"cluster")).get(b"clusterVersion", b"0.0").decode()
    version = tuple(map(int, text.split(".")[:2]))
    if version > NEWEST:
        raise SwapRefused(f"it is of etcd {text}, which this version does not know", "use a newer Quorate")
    return version


def _raft_conf(file: EtcdBuckets, log: EtcdLog, applied: list[EtcdEntry]) -> ConfState:
    """The configuration by which etcd 3.5 counts votes. Its list of members may lack a promotion."""
    if log.snapshot.conf and all(entry.type == NORMAL for entry in applied):
        found = list(all_fields(log.snapshot.conf))
        voters, learners, outgoing = ([value for tag, value in found if tag == wanted] for wanted in (1, 2, 3))
    elif stored := dict(file.items(b"meta")).get(b"confState"):
        named = json_object(stored)
        voters, learners, outgoing = (named.get(name) or [] for name in ("voters", "learners", "voters_outgoing"))
    else:
        raise SwapRefused("it does not record the voters of its cluster", f"upgrade etcd to 3.6 first, or {BY_FILE}")
    return ConfState(tuple(sorted(voters)), tuple(sorted(outgoing)), tuple(sorted(learners)))


def _membership(file: EtcdBuckets, log: EtcdLog, index: int, conf: ConfState | None) -> Membership:
    """The members as of `index`. Without `conf`, the list of members decides who votes, as it does since etcd 3.6."""
    listed = [Member.from_json(json_object(value)) for _, value in file.items(b"members")]
    if conf is None:
        voters = tuple(sorted(member.id for member in listed if not member.is_learner))
        conf = ConfState(voters, (), tuple(sorted(member.id for member in listed if member.is_learner)))
        stored = json_object(dict(file.items(b"meta")).get(b"confState") or b"{}")
        counted, learning = (set(stored.get(name) or ()) for name in ("voters", "learners"))
        if counted | learning == conf.members() and counted != set(voters):  # etcd #20793, #21694
            raise SwapRefused("its database lists other voters than its Raft state", BY_FILE)
    members = {member.id: replace(member, is_learner=member.id in conf.learners) for member in listed}
    if conf.is_joint or conf.members() != members.keys():
        raise SwapRefused("its database lists other members than its Raft state", BY_FILE)
    removed = frozenset(int(key, 16) for key, _ in file.items(b"members_removed"))
    if log.member_id in removed - members.keys():
        raise SwapRefused(
            f"member {log.member_id:x} was removed from its cluster", "add it again on an empty directory"
        )
    if log.member_id not in members:
        raise SwapRefused(f"member {log.member_id:x} has not caught up with its cluster", RUN_ETCD)
    return Membership(log.cluster_id, index, conf, members, removed - members.keys())


def _v2_store(snapshot: Path) -> dict[str, Any]:
    """The top folders of the v2 store in a snapshot file. Refuses keys of the v2 API."""
    if not snapshot.exists():
        raise SwapRefused(f"{snapshot} is missing", REPLACE)
    root: dict[str, Any] = json.loads(fields(fields(snapshot.read_bytes())[2])[1])["Root"]["Children"]
    if any(_has_keys(node) for name, node in root.items() if name != "0"):  # 0: the members
        raise SwapRefused(*V2_KEYS)
    return root


def _has_keys(node: dict[str, Any]) -> bool:
    return node["Children"] is None or any(map(_has_keys, node["Children"].values()))
