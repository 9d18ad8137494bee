"""The stream to storage: committed entries in order, starting at the position of its database, or a snapshot first.

Storage reports its position whenever it connects. After a restart of this process, storage may be ahead of the known
commit index. The stream then starts when the commit index has reached that position. Storage never receives two
different entries for the same index.

The database must belong to the history of this log; its index alone does not show that. After a restored disk, a
mixture of two backups or `--force-new-cluster` the log can have different entries at the indexes that the database has
applied. The term of the last applied entry decides: an index and a term identify one entry of a cluster, and everything
before it (Log Matching Property, paper 5.3).

Another cluster has the same indexes and terms for other entries. So the lineage of the database (`wire.lineage`) has to
fit the log, too.
"""

from __future__ import annotations

from collections.abc import Callable, MutableSequence, Sequence
from enum import Enum, auto
from pathlib import Path
from typing import Final, NamedTuple

from quorate.consensus.log import loss_mark
from quorate.consensus.log.wal import Wal
from quorate.consensus.loop.rivals import HistoryStart
from quorate.consensus.members.membership import KnownMembers, Meta
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.peers.snapshot_transfer import delete_received, received_path
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import Entry, EntryKind, Role
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.advice import RESTORE_BACKUP, RESTORE_DATABASE
from quorate.wire import messages
from quorate.wire.lineage import Lineage, checksum_of
from quorate.wire.messages import (
    ENTRY,
    SNAPSHOT_POSITION,
    START,
    STORAGE_HELLO,
    STORAGE_LINEAGE,
    STORAGE_PID,
    STORAGE_POSITION,
    Kind,
)
from quorate.wire.sockets import Channel

_KIND_OF: Final = {int(kind): int(messages.AppliedKind[kind.name]) for kind in EntryKind}  # by kind in the log


class Disk(NamedTuple):
    """The files of a member, as this process found them."""

    wal: Wal
    meta: Meta
    meta_files: MetaFiles
    snapshots_path: Path
    is_new: bool  # this process created the log
    is_recovering: bool  # the log replaces a damaged one
    origin: HistoryStart = HistoryStart(False, False, False)
    delivered: MutableSequence[int] | None = None  # `scoreboard.delivered`, which outlives this process


class StreamState(Enum):
    """The stream's states. Each connection of storage leads to WAITING, and `resume` leads on from there."""

    STOPPED = auto()  # storage has not connected yet, sets its database aside, or is isolated
    WAITING = auto()  # until the log is known to be committed as far as storage's position
    OPEN = auto()  # storage receives entries
    LACKS_SNAPSHOT = auto()  # the log does not reach back to storage's position
    INSTALLING = auto()  # storage received a snapshot and has not connected with it yet


_OPEN: Final = StreamState.OPEN  # tested several times in each turn


class LogStart(Enum):
    """How the log began. That decides what a database with further entries means."""

    EARLIER = auto()  # before this process: the log has lost them
    EMPTY = auto()  # now, to join or to replace a damaged log: it will get them
    FOUNDED = auto()  # now, with a new cluster: no other member has them

    @classmethod
    def of(cls, disk: Disk, is_voter: bool) -> LogStart:
        """The start of the log on this disk."""
        if disk.is_recovering or (disk.is_new and not is_voter):
            return cls.EMPTY
        return cls.FOUNDED if disk.is_new else cls.EARLIER


class StorageStream:
    """The state of this member's storage."""

    def __init__(
        self,
        channel: Channel,
        core: RaftCore,
        members: KnownMembers,
        meta: Callable[[], Meta],
        skip_to: Callable[[int], None],
        disk: Disk,
    ) -> None:
        """`skip_to` applies the membership changes up to an index that storage has already applied."""
        self.channel = channel
        self.connections = 0  # number of connections with storage so far
        self.state = StreamState.STOPPED
        self.is_rebuilding = False  # storage replaced a damaged database by an empty one; until `on_rebuilt`
        self.start_index: int | None = None  # position of storage, until the log is committed that far
        self.delivered_index = 0  # newest entry sent to storage
        self.applied_index = 0
        self.reports = 0  # of storage's position so far
        self.pid = 0  # of storage; 0 if it is of a version that does not report it
        self.durable_index = 0  # storage never needs entries up to here again
        self.cluster_index: int | None = None  # confirmed by a quorum after storage connected; None until then
        self._log_start = LogStart.of(disk, core.conf_state.is_voter(core.id))
        self._lineage: Lineage | None = None  # of the database; None if storage is of a version that reports none
        self._lineage_fits = False  # it was compared with the log
        self._applied = Applied(0, 0)  # last entry of the database, as storage reported it when it connected
        self._disk = disk
        self._ever_delivered = disk.delivered or [0]
        self._core = core
        self._meta = meta
        self._members = members
        self._skip_to = skip_to

    @property
    def incarnation(self) -> int:
        """The incarnation of the connected storage process."""
        return self.channel.peer_incarnation

    @property
    def is_open(self) -> bool:
        """True if storage receives entries."""
        return self.state is _OPEN

    @property
    def lacks_snapshot(self) -> bool:
        """True if only a snapshot of another member can bring storage up to the log."""
        return self.state is StreamState.LACKS_SNAPSHOT

    def has(self, index: int) -> bool:
        """True if storage is connected and has applied the log up to `index`."""
        return self.is_open and self.applied_index >= index

    def deliver(self, committed: Sequence[Entry]) -> None:
        """Send committed entries to storage. If it is not connected, they are replayed later."""
        if not self.is_open:
            return
        send = self.channel.send
        for index, term, kind, payload in committed:
            send(Kind.ENTRY, ENTRY.pack(index, term, _KIND_OF[kind]), payload)
        self.delivered_index = committed[-1].index
        self._ever_delivered[0] = max(self._ever_delivered[0], self.delivered_index)
        if committed[0].index <= self.applied_index:  # storage ran on during our restart and skips these
            self._core.on_applied(min(self.applied_index, self.delivered_index))

    def note_applied(self, applied_index: int, durable_index: int) -> None:
        """Record storage's position."""
        if self.is_open:
            self.reports += 1
            self.applied_index = applied_index
            self.durable_index = durable_index
            # A storage that kept running may have applied more than is known to be committed here.
            self._core.on_applied(min(applied_index, self.delivered_index))

    def on_connected(self, hello: bytes) -> None:
        """Storage connected, for the first time or again."""
        self.connections += 1
        self.durable_index, is_rebuilding = STORAGE_HELLO.unpack_from(hello)
        has_position = len(hello) >= STORAGE_HELLO.size + STORAGE_POSITION.size
        self._applied = (
            Applied(*STORAGE_POSITION.unpack_from(hello, STORAGE_HELLO.size)) if has_position else Applied(0, 0)
        )
        further = hello[STORAGE_HELLO.size + STORAGE_POSITION.size :]
        self._lineage = Lineage.unpack(further) if further else None
        self.pid = int.from_bytes(further[STORAGE_LINEAGE.size :][: STORAGE_PID.size], "little")
        self._lineage_fits = False
        self.cluster_index = None
        self.is_rebuilding = self.is_rebuilding or bool(is_rebuilding)
        self._enter(StreamState.WAITING, self.durable_index)
        self.resume()

    def resume(self) -> None:
        """Continue at storage's position, as soon as the log is known to be committed that far.

        A database with a different history is set aside. Raises DamagedLog, and marks the log durably, if the log lost
        entries that storage has applied. Raises OperatorError if only the operator can decide which of the two is
        right.
        """
        start, core = self.start_index, self._core
        if self.state is not StreamState.WAITING or start is None or not self._continues_log():
            return
        if start > core.commit_index:
            if core.role is Role.LEADER and start > core.last_index:
                raise self._replaced_log(start)
            return  # storage's entries were committed; this member only has to learn the commit index again
        self._enter(StreamState.STOPPED)
        if start < core.first_index - 1:
            self._reinstall(start)
            return
        self._skip_to(start)
        core.replay_from(start)
        self.delivered_index = self.applied_index = start
        self._enter(StreamState.OPEN)
        delete_received(self._disk.snapshots_path, start)
        meta = self._meta()
        version = b"" if self._lineage is None else self._members.version_at(start).encode()
        # Storage holds serializable reads until this index, so that they never go back. The commit index alone is too
        # low after a crash of both processes, because the log records it late.
        current = max(core.commit_index, min(self._ever_delivered[0], core.last_index))
        self.channel.send(
            Kind.START, START.pack(meta.membership.cluster_id, meta.member_id, start + 1, current), version
        )

    def recall_commit(self) -> None:
        """Tell the core the last entry that the database had when storage connected, unless it is another cluster's."""
        if self._core.term_at(self._applied.index) == self._applied.term and not self._contradiction():
            self._core.recall_commit(*self._applied)

    @property
    def awaits_cluster_index(self) -> bool:
        """True if the database is ahead of the log, and only a quorum can confirm that it has the same history."""
        return self.start_index is not None and self.cluster_index is None and self._applied.index > 0

    def learn(self, cluster_index: int) -> None:
        """A quorum confirmed `cluster_index` as committed after storage connected."""
        self.cluster_index = cluster_index

    def _enter(self, state: StreamState, start_index: int | None = None) -> None:
        self.state, self.start_index = state, start_index

    def _continues_log(self) -> bool:
        """True if storage can continue at its position. False if that is unknown yet, or if it must start again."""
        core, applied = self._core, self._applied
        match compare_history(core, applied, self._log_start is LogStart.EMPTY, self.cluster_index):
            case Comparison.SAME:
                if found := self._contradiction():
                    self._disown(found)
                return not found
            case Comparison.AHEAD:
                return False
            case Comparison.OTHER:
                self._disown(f"its last entry, {applied.index} of term {applied.term}, is not in the log")
                return False
            case Comparison.LOST:
                if self._log_start is LogStart.FOUNDED or core.conf_state.members() <= {core.id}:
                    raise self._replaced_log(applied.index)
                loss = f"storage has applied entry {applied.index} of term {applied.term}, and the log ends at "
                raise loss_mark.leave_mark(self._disk.wal.directory, f"{loss}{core.last_index}")

    def _contradiction(self) -> str:
        if self._lineage_fits or self._lineage is None:
            return ""
        found = contradiction(self._core, self._meta().membership.cluster_id, self._lineage)
        self._lineage_fits = not found
        return found

    def _disown(self, found: str) -> None:
        core = self._core
        if core.first_index > 1 and core.conf_state.members() <= {core.id}:
            raise OperatorError(
                f"the database and the log are of different histories ({found}), and the log does not reach back to "
                f"its beginning: put back the files of one backup, or {RESTORE_BACKUP}"
            )
        self._enter(StreamState.STOPPED)
        self.channel.send(Kind.DISOWN, f"the database is of another history than the log: {found}".encode())

    def _replaced_log(self, index: int) -> OperatorError:
        return OperatorError(
            f"the database is at log index {index} and the log ends at {self._core.last_index}: "
            "the log was replaced or lost; put it back (--wal-dir); if a majority of the members is intact, start this "
            "one on an empty data directory with --initial-cluster-state existing; otherwise keep member/snap/db: "
            f"{RESTORE_DATABASE}"
        )

    def isolate(self) -> None:
        """Stop sending entries. Storage still answers requests about this member alone, such as its status."""
        awaits_snapshot = self.state in (StreamState.LACKS_SNAPSHOT, StreamState.INSTALLING)
        self._enter(self.state if awaits_snapshot else StreamState.STOPPED)
        meta = self._meta()
        self.channel.send(Kind.START, START.pack(meta.membership.cluster_id, meta.member_id, self.durable_index + 1, 0))

    def on_rebuilt(self) -> None:
        """Storage has all data again after it replaced its database."""
        self.is_rebuilding = False

    def snapshot_path(self, index: int) -> str | None:
        """The durable file of the received snapshot at `index`; None if it does not exist."""
        path = received_path(self._disk.snapshots_path, index)
        return str(path) if path.exists() else None

    def install(self, index: int, term: int, path: str) -> None:
        """Give storage the file of a snapshot. Storage reports it when it connects again.

        If storage is already ahead of the snapshot and only waits for the commit index, it keeps its database. Clients
        must not see the state go back.
        """
        if self.start_index is not None and self.start_index >= index:
            return
        self._enter(StreamState.INSTALLING)
        self.channel.send(Kind.SNAPSHOT_INSTALL, SNAPSHOT_POSITION.pack(index, term), path.encode())

    def request_snapshot(self) -> bool:
        """Request a snapshot from storage; False if storage is not connected."""
        is_connected = self.is_open and self.channel.opened  # not between the two greetings of a restarted storage
        if is_connected:
            self.channel.send(Kind.SNAPSHOT_REQUEST)
        return is_connected

    def _reinstall(self, start: int) -> None:
        """Handle a log that no longer reaches back to storage's position.

        Install the local snapshot. If that does not help, request a snapshot from another member.
        """
        meta = self._meta()
        path = self.snapshot_path(meta.snapshot_index)
        if path is None or start >= meta.snapshot_index:
            self._enter(StreamState.LACKS_SNAPSHOT, start)
        else:
            self.install(meta.snapshot_index, meta.snapshot_term, path)


class Applied(NamedTuple):
    """The last entry that a database has applied; (0, 0) if it is empty."""

    index: int  # type: ignore[assignment]  # the Raft term; it hides tuple.index, which is not used
    term: int


class Comparison(Enum):
    """The result of comparing a database with the log."""

    SAME = "same"  # the log continues the database, or the database is so old that a snapshot replaces it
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


def compare_history(core: RaftCore, applied: Applied, is_new_log: bool, cluster_index: int | None) -> Comparison:
    """Compare the last entry applied by the database with the log.

    `is_new_log` is True if the log started empty beside this database, so that it may lack entries which the database
    has. `cluster_index` is the commit index that a quorum confirmed after the database reported its position; None if
    unknown.
    """
    if not applied.index:
        return Comparison.SAME
    term = core.term_at(applied.index)
    if term == applied.term or applied.index < core.first_index - 1:
        return Comparison.SAME
    if applied.index <= core.commit_index or (cluster_index is not None and cluster_index < applied.index):
        return Comparison.OTHER
    return Comparison.AHEAD if is_new_log else Comparison.LOST
