"""Decides whether a database belongs to the history of this log. Pure.

The index alone is not enough. After a restored disk, a mixture of two backups or `--force-new-cluster` the log can have
different entries at the indexes that the database has applied. The term of the last applied entry decides: an index and
a term identify one entry of a cluster, and everything before it (Log Matching Property, paper 5.3).

Another cluster has the same indexes and terms for other entries. So the lineage of the database (`wire.lineage`) has to
fit the log, too.
"""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple

from quorate.consensus.raft.core import RaftCore
from quorate.wire.lineage import Lineage, checksum_of


class Applied(NamedTuple):
    """The last entry that a database has applied; (0, 0) if it is empty."""

    index: int  # type: ignore[assignment]  # the Raft term; it hides tuple.index, which is not used
    term: int


class Verdict(Enum):
    """The result of comparing a database with the log."""

    SAME = "same"  # the log continues the database, or the database is so old that an image replaces it
    OTHER = "other"  # the database has applied an entry that was never committed in this log
    AHEAD = "ahead"  # no contradiction, but the log is not known to be committed that far
    LOST = "lost"  # the log had the entry, because storage applied it from there, and has lost it


def contradiction(core: RaftCore, cluster_id: int, lineage: Lineage) -> str:
    """Why a database is not of this cluster, although its last entry may have the index and the term of one in the log.

    Empty if nothing contradicts. Call it only if the log has an entry with that index and term, or begins after it.
    """
    if lineage.is_foreign_to(cluster_id):
        return f"it belongs to the cluster {lineage.cluster_id:x}, and the log to the cluster {cluster_id:x}"
    payload = core.payload_at(lineage.witness_index)
    if payload is not None and checksum_of(payload) != lineage.witness_checksum:
        return f"it belongs to another cluster with the same id, which had another entry {lineage.witness_index}"
    return ""


def judge(core: RaftCore, applied: Applied, is_new_log: bool, cluster_index: int | None) -> Verdict:
    """Compare the last entry applied by the database with the log.

    `is_new_log` is True if the log started empty beside this database, so that it may lack entries which the database
    has. `cluster_index` is the commit index that a quorum confirmed after the database reported its position; None if
    unknown.
    """
    if not applied.index:
        return Verdict.SAME
    term = core.term_at(applied.index)
    if term == applied.term or applied.index < core.first_index - 1:
        return Verdict.SAME
    if applied.index <= core.commit_index or (cluster_index is not None and cluster_index < applied.index):
        return Verdict.OTHER
    return Verdict.AHEAD if is_new_log else Verdict.LOST
