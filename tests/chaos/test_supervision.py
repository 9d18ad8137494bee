"""Which ends of a node are findings, when faults begin or end while the nodes are being looked at."""

import asyncio
import random

import pytest

from harness.chaos.cluster import ChaosCluster
from harness.chaos.faults.processes import kill_supervisor
from harness.chaos.links import Network
from harness.chaos.starts import PASSING, Starts


class Process:
    returncode = None

    def poll(self):
        return self.returncode

    def kill(self):
        self.returncode = -9


class Member:
    name, began = "m0", 0.0

    def __init__(self):
        self.process, self.busy, self.starts = Process(), asyncio.Lock(), Starts()
        self.stopped_by, self.locked_at_start = [], []

    def kill(self):
        self.process.kill()

    def start(self):
        self.process = Process()
        self.locked_at_start.append(self.busy.locked())

    def log_tail(self):
        return "last words"


@pytest.fixture
def cluster(tmp_path):
    return ChaosCluster(0, tmp_path, [Member()], Network(0), {}, {}, None)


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
