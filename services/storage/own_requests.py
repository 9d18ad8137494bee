"""Sends the commands that storage proposes itself through consensus, like a worker of the api.

`proposer` decides what is proposed.
"""

from __future__ import annotations

from typing import Final

from quorate.storage.machine.headers import Headers
from quorate.storage.proposer import Proposer
from quorate.wire.messages import COMMANDS_MAX, STORAGE_WORKER, TERM_BITS, Chunk, Kind, Origin, pack_chunk, term_mark
from quorate.wire.sockets import Channel

QUESTIONS_MAX: Final = 1_000  # eight minutes of them; consensus refuses a read long before


class OwnRequests:
    """The chunks of one run of storage. `incarnation` identifies the run."""

    def __init__(self, proposer: Proposer, headers: Headers, incarnation: int, consensus: Channel) -> None:
        self._proposer = proposer
        self._headers = headers
        self._incarnation = incarnation
        self._consensus = consensus
        self._chunks = 0
        self._questions: dict[int, float] = {}  # open ones to the quorum: the time of each, by chunk number

    def send(self, now: float, leading_term: int) -> None:
        """Send what is due. `leading_term` is 0 unless this member leads and has applied all entries of earlier terms.

        A new leader restarts the time of all leases, so their expiry must not be proposed in a later term.
        """
        proposer, is_leader = self._proposer, bool(leading_term)
        if expiries := proposer.expiries(is_leader):
            self._consensus.send(Kind.PROPOSE, self._chunk(expiries, leading_term))
        if commands := proposer.commands(now, is_leader):
            self._consensus.send(Kind.PROPOSE, self._chunk(commands))
        if proposer.wants_confirmation:
            proposer.wants_confirmation = False
            self._consensus.send(Kind.READ, self._chunk([]))
            self._questions[self._chunks] = now
            if len(self._questions) > QUESTIONS_MAX:
                del self._questions[next(iter(self._questions))]

    def answered(self, chunk: Chunk) -> None:
        """Process the answer to a read: a quorum confirmed the leader after the read was sent."""
        if chunk.origin.incarnation == self._incarnation and chunk.number in self._questions:
            self._proposer.confirm(self._questions.pop(chunk.number))

    def _chunk(self, commands: list[bytes], only_in_term: int = 0) -> bytes:
        assert len(commands) <= COMMANDS_MAX
        self._chunks = (self._chunks + 1) & ~TERM_BITS
        origin = Origin(self._headers.member_id, self._incarnation, STORAGE_WORKER)
        return pack_chunk(origin, term_mark(only_in_term) | self._chunks, commands)
