"""Transfers the leadership when this member stops or is not fit to lead. `Fitness` is pure: it gets facts once a tick.

A problem of the leader affects the whole cluster. Raft replaces a leader that is silent. A leader that sends heartbeats
but cannot store or apply entries remains: writes wait or are refused, and no lease expires. Such a leader has to detect
this itself and hand over.

A storage that works on one long request is as silent as one that hangs. Its processor time tells the two apart. The
long request is no fault of this member, because every member has to apply it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from math import ceil
from typing import Final

from quorate.consensus.loop.replica import Replica
from quorate.consensus.loop.storage_stream import StorageStream
from quorate.consensus.peers.frames import ConditionMessage, ConditionQuery, ConditionReply
from quorate.consensus.raft.messages import NOBODY
from quorate.node import logs
from quorate.wire.messages import APPLIED_AGAIN_S

LAG_ENTRIES: Final = 2_500  # half the lag at which a leader refuses proposals (RaftConfig.apply_lag_entries_max)
SLOW_SYNC_SHARE: Final = 0.5  # of an election timeout: log writes with a longer average are too slow
SLOW_WINDOWS: Final = 3
PAUSED_SHARE: Final = 0.5  # share of time: longer pauses of the process delay every write
BUSY_SHARE: Final = 0.02  # of a tick in processor time: ten times what an idle storage uses
BUSY_S_MAX: Final = 30.0  # beyond this, one request counts as an endless loop
SILENCE_S: Final = 2 * APPLIED_AGAIN_S  # between two reports of an idle storage, at most
log = logs.named("raft")

PAUSE_S_MAX: Final = 60.0  # between two attempts, if the other members are no better


class Complaint(Enum):
    """A reason to hand over, in the words of the log and the status."""

    NO_SPACE = "the log's disk is full or fails"
    STILL = "storage stands still"
    ENDLESS = "storage does not finish a request"
    LAGS = "storage lags"
    SLOW_DISK = "the log's disk is slow"
    STARVED = "this process gets too little processor time"

    @property
    def is_total(self) -> bool:
        """Whether a leader with this problem does none of its work, so that no other member can do worse."""
        return self in (Complaint.NO_SPACE, Complaint.STILL)


@dataclass(frozen=True, slots=True)
class Facts:
    """The measurements of one tick."""

    has_space: bool  # the log accepts further entries
    commit_index: int
    wanted_index: int  # the newest committed entry for which a client waits
    applied_index: int  # as storage reported last
    is_overloaded: bool  # writes are refused because of storage's backlog
    now: float  # monotonic seconds
    paused_s: float  # total time in which this process did not run
    syncs: int  # writes to the log so far
    sync_s: float  # total duration of these writes
    needs_storage: bool = False  # storage has to report even while no client waits
    reports: int = 0  # of storage's position so far
    storage_cpu_s: float = 0.0  # processor time of storage so far


class Fitness:
    """Tracks how long each problem has lasted, so that a short pause of storage does not count.

    Counts ticks, not seconds, because after a pause of this process the state of storage is still unknown.
    """

    def __init__(self, election_ticks: int, election_s: float) -> None:
        self.complaint: Complaint | None = None
        self.is_well = False  # no problem has even begun: this member may replace a leader that is not fit
        self._patience_ticks = election_ticks
        self._election_s = election_s
        self._tick_s = election_s / election_ticks
        self._silence_ticks = ceil(SILENCE_S / self._tick_s)
        self._slow_sync_s = election_s * SLOW_SYNC_SHARE
        self._last: Facts | None = None
        self._stalled_ticks = 0  # storage neither applied an entry nor reported that it has nothing to do
        self._stalled_reports = 0  # in that time; a storage that can report is not busy with one request
        self._silent_ticks = 0  # of the stalled ones: the last in a row in which storage was not busy
        self._still_ticks = 0  # of the silent ones: the last in a row in which a client waited
        self._behind_ticks = 0  # storage applies entries, but too slowly
        self._window: Facts | None = None  # at the start of the time over which disk and processor are measured
        self._slow_windows = 0  # consecutive ones
        self._slowness: Complaint | None = None

    def tick(self, facts: Facts) -> None:
        """Update all problems."""
        self._check_storage(self._last or facts, facts)
        self._last = facts
        self._check_window(facts)
        self.complaint = self._found(facts)
        has_symptoms = self._behind_ticks or self._slow_windows or self._stalled_ticks > self._silence_ticks
        self.is_well = self.complaint is None and facts.needs_storage and not has_symptoms

    def _check_storage(self, last: Facts, facts: Facts) -> None:
        waits = facts.wanted_index > facts.applied_index
        has_reported = facts.reports != last.reports
        is_busy = False
        if facts.applied_index != last.applied_index or (not waits and (has_reported or not facts.needs_storage)):
            self._stalled_ticks = self._stalled_reports = self._silent_ticks = self._still_ticks = 0
        else:
            self._stalled_ticks += 1
            self._stalled_reports += has_reported
            has_worked = facts.storage_cpu_s - last.storage_cpu_s > BUSY_SHARE * self._tick_s
            is_busy = has_worked and self._stalled_reports < 2  # one report may be older than the request
            self._silent_ticks = 0 if is_busy else self._silent_ticks + 1
            self._still_ticks = self._still_ticks + 1 if waits and not is_busy else 0
        lags = facts.is_overloaded or facts.commit_index - facts.applied_index > LAG_ENTRIES
        self._behind_ticks = self._behind_ticks + 1 if lags and not is_busy else 0

    def _check_window(self, facts: Facts) -> None:
        """Judge disk and processor by their averages over an election timeout. Several bad windows in a row are
        required, because on a busy machine the other members are no better for a moment.
        """
        began = self._window = self._window or facts
        if facts.now - began.now < self._election_s:
            return
        syncs, sync_s = facts.syncs - began.syncs, facts.sync_s - began.sync_s
        paused_s = facts.paused_s - began.paused_s
        is_paused = paused_s > (facts.now - began.now) * PAUSED_SHARE
        is_slow_disk = (syncs and sync_s / syncs > self._slow_sync_s) or (is_paused and sync_s > paused_s / 2)
        self._slow_windows = self._slow_windows + 1 if is_slow_disk or is_paused else 0
        self._slowness = None
        if self._slow_windows >= SLOW_WINDOWS:
            self._slowness = Complaint.SLOW_DISK if is_slow_disk else Complaint.STARVED
        self._window = facts

    def _found(self, facts: Facts) -> Complaint | None:
        patience = self._patience_ticks
        if not facts.has_space:
            return Complaint.NO_SPACE
        if self._still_ticks >= patience or self._silent_ticks >= patience + self._silence_ticks:
            return Complaint.STILL
        if self._stalled_ticks * self._tick_s >= BUSY_S_MAX + self._election_s:
            return Complaint.ENDLESS
        if self._behind_ticks >= patience:
            return Complaint.LAGS
        return self._slowness


def successor(replica: Replica, tried: frozenset[int] = frozenset(), among: Sequence[int] | None = None) -> int:
    """The connected voter with the most complete log; NOBODY if none is connected.

    `among` limits the choice. Members in `tried` are the last choice. Among equals the one with the longest
    connection is chosen.
    """
    progress = replica.core.progress()
    candidates = []
    for member_id in replica.core.conf_state.voters if among is None else among:
        since = replica.network.active_since(member_id) if member_id != replica.id else None
        if since is not None and member_id in progress:
            candidates.append((member_id in tried, -progress[member_id].match_index, since, member_id))
    return min(candidates)[-1] if candidates else NOBODY


def transfer_leadership(replica: Replica, to_id: int) -> bool:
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
        self._querying_since: float | None = None
        self._conditions: dict[int, tuple[float, ConditionReply]] = {}  # the last answers since then, with their times

    def receive(self, message: ConditionMessage, now: float) -> None:
        """Answer a question about this member's condition, or note the answer of another member."""
        replica = self._replica
        if isinstance(message, ConditionQuery):
            condition = (self._stream.applied_index, self._fitness.is_well)
            replica.network.send(ConditionReply(replica.id, message.from_id, replica.core.term, *condition))
        elif self._querying_since is not None and message.term == replica.core.term:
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
            self._querying_since = None
            self._conditions.clear()
            return
        others = [member_id for member_id in replica.core.conf_state.voters if member_id != replica.id]
        for member_id in others:
            replica.network.send(ConditionQuery(replica.id, member_id, replica.core.term))
        if self._querying_since is None:
            self._querying_since = now
        if now < self._again_at:
            return
        better = [member_id for member_id in others if self._is_better_off(member_id, now)]
        if not better and complaint.is_total and now - self._querying_since >= replica.times.election_s:
            better = [
                member_id for member_id in others if member_id not in self._conditions
            ]  # older versions do not answer
        chosen = successor(replica, frozenset(self._tried), better)
        if transfer_leadership(replica, chosen):
            reason = complaint.value
            log.warn("handing over, as this member is not fit to lead", reason=reason, transferee=f"{chosen:x}")
            self._tried.add(chosen)
            self._again_at = now + self._pause_s
            self._pause_s = min(2 * self._pause_s, PAUSE_S_MAX)

    def _is_better_off(self, member_id: int, now: float) -> bool:
        """Whether the voter has recently reported that it is well, and is not behind a storage with a problem here."""
        if member_id not in self._conditions:
            return False
        at, condition = self._conditions[member_id]
        is_of_storage = self._fitness.complaint in (Complaint.ENDLESS, Complaint.LAGS)
        is_behind = is_of_storage and condition.applied_index < self._stream.applied_index
        return condition.is_well and not is_behind and now - at <= self._replica.times.election_s
