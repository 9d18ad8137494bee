"""Seeded runs of whole Raft clusters under faults.

`QUORATE_SEED=n` replays one seed, `QUORATE_SEEDS=n` runs more.
"""

import pytest

from harness.simulation.raft_cluster import run_seed

SEEDS = range(100)


@pytest.mark.parametrize("seed", SEEDS)
def test_cluster_stays_safe_and_recovers(seed: int) -> None:
    run_seed(seed)


def test_same_seed_gives_the_same_run() -> None:
    first, second = run_seed(7), run_seed(7)
    assert (first.events, first.ledger.committed) == (second.events, second.ledger.committed)
