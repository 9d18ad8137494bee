"""Client commands on their way into the log. The chunks of a turn become one entry; refusals go back to the sender.

Only the header of a chunk is read here. Without a leader chunks wait, as the requests of etcd's clients do, with limits
on time and bytes.

An entry is remembered until it is committed. If its leader fails, the next leader's log decides. Entries in the log are
ordered by term, and only the leader of the term in which an entry was proposed accepts it. So once an entry of a later
term is committed, an older one that was not committed before it never will be. It can be proposed again.

A client that gave up may have written a newer value since. Three rules keep its old write from replacing that value:

1. A chunk that had to wait, here or in the socket, is proposed only right after its api worker has said which commands
   are still wanted.
2. Chunks are proposed in the order of their arrival, and none while an entry of an earlier term is undecided.
3. A chunk is refused once a newer one of this member may be committed.

Storage has no client to ask. Its decision to expire a lease holds in one term only, and its chunk names that term.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import inf
from operator import attrgetter
from typing import Final, NamedTuple

from quorate.consensus.raft.messages import Entry, Refusal
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.messages import (
    CHUNK,
    CHUNK_BYTES_MAX,
    COMMANDS_MAX,
    PROMPT_S,
    REFUSE,
    STORAGE_WORKER,
    TERM_BITS,
    Kind,
    term_mark,
)
from quorate.wire.sockets import Channel

HELD_BYTES_MAX: Final = 64 * 1024 * 1024
SENT_BYTES_MAX: Final = 16 * 1024 * 1024  # beyond this the oldest entries are forgotten: their fate stays unknown
ANSWER_S: Final = 2.0  # for an api worker to say what is wanted; a hung worker must not hold up the other senders

# Proposes an entry under a reference. None means that the entry is on its way.
Propose = Callable[[bytes, int], Refusal | None]

_WAITS: Final = (Refusal.NO_LEADER, Refusal.TRANSFERRING, Refusal.NOT_LEADER)


@dataclass(slots=True)
class HeldChunk:
    """A chunk and its sender. Times are monotonic seconds."""

    channel: Channel
    body: bytes
    order: int  # of arrival
    deadline: float  # no client waits longer
    wanted_at: float  # when the sender last vouched for the commands; -inf after they were proposed
    queried_at: float = inf  # of the open question to the sender

    @property
    def name(self) -> tuple[int, int, int]:
        """Worker, incarnation and chunk number."""
        return _name_of(self.body)


class Sent(NamedTuple):
    """An entry that is neither committed nor refused yet."""

    term: int  # in which it was proposed
    ref: int
    chunks: list[HeldChunk]


class Proposals:
    """The next batch, chunks that wait for a leader, and entries that may still be refused or lost."""

    def __init__(self, timeout_s: float, first_ref: int, propose: Propose) -> None:
        """References start at `first_ref`, because a refusal may arrive after a restart of this member."""
        self.failed = 0  # chunks refused or timed out
        self._timeout_s = timeout_s
        self._propose = propose
        self._arrivals = 0
        self._open: list[HeldChunk] = []
        self._held: list[HeldChunk] = []  # in the order of arrival
        self._held_bytes = 0
        self._queried: dict[tuple[int, int, int], HeldChunk] = {}  # held chunks with an open question, by name
        self._is_due = False  # the next turn takes the way of the held chunks
        self._ref = first_ref
        self._sent: dict[bytes, Sent] = {}  # by the header of the first chunk, oldest first
        self._sent_bytes = 0
        self._headers: dict[int, bytes] = {}  # of the sent entries, by reference
        self._settled = -1  # index of the last committed entry seen here
        self._final_order = 0  # of the newest chunk that is committed, or whose fate stays unknown

    @property
    def waiting(self) -> int:
        """Chunks that wait for a leader."""
        return len(self._held)

    def add(self, channel: Channel, body: bytes, now: float) -> None:
        """Add a chunk of an api worker to the next entry."""
        self._arrivals += 1
        self._open.append(HeldChunk(channel, body, self._arrivals, now + self._timeout_s, now))

    def add_delayed(self, channel: Channel, body: bytes, now: float) -> None:
        """Add a chunk of an api worker that waited for an unknown time before it was read."""
        self.add(channel, body, now)
        self._open[-1].wanted_at = -inf
        self._is_due = True

    def add_of_storage(self, channel: Channel, body: bytes, now: float) -> None:
        """Add a chunk of storage. It passes the checks of the held chunks before it is proposed."""
        self.add(channel, body, now)
        self._is_due = True

    def renew(self, body: bytes, now: float) -> None:
        """An api worker answered with the commands of a chunk that are still wanted."""
        waiting = self._queried.pop(_name_of(body), None)
        if waiting is None:
            return
        self._is_due = True
        self._held_bytes += len(body) - len(waiting.body)
        waiting.body, waiting.wanted_at, waiting.queried_at = body, now, inf

    def propose_open(self, term: int, now: float, is_sole_voter: bool) -> None:
        """Propose the chunks received since the last call. A leader that is the sole voter cannot lose an entry."""
        chunks = self._open
        if chunks:
            self._open = []
            if self._held or self._is_due or self._is_after(term):
                self._hold(chunks)
            else:
                self._propose_all(chunks, term, is_sole_voter)
        if self._is_due:
            self.propose_held(term, now, is_sole_voter)

    def propose_held(self, term: int, now: float, is_sole_voter: bool) -> None:
        """Propose the chunks that waited, as far as the rules allow."""
        self._is_due = False
        if not self._held or self._is_after(term):
            return
        self._release(lambda waiting: self._drops(waiting, term))
        held = self._held
        if not held or (self._sent and next(reversed(self._sent.values())).chunks[0].order > held[0].order):
            return  # a newer entry is on its way, and its fate decides
        ready = len(held)
        for position, waiting in enumerate(held):
            if now - waiting.wanted_at > PROMPT_S and waiting.name[0] != STORAGE_WORKER:
                ready = min(ready, position)
                self._query(waiting, now)
        if ready:
            chunks, self._held = held[:ready], held[ready:]
            self._held_bytes -= _size(chunks)
            self._propose_all(chunks, term, is_sole_voter)

    def refused(self, ref: int, refusal: Refusal) -> None:
        """The leader refused the entry forwarded under `ref`."""
        header = self._headers.get(ref)
        if header is not None:
            self._turn_down(self._withdraw(header), refusal)

    def settle(self, committed: Sequence[Entry]) -> None:
        """Forget the entries that are committed, and hold those that were lost with their leader for the next one."""
        last = committed[-1]
        if self._sent:
            if committed[0].index > self._settled + 1:  # a snapshot replaced the entries between
                for header in list(self._sent):
                    self._finish(header)
            elif last.index > self._settled:
                for entry in committed:
                    while self._is_after(entry.term):
                        self._hold(self._withdraw(next(iter(self._sent))))
                    header = entry.payload[: CHUNK.size]
                    if header in self._sent:
                        self._finish(header)
        self._settled = max(self._settled, last.index)

    def expire(self, now: float) -> None:
        """Drop chunks that have timed out. Those that wait for a leader are refused."""

        def is_late(waiting: HeldChunk) -> bool:
            if waiting.deadline >= now and waiting.queried_at + ANSWER_S >= now:
                return False
            self.refuse(waiting.channel, waiting.body, errors.TIMEOUT)
            return True

        self._release(is_late)
        for header in [header for header, sent in self._sent.items() if sent.chunks[0].deadline < now]:
            self._finish(header)

    def refuse_open(self, error: EtcdError) -> None:
        """Refuse the chunks received since the last call."""
        for waiting in self._open:
            self.refuse(waiting.channel, waiting.body, error)
        self._open = []

    def refuse(self, channel: Channel, body: bytes, error: EtcdError) -> None:
        """Report to the sender that the whole chunk is refused."""
        self.failed += 1
        _, incarnation, number = _name_of(body)
        channel.send(Kind.REFUSE, REFUSE.pack(number, incarnation, error.id))

    # --- chunks that wait ---

    def _hold(self, chunks: list[HeldChunk]) -> None:
        for waiting in chunks:
            if self._held_bytes + len(waiting.body) > HELD_BYTES_MAX:
                self.refuse(waiting.channel, waiting.body, errors.TOO_MANY_REQUESTS)
            else:
                insort(self._held, waiting, key=attrgetter("order"))
                self._held_bytes += len(waiting.body)

    def _release(self, is_over: Callable[[HeldChunk], bool]) -> None:
        kept = []
        for waiting in self._held:
            if is_over(waiting):
                self._held_bytes -= len(waiting.body)
                self._queried.pop(waiting.name, None)
            else:
                kept.append(waiting)
        self._held = kept

    def _drops(self, waiting: HeldChunk, term: int) -> bool:
        """Whether a held chunk must never be proposed. A sender that waits for it gets a refusal."""
        _, _, worker, commands, number, _ = CHUNK.unpack_from(waiting.body)
        is_outdated = worker == STORAGE_WORKER and number & TERM_BITS not in (0, term_mark(term))
        if is_outdated or waiting.order < self._final_order:
            self.refuse(waiting.channel, waiting.body, errors.TIMEOUT_DUE_TO_LEADER_FAIL)
            return True
        return not commands

    def _query(self, waiting: HeldChunk, now: float) -> None:
        if waiting.queried_at == inf:
            waiting.queried_at = now
            self._queried[waiting.name] = waiting
            waiting.channel.send(Kind.WANTED, waiting.body[: CHUNK.size])

    # --- entries on their way ---

    def _propose_all(self, chunks: list[HeldChunk], term: int, is_sole_voter: bool) -> None:
        """Propose the chunks in entries of limited size. After a refusal, the rest shares it."""
        start = 0
        while start < len(chunks):
            end = _entry_end(chunks, start)
            refusal = self._propose_entry(chunks[start:end], term, is_sole_voter)
            if refusal is not None:
                self._turn_down(chunks[start:], refusal)
                return
            start = end

    def _propose_entry(self, chunks: list[HeldChunk], term: int, is_sole_voter: bool) -> Refusal | None:
        payload = chunks[0].body if len(chunks) == 1 else b"".join([waiting.body for waiting in chunks])
        self._ref += 1
        refusal = self._propose(payload, self._ref)
        if refusal is not None:
            return refusal
        if is_sole_voter:
            self._final_order = chunks[-1].order
            return None
        header = payload[: CHUNK.size]
        self._sent[header] = Sent(term, self._ref, chunks)
        self._headers[self._ref] = header
        self._sent_bytes += len(payload)
        while self._sent_bytes > SENT_BYTES_MAX:
            self._finish(next(iter(self._sent)))
        return None

    def _is_after(self, term: int) -> bool:
        """Whether entries of earlier terms than this one are undecided. The oldest has the lowest term."""
        for sent in self._sent.values():
            return sent.term < term
        return False

    def _finish(self, header: bytes) -> None:
        """Forget an entry that is committed, or may be."""
        self._final_order = max(self._final_order, self._forget(header)[-1].order)

    def _withdraw(self, header: bytes) -> list[HeldChunk]:
        """Forget an entry that will never be committed, and return its chunks."""
        chunks = self._forget(header)
        for waiting in chunks:
            waiting.wanted_at = -inf
        return chunks

    def _forget(self, header: bytes) -> list[HeldChunk]:
        sent = self._sent.pop(header)
        del self._headers[sent.ref]
        self._sent_bytes -= _size(sent.chunks)
        return sent.chunks

    def _turn_down(self, chunks: list[HeldChunk], refusal: Refusal) -> None:
        if refusal in _WAITS:
            self._hold(chunks)
            return
        for waiting in chunks:
            self.refuse(waiting.channel, waiting.body, errors.TOO_MANY_REQUESTS)


def _name_of(chunk: bytes) -> tuple[int, int, int]:
    _, incarnation, worker, _, number, _ = CHUNK.unpack_from(chunk)
    return worker, incarnation, number


def _size(chunks: list[HeldChunk]) -> int:
    return sum([len(waiting.body) for waiting in chunks])


def _entry_end(chunks: list[HeldChunk], start: int) -> int:
    """The end of the longest run from `start` that keeps the limits of a chunk. The first one always fits."""
    commands = size = 0
    for end in range(start, len(chunks)):
        body = chunks[end].body
        commands += CHUNK.unpack_from(body)[3]
        size += len(body)
        if end > start and (commands > COMMANDS_MAX or size > CHUNK_BYTES_MAX):
            return end
    return len(chunks)
