"""Transfers the leadership to another voter when this member stops or is not fit to lead (`fitness.py`)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorate.consensus.cluster.fitness import Complaint, Facts, Fitness
from quorate.consensus.loop.driver import Driver
from quorate.consensus.peers.frames import Condition, ConditionMessage, ConditionQuery
from quorate.consensus.raft.messages import NOBODY
from quorate.consensus.raft.messages import Role as RaftRole
from quorate.node import logs
from quorate.wire import system

log = logs.named("raft")

PAUSE_S_MAX: Final = 60.0  # between two attempts, if the other members are no better


def successor(driver: Driver, tried: frozenset[int] = frozenset(), among: Sequence[int] | None = None) -> int:
    """The connected voter with the most complete log; NOBODY if none is connected.

    `among` limits the choice. Members in `tried` are the last choice. Among equals the one with the longest
    connection is chosen.
    """
    progress = driver.core.progress()
    candidates = []
    for number in driver.core.conf_state.voters if among is None else among:
        since = driver.network.active_since(number) if number != driver.member_id else None
        if since is not None and number in progress:
            candidates.append((number in tried, -progress[number].match_index, since, number))
    return min(candidates)[-1] if candidates else NOBODY


def hand_over(driver: Driver, to_id: int) -> bool:
    """Begin a leader transfer. It has succeeded or failed after an election timeout."""
    if driver.core.role is not RaftRole.LEADER or to_id == NOBODY or driver.core.transfer_leader(to_id) is not None:
        return False
    log.info("leadership transfer starting", current_leader=f"{driver.member_id:x}", transferee=f"{to_id:x}")
    driver.schedule()
    return True


def facts_of(driver: Driver, now: float) -> Facts:
    """Collect the measurements that decide whether this member is fit to lead."""
    wal = driver.wal
    return Facts(
        driver.room.has_room,
        driver.core.commit_index,
        driver.wanted_index,
        driver.stream.applied_index,
        driver.is_overloaded,
        now,
        driver.paused_s,
        sum(wal.syncs.counts),
        wal.syncs.total,
        driver.stream.is_open or driver.core.role is RaftRole.LEADER,
        driver.stream.reports,
        system.processes.cpu_seconds(driver.stream.pid),
    )


class Resignation:
    """Transfers the leadership while this member leads, is not fit to lead, and another voter is better off.

    Each change of leader restarts the time of all leases, so one without a gain does harm. The leader therefore asks
    the voters for their condition. Each further attempt waits twice as long, until this member is fit again.
    """

    def __init__(self, driver: Driver, fitness: Fitness) -> None:
        self._driver = driver
        self._fitness = fitness
        self._first_pause_s = self._pause_s = 2 * driver.times.election_s
        self._again_at = 0.0
        self._tried: set[int] = set()
        self._asking_since: float | None = None
        self._conditions: dict[int, tuple[float, Condition]] = {}  # the last answers since then, with their times

    def receive(self, message: ConditionMessage, now: float) -> None:
        """Answer a question about this member's condition, or note the answer of another member."""
        driver = self._driver
        if isinstance(message, ConditionQuery):
            condition = (driver.stream.applied_index, self._fitness.is_well)
            driver.network.send(Condition(driver.member_id, message.from_id, driver.core.term, *condition))
        elif self._asking_since is not None and message.term == driver.core.term:
            self._conditions[message.from_id] = now, message

    def tick(self, now: float) -> None:
        """Check the fitness once a tick."""
        driver = self._driver
        self._fitness.tick(facts_of(driver, now))
        complaint = self._fitness.complaint
        if complaint is None and now >= self._again_at:
            self._pause_s = self._first_pause_s
            self._tried.clear()
        if complaint is None or driver.core.role is not RaftRole.LEADER:
            self._asking_since = None
            self._conditions.clear()
            return
        others = [number for number in driver.core.conf_state.voters if number != driver.member_id]
        for number in others:
            driver.network.send(ConditionQuery(driver.member_id, number, driver.core.term))
        if self._asking_since is None:
            self._asking_since = now
        if now < self._again_at:
            return
        better = [number for number in others if self._is_better_off(number, now)]
        if not better and complaint.is_total and now - self._asking_since >= driver.times.election_s:
            better = [number for number in others if number not in self._conditions]  # older versions do not answer
        chosen = successor(driver, frozenset(self._tried), better)
        if hand_over(driver, chosen):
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
        is_behind = is_of_storage and condition.applied_index < self._driver.stream.applied_index
        return condition.is_well and not is_behind and now - at <= self._driver.times.election_s
