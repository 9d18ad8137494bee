"""Seeded runs in which members lose their disks. `QUORATE_SEED=n` replays one seed, `QUORATE_SEEDS=n` runs more."""

import pytest

from harness.simulation.lost_disks import ForgettingCluster, run_seed

SEEDS = range(40)
BUG_SEEDS_MAX = 500


@pytest.mark.parametrize("seed", SEEDS)
def test_a_lost_disk_loses_no_committed_entry(seed: int) -> None:
    run_seed(seed)


def test_these_runs_include_lost_disks() -> None:
    assert sum(run_seed(seed).losses for seed in range(10)) > 10


def test_a_member_that_votes_without_its_old_log_is_detected() -> None:
    for seed in range(BUG_SEEDS_MAX):
        try:
            run_seed(seed, ForgettingCluster)
        except AssertionError:
            return
    pytest.fail(f"no seed of {BUG_SEEDS_MAX} noticed")
