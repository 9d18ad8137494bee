"""Linearizable reads without log entries: the leader's read rounds and a follower's requests (thesis 6.4).

Take the commit index at a moment after the read arrived. The read may be served at that index once a quorum has
confirmed that there was no newer leader at a still later moment. Rounds are numbered by a counter of the leader's term.
Every heartbeat carries the newest number, and its answer echoes the number. An answer therefore shows which heartbeat
caused it. If confirmations were tied to identifiers that clients choose, a late answer could confirm a retried read
(etcd #20418). A counter excludes that.

A follower's request is itself such a confirmation: it shows that the follower knew no newer leader after its reads
began. If the leader and that follower are a quorum, as two of three members are, no round is needed
(`replication.on_read_req`).
"""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

from quorate.consensus.raft.messages import NOBODY


class Read(NamedTuple):
    """One waiting read."""

    ctx: int
    from_id: int  # the member that sent the read; NOBODY for a read of this member


class Round(NamedTuple):
    """Reads that wait for the same confirmation."""

    seq: int
    read_index: int
    reads: list[Read]


class ReadRounds:
    """The leader's side. All reads that wait when a round starts share the round."""

    __slots__ = ("_rounds", "_rounds_max", "_waiting", "confirmed_seq", "seq")

    def __init__(self, rounds_max: int):
        self._rounds_max = rounds_max
        self._rounds: deque[Round] = deque()
        self._waiting: list[Read] = []
        self.seq = 0  # of the newest round; the first of a term is 1
        self.confirmed_seq = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, ctx: int, from_id: int) -> None:
        """Queues a read for the next round."""
        self._waiting.append(Read(ctx, from_id))

    def maybe_start(self, commit_index: int) -> bool:
        """Start a round at `commit_index` if reads wait and fewer than the maximum are in flight."""
        if not self._waiting or len(self._rounds) >= self._rounds_max:
            return False
        self.seq += 1
        self._rounds.append(Round(self.seq, commit_index, self._waiting))
        self._waiting = []
        return True

    def awaits(self, seq: int) -> bool:
        """True if a round up to `seq` is in flight."""
        return bool(self._rounds) and self._rounds[0].seq <= seq

    def confirm(self, seq: int) -> list[Round]:
        """Finish all rounds up to `seq` and return them."""
        self.confirmed_seq = seq
        confirmed: list[Round] = []
        while self._rounds and self._rounds[0].seq <= seq:
            confirmed.append(self._rounds.popleft())
        return confirmed

    def reset(self) -> list[int]:
        """Drop all reads when leadership begins or ends; returns those of this member."""
        reads = [read for r in self._rounds for read in r.reads] + self._waiting
        self._rounds.clear()
        self._waiting = []
        self.seq = self.confirmed_seq = 0
        return [read.ctx for read in reads if read.from_id == NOBODY]


class ReadRequests:
    """The follower's side: reads of this member that need the leader's index. One request covers all waiting reads.

    Requests are numbered from a random start, so that an answer to an earlier run of this member matches nothing. An
    unanswered request is repeated under a new number.
    """

    __slots__ = ("_next_ctx", "_requested", "_ticks", "_waiting")

    def __init__(self, first_ctx: int):
        self._next_ctx = first_ctx
        self._requested: dict[
            int, tuple[int, list[int]]
        ] = {}  # by request: the tick at which it was sent, and its reads
        self._waiting: list[int] = []
        self._ticks = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, ctx: int) -> None:
        """Queue a read for the next request."""
        self._waiting.append(ctx)

    def maybe_request(self, requests_max: int) -> int | None:
        """The number of a new request, if reads wait and fewer than `requests_max` requests are unanswered."""
        if not self._waiting or len(self._requested) >= requests_max:
            return None
        self._next_ctx += 1
        self._requested[self._next_ctx] = (self._ticks, self._waiting)
        self._waiting = []
        return self._next_ctx

    def answer(self, ctx: int) -> list[int]:
        """The reads of request `ctx`; none if the request is unknown or no longer current."""
        _, reads = self._requested.pop(ctx, (0, []))
        return reads

    def tick(self, patience_ticks: int) -> None:
        """Queue the reads of requests again that stayed unanswered for `patience_ticks`."""
        self._ticks += 1
        if not self._requested:
            return
        overdue = [
            ctx for ctx, (requested_at, _) in self._requested.items() if self._ticks - requested_at >= patience_ticks
        ]
        self._waiting[:0] = [read for ctx in overdue for read in self.answer(ctx)]

    def reset(self) -> list[int]:
        """Drop and return all reads, because the leader changed."""
        reads = [read for _, reads in self._requested.values() for read in reads] + self._waiting
        self._requested.clear()
        self._waiting = []
        return reads
