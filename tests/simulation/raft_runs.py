"""Runs of the simulated Raft cluster."""

import random

from harness.simulation.raft_cluster import FAULT_KINDS, TICK, Faults, SimCluster
from quorate.consensus.raft.messages import RaftConfig


def run_seed(seed: int, kinds: tuple[str, ...] = ()) -> SimCluster:
    """One run. Its faults and settings are drawn from the seed too, so that runs differ.

    Each run uses only some kinds of faults, so that no kind always hides another.
    """
    rng = random.Random(seed)
    drawn = tuple(rng.sample(FAULT_KINDS, rng.randint(2, len(FAULT_KINDS))))
    faults = Faults(
        loss=rng.choice([0.0, 0.02, 0.1]),
        duplication=rng.choice([0.0, 0.05]),
        delay_max=rng.choice([5, 30, 120]),
        disk_delay_max=rng.choice([3, 20, 150]),
        fault_every=rng.choice([4, 10, 30]) * TICK,
        kinds=kinds or drawn,
    )
    config = RaftConfig(
        id=1,
        election_ticks=rng.choice([5, 10]),
        pre_vote=rng.random() < 0.8,
        append_bytes_max=rng.choice([8, 64, 1 << 20]),
        inflight_appends_max=rng.choice([1, 2, 8]),
        inflight_bytes_max=random.Random(f"{seed} window").choice([8, 64, 4 << 20]),
        apply_bytes_max=rng.choice([8, 1 << 20]),
        read_rounds_max=rng.choice([1, 2]),
    )
    cluster = SimCluster(seed, rng.choice([1, 3, 3, 5]), rng.choice([0, 2]), faults, config)
    cluster.run(lambda: False, 100 * TICK)
    cluster.ledger.check_logs_match(cluster.members)
    cluster.calm()
    converged = cluster.converges(300 * TICK)
    cluster.ledger.check_logs_match(cluster.members)
    assert converged, "no progress after all faults ended"
    return cluster
