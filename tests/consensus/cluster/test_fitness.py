"""When a member reports that another one should lead."""

from dataclasses import replace

import pytest

from quorate.consensus.cluster.handover import BUSY_S_MAX, LAG_ENTRIES, SLOW_WINDOWS, Complaint, Facts, Fitness

TICKS = 10  # an election timeout
WELL = Facts(
    True,
    commit_index=5,
    wanted_index=5,
    applied_index=5,
    is_overloaded=False,
    now=0.0,
    paused_s=0.0,
    syncs=0,
    sync_s=0.0,
)


def said(fitness: Fitness) -> str:
    return fitness.complaint.value if fitness.complaint else ""


def complaint_after(ticks: int, *facts: Facts) -> str:
    """The complaint after these facts have alternated for `ticks`."""
    fitness = Fitness(TICKS, 1.0)
    for number in range(ticks):
        fitness.tick(facts[number % len(facts)])
    return said(fitness)


def test_a_member_without_work_is_fit() -> None:
    assert complaint_after(100, WELL) == ""


def test_a_log_without_space_is_reported_at_once() -> None:
    assert complaint_after(1, replace(WELL, has_space=False)) == "the log's disk is full or fails"


def test_stalled_storage_with_waiting_clients_is_reported_after_a_timeout() -> None:
    still = replace(WELL, commit_index=6, wanted_index=6)
    assert complaint_after(TICKS - 1, still) == ""
    assert complaint_after(TICKS, still) == "storage stands still"


def test_unapplied_entries_without_waiting_clients_are_not_reported() -> None:
    assert complaint_after(100, replace(WELL, commit_index=9)) == ""


def test_storage_that_makes_progress_is_fit_despite_waiting_entries() -> None:
    fitness = Fitness(TICKS, 1.0)
    for index in range(100):
        fitness.tick(replace(WELL, commit_index=index + 9, wanted_index=index + 9, applied_index=index))
        assert not fitness.complaint


@pytest.mark.parametrize("is_overloaded", [True, False])
def test_storage_that_stays_far_behind_is_reported_despite_progress(is_overloaded: bool) -> None:
    fitness = Fitness(TICKS, 1.0)
    ahead = 1 if is_overloaded else LAG_ENTRIES + 1
    for index in range(TICKS):
        facts = replace(WELL, commit_index=index + ahead, wanted_index=index + ahead, applied_index=index)
        fitness.tick(replace(facts, is_overloaded=is_overloaded))
    assert said(fitness) == "storage lags"


def after(seconds: int, **shares: float) -> str:
    """The complaint if disk syncs or pauses of the process take these shares of each fifth of a second."""
    fitness = Fitness(TICKS, 1.0)
    for number in range(5 * seconds + 1):
        spent = {name: number * 0.2 * share for name, share in shares.items()}
        fitness.tick(replace(WELL, now=number * 0.2, syncs=number // 5, **spent))
    return said(fitness)


@pytest.mark.parametrize(
    ("shares", "complaint"),
    [
        ({"sync_s": 0.45}, ""),
        ({"sync_s": 0.55}, "the log's disk is slow"),  # one write per second that takes this many seconds
        ({"paused_s": 0.45}, ""),
        ({"paused_s": 0.55}, "this process gets too little processor time"),
        ({"paused_s": 0.8, "sync_s": 0.45}, "the log's disk is slow"),  # the process waits for the disk
    ],
)
def test_a_lasting_slow_disk_or_processor_is_reported(shares: dict[str, float], complaint: str) -> None:
    assert after(SLOW_WINDOWS - 1, **shares) == ""
    assert after(SLOW_WINDOWS + 1, **shares) == complaint


def test_the_complaint_ends_with_its_cause() -> None:
    fitness = Fitness(TICKS, 1.0)
    for facts in (*[replace(WELL, wanted_index=6)] * (TICKS + 1), replace(WELL, wanted_index=6, applied_index=6)):
        fitness.tick(facts)
    assert said(fitness) == ""


def judged(seconds: float, *, waits: bool, reports: bool, cpu_share: float, backlog: int = 1) -> Fitness:
    """The fitness after storage has applied nothing for so long. A storage that `reports` does so twice a second."""
    fitness = Fitness(TICKS, 1.0)
    facts = replace(WELL, needs_storage=True, commit_index=5 + backlog * waits, wanted_index=5 + backlog * waits)
    for tick in range(round(seconds * TICKS)):
        fitness.tick(replace(facts, reports=tick // 5 * reports, storage_cpu_s=cpu_share * tick / TICKS))
    return fitness


@pytest.mark.parametrize(
    ("waits", "reports", "cpu_share", "complaint"),
    [
        (False, True, 0.0, None),  # idle
        (False, True, 1.0, None),  # serves reads
        (False, False, 0.0, Complaint.STILL),  # hangs, and would end no lease
        (False, False, 1.0, None),  # writes the rows of a large request
        (True, False, 0.0, Complaint.STILL),
        (True, False, 1.0, None),  # applies a large request
        (True, False, 0.05, None),  # the same on an overloaded machine
        (True, True, 0.0, Complaint.STILL),  # its disk is full
        (True, True, 1.0, Complaint.STILL),  # the same while it serves reads
    ],
)
@pytest.mark.parametrize("backlog", [1, LAG_ENTRIES + 1])
def test_storage_that_applies_nothing_is_fit_only_if_it_is_idle_or_busy_with_one_request(
    waits: bool, reports: bool, cpu_share: float, complaint: Complaint | None, backlog: int
) -> None:
    fitness = judged(3, waits=waits, reports=reports, cpu_share=cpu_share, backlog=backlog)
    assert fitness.complaint is complaint
    assert fitness.is_well == (reports and not waits)


@pytest.mark.parametrize("waits", [True, False])
def test_a_request_that_never_ends_is_reported(waits: bool) -> None:
    assert judged(BUSY_S_MAX, waits=waits, reports=False, cpu_share=1.0).complaint is None
    assert judged(BUSY_S_MAX + 2, waits=waits, reports=False, cpu_share=1.0).complaint is Complaint.ENDLESS
