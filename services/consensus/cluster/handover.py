"""Transfers the leadership to another voter when this member stops or is not fit to lead (`fitness.py`)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorate.consensus.cluster.fitness import Complaint, Facts, Fitness
from quorate.consensus.loop.replica import Replica
from quorate.consensus.loop.storage_stream import StorageStream
from quorate.consensus.peers.frames import Condition, ConditionMessage, ConditionQuery
from quorate.consensus.raft.messages import NOBODY
from quorate.node import logs

log = logs.named("raft")

PAUSE_S_MAX: Final = 60.0  # between two attempts, if the other members are no better


def successor(replica: Replica, tried: frozenset[int] = frozenset(), among: Sequence[int] | None = None) -> int:
    """The connected voter with the most complete log; NOBODY if none is connected.

    `among` limits the choice. Members in `tried` are the last choice. Among equals the one with the longest
    connection is chosen.
    """
    progress = replica.core.progress()
    candidates = []
    for number in replica.core.conf_state.voters if among is None else among:
        since = replica.network.active_since(number) if number != replica.id else None
        if since is not None and number in progress:
            candidates.append((number in tried, -progress[number].match_index, since, number))
    return min(candidates)[-1] if candidates else NOBODY


def hand_over(replica: Replica, to_id: int) -> bool:
    """Begin a leader transfer. It has succeeded or failed after an election timeout."""
    if not replica.is_leader or to_id == NOBODY or replica.core.transfer_leader(to_id) is not None:
        return False
    log.info("leadership transfer starting", current_leader=f"{replica.id:x}", transferee=f"{to_id:x}")
    replica.schedule()
    return True


class Resignation:
    """Transfers the leadership while this member leads, is not fit to lead, and another voter is better off.

    Each change of leader restarts the time of all leases, so one without a gain does harm. The leader therefore asks
    the voters for their condition. Each further attempt waits twice as long, until this member is fit again.
    """

    def __init__(self, replica: Replica, stream: StorageStream, fitness: Fitness) -> None:
        self._replica = replica
        self._stream = stream
        self._fitness = fitness
        self._first_pause_s = self._pause_s = 2 * replica.times.election_s
        self._again_at = 0.0
        self._tried: set[int] = set()
        self._asking_since: float | None = None
        self._conditions: dict[int, tuple[float, Condition]] = {}  # the last answers since then, with their times

    def receive(self, message: ConditionMessage, now: float) -> None:
        """Answer a question about this member's condition, or note the answer of another member."""
        replica = self._replica
        if isinstance(message, ConditionQuery):
            condition = (self._stream.applied_index, self._fitness.is_well)
            replica.network.send(Condition(replica.id, message.from_id, replica.core.term, *condition))
        elif self._asking_since is not None and message.term == replica.core.term:
            self._conditions[message.from_id] = now, message

    def tick(self, facts: Facts) -> None:
        """Check the fitness once a tick."""
        replica, now = self._replica, facts.now
        self._fitness.tick(facts)
        complaint = self._fitness.complaint
        if complaint is None and now >= self._again_at:
            self._pause_s = self._first_pause_s
            self._tried.clear()
        if complaint is None or not replica.is_leader:
            self._asking_since = None
            self._conditions.clear()
            return
        others = [number for number in replica.core.conf_state.voters if number != replica.id]
        for number in others:
            replica.network.send(ConditionQuery(replica.id, number, replica.core.term))
        if self._asking_since is None:
            self._asking_since = now
        if now < self._again_at:
            return
        better = [number for number in others if self._is_better_off(number, now)]
        if not better and complaint.is_total and now - self._asking_since >= replica.times.election_s:
            better = [number for number in others if number not in self._conditions]  # older versions do not answer
        chosen = successor(replica, frozenset(self._tried), better)
        if hand_over(replica, chosen):
            reason = complaint.value
            log.warn("handing over, as this member is not fit to lead", reason=reason, transferee=f"{chosen:x}")
            self._tried.add(chosen)
            self._again_at = now + self._pause_s
            self._pause_s = min(2 * self._pause_s, PAUSE_S_MAX)

    def _is_better_off(self, number: int, now: float) -> bool:
        """Whether the voter has recently reported that it is well, and is not behind a storage with a problem here."""
        if number not in self._conditions:
            return False
        at, condition = self._conditions[number]
        is_of_storage = self._fitness.complaint in (Complaint.ENDLESS, Complaint.LAGS)
        is_behind = is_of_storage and condition.applied_index < self._stream.applied_index
        return condition.is_well and not is_behind and now - at <= self._replica.times.election_s
