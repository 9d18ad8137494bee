"""Chaos repeats a missed deadline once, with the same seed, and repeats nothing else."""

import asyncio
import signal
import sys
from types import SimpleNamespace

import pytest

from harness.chaos import __main__ as command
from harness.chaos import run
from harness.chaos.cluster import ChaosCluster
from harness.chaos.links import Network
from harness.chaos.verdicts import Late, Verdict, verdict
from harness.deadlines import MissedDeadline
from quorate.testing import NotReadyError

LATE = Late("the cluster did not converge")
LOST = "an acknowledged write is not in the log"


@pytest.mark.parametrize(
    ("options", "outcomes", "status"),
    [
        (["--repeat-late"], [[]], 0),
        (["--repeat-late"], [[LOST]], 1),
        (["--repeat-late"], [[LATE, LOST]], 1),
        (["--repeat-late"], [NotReadyError("ended with status 1")], 1),
        (["--repeat-late"], [[LATE], []], 0),
        (["--repeat-late"], [MissedDeadline("no start"), []], 0),
        (["--repeat-late"], [[LATE], [LOST]], 1),
        (["--repeat-late"], [[LATE], [LATE]], 3),
        ([], [[LATE]], 3),
    ],
)
def test_only_a_missed_deadline_is_repeated(options, outcomes, status, monkeypatch, capsys):
    seeds = []

    async def planted(seed, *_):
        seeds.append(seed)
        outcome = outcomes[len(seeds) - 1]
        if isinstance(outcome, Exception):
            raise outcome
        return SimpleNamespace(findings=outcome, failures={}, figures=dict, keep=list, directory="", replay="")

    monkeypatch.setattr(command, "run", planted)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(sys, "argv", ["chaos", "--seed", "7", *options])
    assert status == command.main()
    assert [7] * len(outcomes) == seeds
    assert len(outcomes) - 1 == capsys.readouterr().out.count("REPEATED seed 7")


@pytest.mark.parametrize(("is_served", "expected"), [(True, Verdict.PASSED), (False, Verdict.LATE)])
def test_a_run_goes_on_with_an_isolated_member_until_service_is_judged(is_served, expected, tmp_path, monkeypatch):
    monkeypatch.setattr(run, "JUDGED_WITHIN_S", 60.0 if is_served else 0.1)
    cluster = ChaosCluster(0, tmp_path, [SimpleNamespace(product=None, plain=None)] * 3, Network(0), {}, {}, None)

    def cut_links():
        return sum(cluster.network.link(a, b).cut for a in range(3) for b in range(3) if a != b)

    async def prolong():
        prolonged = asyncio.create_task(run._until_service_is_judged(cluster))
        while not cut_links() and not prolonged.done():  # noqa: ASYNC110 - the state of another task
            await asyncio.sleep(0)
        assert 4 == cut_links()
        cluster.rounds_served = int(is_served)
        await prolonged

    asyncio.run(prolong())
    assert (expected, 0) == (verdict(cluster.findings), cut_links())
