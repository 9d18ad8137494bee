"""Which refused starts and which ends of a node are findings, also when faults begin or end during a check."""

import asyncio
import random

import pytest

from harness.chaos.cluster import ChaosCluster, ChaosNode
from harness.chaos.faults.processes import kill_supervisor
from harness.chaos.links import Network
from harness.chaos.starts import PASSING, STARTED_AFTER_S, Starts

SENTENCE = "quorate: cannot write to data directory /d: No space left on device"


class KillableProcess:
    returncode = None

    def poll(self):
        return self.returncode

    def kill(self):
        self.returncode = -9


class KillableNode:
    name, began = "m0", 0.0
    may_end = ChaosNode.may_end

    def __init__(self):
        self.process, self.busy, self.starts = KillableProcess(), asyncio.Lock(), Starts()
        self.stopped_by, self.locked_at_start = [], []

    def kill(self):
        self.process.kill()

    def start(self):
        self.process = KillableProcess()
        self.locked_at_start.append(self.busy.locked())

    def log_tail(self):
        return "last words"


@pytest.fixture
def cluster(tmp_path):
    return ChaosCluster(0, tmp_path, [KillableNode()], Network(0), {}, {}, None)


def test_an_unexplained_end_is_a_finding_and_no_fault_can_disturb_the_restart(cluster):
    (node,) = cluster.nodes
    node.kill()
    asyncio.run(cluster.supervise(node))
    assert cluster.findings == ["m0 ended with status -9: last words"]
    assert node.locked_at_start == [True]


@pytest.mark.parametrize("is_over", [False, True])
def test_a_node_that_a_fault_kills_during_a_look_is_left_to_the_fault(cluster, monkeypatch, is_over):
    async def power_failure_meanwhile(situation):
        await node.busy.acquire()
        node.kill()
        if is_over:
            node.start()
            node.busy.release()
        return False

    (node,) = cluster.nodes
    node.starts.reason = "an earlier refusal"
    monkeypatch.setitem(PASSING, node.starts.reason, power_failure_meanwhile)
    asyncio.run(cluster.supervise(node))
    assert (cluster.findings, len(node.locked_at_start)) == ([], int(is_over))


def test_a_killed_supervisor_is_no_finding_when_the_look_comes_late(cluster, monkeypatch):
    async def victim(cluster, dice):
        return node

    (node,) = cluster.nodes
    monkeypatch.setattr("harness.chaos.faults.processes.victim", victim)
    asyncio.run(kill_supervisor(cluster, random.Random(0), 0.0))
    asyncio.run(cluster.supervise(node))
    assert (cluster.findings, len(node.locked_at_start)) == ([], 1)


def test_a_start_may_be_refused_while_its_reason_lasts() -> None:
    starts = Starts()
    for second in range(10):
        assert not starts.refused(began=second, sentence=SENTENCE)
        starts.look(now=second + 0.5, lasts=True)


@pytest.mark.parametrize(("began", "is_finding"), [(4.0, False), (6.0, True)])
def test_a_start_after_the_end_of_the_reason_has_to_succeed(began: float, is_finding: bool) -> None:
    starts = Starts()
    assert not starts.refused(began=0.0, sentence=SENTENCE)
    starts.look(now=3.0, lasts=True)
    starts.look(now=5.0, lasts=False)
    starts.look(now=7.0, lasts=False)
    assert is_finding == starts.refused(began=began, sentence=SENTENCE)


def test_a_reason_that_comes_back_explains_another_refusal() -> None:
    starts = Starts()
    starts.refused(began=0.0, sentence=SENTENCE)
    starts.look(now=1.0, lasts=False)
    starts.look(now=3.0, lasts=True)
    assert not starts.refused(began=2.0, sentence=SENTENCE)


def test_a_node_that_ran_for_long_had_started() -> None:
    starts = Starts()
    starts.refused(began=0.0, sentence=SENTENCE)
    starts.look(now=1.0, lasts=False)
    starts.running(began=2.0, now=3.0)
    assert starts.reason in PASSING
    starts.running(began=2.0, now=3.0 + STARTED_AFTER_S)
    assert not starts.reason


def test_an_unknown_sentence_is_always_a_finding() -> None:
    assert Starts().refused(began=0.0, sentence="quorate: the log is damaged")
