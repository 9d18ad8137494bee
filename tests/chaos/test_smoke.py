"""A short run of chaos with real processes, and a proof that its faults have their effect."""

from __future__ import annotations

import asyncio
import os
from collections import Counter
from pathlib import Path

import pytest

from harness import seeds
from harness.chaos.disks import Disk, why_no_disks
from harness.chaos.faults.registry import FAULTS
from harness.chaos.plan import OPENING, draw, with_opening
from harness.chaos.run import run

SECONDS = 30.0
TOGETHER_S = 300.0
KINDS_MIN = 20


@pytest.mark.timeout(TOGETHER_S)
@pytest.mark.thorough
def test_a_run_of_chaos_has_no_findings() -> None:
    seed = seeds.drawn()
    print(f"seed {seed}: again with make chaos SEED={seed} SECONDS={SECONDS:g} NODES=3 RUNS=1")
    record = asyncio.run(run(seed, SECONDS, 3))
    print(record.figures())
    assert [] == record.findings, f"kept in {record.directory}; again: {record.replay}"


def test_there_are_enough_kinds_of_faults_and_a_seed_gives_one_plan() -> None:
    kinds = list(FAULTS.values())
    assert len(kinds) >= KINDS_MIN
    assert draw(7, 60.0, kinds) == draw(7, 60.0, kinds)
    assert draw(7, 60.0, kinds) != draw(8, 60.0, kinds)


def test_the_run_of_the_continuous_integration_replaces_a_member() -> None:
    kinds = list(FAULTS.values())
    planned = [each for lane in with_opening(1, draw(1, 60.0, kinds), kinds) for each in lane]
    assert OPENING == min(planned, key=lambda each: each.begins).fault.name


def test_every_kind_of_a_plan_occurs_before_one_repeats() -> None:
    kinds = list(FAULTS.values())
    for seed in range(20):
        times = Counter(planned.fault.name for lane in draw(seed, 600.0, kinds) for planned in lane)
        rounds = {-(-count // FAULTS[name].weight) for name, count in times.items()}
        assert max(rounds) - min(rounds) <= 1


@pytest.mark.skipif(bool(why_no_disks()), reason=why_no_disks() or "disks can be mounted")
def test_a_power_cut_loses_only_unsynced_data(tmp_path: Path) -> None:
    disk = Disk(tmp_path / "disk")
    disk.create()
    try:
        with (disk.mount_point / "synced").open("wb") as file:
            file.write(b"kept")
            file.flush()
            os.fsync(file.fileno())
        (disk.mount_point / "unsynced").write_bytes(b"lost")
        disk.cut_power()
        assert (disk.mount_point / "synced").read_bytes() == b"kept"
        (disk.mount_point / "synced").unlink()
        disk.sync()
        disk.cut_power()
        assert not (disk.mount_point / "synced").exists()
        unsynced = disk.mount_point / "unsynced"
        assert not unsynced.exists() or unsynced.read_bytes() != b"lost"
    finally:
        disk.unmount()
