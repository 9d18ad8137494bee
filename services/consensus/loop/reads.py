"""Linearizable reads: one read index request for all new reads, then on to storage between the log entries.

Reads wait twice: for the read index, and until all entries up to that index were handed to storage. If the leader
changes, a read is requested again under a new number. Numbers are never reused.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import Refusal, Role
from quorate.wire import errors
from quorate.wire.messages import CHUNK, DIRECT, REFUSE, Kind
from quorate.wire.sockets import Channel

WAITING_MAX: Final = 100_000  # chunks and requests
PAUSE_TICKS: Final = 20  # without a new permission after a change was requested


class PendingRead(NamedTuple):
    """A chunk of reads, or a request of this process with a callback."""

    channel: Channel | None
    body: bytes
    deadline: float
    then: Callable[[], None] | None


class Reads:
    """All reads that were not passed to storage yet."""

    def __init__(self, timeout_s: float) -> None:
        self.failed = 0
        self.late = 0  # of the failed ones: not confirmed in time
        self._timeout_s = timeout_s
        self._ctx = 0
        self._new: list[PendingRead] = []
        self._requested: dict[int, list[PendingRead]] = {}
        self._on_index: Callable[[int], None] | None = None  # takes the next read index that is asked for
        self._on_index_of: tuple[int, Callable[[int], None]] | None = (
            None  # the same once it was asked for, with its ctx
        )
        self._confirmed: deque[tuple[int, list[PendingRead]]] = deque()  # by read index, ascending

    def add(self, channel: Channel, body: bytes, now: float) -> None:
        """Add a chunk of reads."""
        if len(self._new) >= WAITING_MAX:
            self._refuse(PendingRead(channel, body, 0.0, None), errors.TOO_MANY_REQUESTS.id)
            return
        self._new.append(PendingRead(channel, body, now + self._timeout_s, None))

    def when_current(self, then: Callable[[], None], now: float) -> None:
        """Call `then` after everything committed up to now was handed to storage; never if that takes too long."""
        self._new.append(PendingRead(None, b"", now + self._timeout_s, then))

    def when_known(self, on_index: Callable[[int], None]) -> None:
        """Call `on_index` with the current commit index or a later one, as soon as a quorum has confirmed it.

        There is only one request at a time: a new one replaces the last. The request is lost if the leader changes.
        """
        self._on_index, self._on_index_of = on_index, None

    def request(self, read_index: Callable[[int], Refusal | None]) -> None:
        """Request a read index for all new reads."""
        if not self._new and self._on_index is None:
            return
        self._ctx += 1
        refusal = read_index(self._ctx)
        on_index = self._on_index
        if refusal is None and on_index is not None:
            self._on_index, self._on_index_of = None, (self._ctx, on_index)
        if refusal is Refusal.OVERLOADED:
            for read in self._new:
                self._refuse(read, errors.TOO_MANY_REQUESTS.id)
        elif refusal is not None:
            return
        elif self._new:
            self._requested[self._ctx] = self._new
        self._new = []

    def confirm(self, ctx: int, index: int) -> None:
        """The reads requested with `ctx` must wait for the entries up to `index`."""
        if self._on_index_of is not None and self._on_index_of[0] == ctx:
            (_, on_index), self._on_index_of = self._on_index_of, None
            on_index(index)
        reads = self._requested.pop(ctx, None)
        if reads is None:
            return
        if self._confirmed and self._confirmed[-1][0] > index:
            index = self._confirmed[-1][0]  # a later index is correct as well and keeps the queue sorted
        self._confirmed.append((index, reads))

    def retry(self, ctx: int) -> None:
        """Request a new index for the reads of `ctx`, because the leader changed."""
        self._new = self._requested.pop(ctx, []) + self._new

    def release(self, delivered_index: int, storage: Channel, storage_open: bool) -> None:
        """Pass on all reads whose entries were handed to storage."""
        confirmed = self._confirmed
        while confirmed and confirmed[0][0] <= delivered_index:
            if not storage_open:
                return
            for read in confirmed.popleft()[1]:
                if read.then is not None:
                    read.then()
                else:
                    storage.send(Kind.READ, read.body)

    def expire(self, now: float) -> None:
        """Refuse reads that have timed out."""
        if self._new and self._new[0].deadline < now:
            for read in self._new:
                if read.deadline < now:
                    self._refuse(read, errors.TIMEOUT.id)
            self._new = [read for read in self._new if read.deadline >= now]
        for ctx in list(self._requested):
            if self._requested[ctx][0].deadline >= now:
                break
            for read in self._requested.pop(ctx):
                self._refuse(read, errors.TIMEOUT.id)
        while self._confirmed and self._confirmed[0][1][0].deadline < now:
            for read in self._confirmed.popleft()[1]:
                self._refuse(read, errors.TIMEOUT.id)

    def _refuse(self, read: PendingRead, error_id: int) -> None:
        self.failed += 1
        self.late += error_id == errors.TIMEOUT.id
        if read.channel is not None:
            _, incarnation, _, _, number, _ = CHUNK.unpack_from(read.body)
            read.channel.send(Kind.REFUSE, REFUSE.pack(number, incarnation, error_id))


class DirectReads:
    """Direct reads: in a cluster of one member, storage answers linearizable reads without consensus.

    In such a cluster this storage, or an earlier run of it, has applied every acknowledged write. Its answers are
    therefore current while three rules hold:

    1. The permission comes from a leader that has committed in its own term and is alone in the configuration,
       including appended changes. The permission carries the commit index: a storage that restarted from an older
       database catches up to it first.
    2. The permission ends before a membership change is proposed, because another member could acknowledge writes from
       then on. Storage acknowledges the end.
    3. The permission holds between one run of consensus and one run of storage. If storage has not yet connected to
       this run of consensus, it may still use the permission of the previous run. A change waits for that connection.
    """

    def __init__(self, core: RaftCore, member_id: int, incarnation: int, storage: Channel) -> None:
        """`incarnation` identifies this run of consensus."""
        self._core = core
        self._member_id = member_id
        self._incarnation = incarnation
        self._storage = storage
        self._given = (0, 0)  # incarnation of storage and term of the permission; zeros once its end is acknowledged
        self._number = 0  # of the last message to storage; the acknowledgement repeats it
        self._pause = 0  # ticks

    def tick(self, is_open: bool) -> None:
        """Permit direct reads if that is safe. `is_open` is True while storage receives entries."""
        if self._pause:
            self._pause -= 1
            return
        core, storage = self._core, self._storage
        if not (is_open and storage.opened and storage.knows_direct_reads and self._is_alone):
            return
        if core.role is Role.LEADER and not core.awaits_commit:
            given = (storage.peer_incarnation, core.term)
            if given != self._given:
                self._given = given
                self._send_permission(core.commit_index)

    def have_ended(self) -> bool:
        """End direct reads; True once none can be answered any more.

        Call this again while it returns False. Propose the membership change in the same turn in which it returns True.
        """
        self._pause = PAUSE_TICKS
        storage = self._storage
        if not self._is_alone:
            return True
        if not storage.opened:
            return False
        if self._given[0] != storage.peer_incarnation:
            return True
        self._send_permission(0)
        return False

    def acknowledge(self, body: bytes) -> None:
        """Storage acknowledged the end of its permission. Ignored if a newer permission was sent since."""
        if DIRECT.unpack(body)[1] == self._number:
            self._given = (0, 0)

    def _send_permission(self, index: int) -> None:
        self._number += 1
        self._storage.send(Kind.DIRECT, DIRECT.pack(self._incarnation, self._number, index))

    @property
    def _is_alone(self) -> bool:
        return self._core.conf_state.members() == {self._member_id}
