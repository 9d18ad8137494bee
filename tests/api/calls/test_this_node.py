"""The node as the pages see it: status, reads, versions and metrics arrive over the ring."""

import pytest

from harness.fakes.ring import LEADER
from quorate.api.calls.identities import Callers
from quorate.api.calls.this_node import OtherWorkers, ThisNode
from quorate.api.v3rpc.maintenance import MaintenanceService
from quorate.proto.rpc_pb2 import StatusResponse
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from tests.api.worker import Worker, worker


def node(api: Worker) -> ThisNode:
    return ThisNode(api.ring, api.calls, OtherWorkers(api.ring, 0, 1, str))


async def test_status_is_both_shares() -> None:
    async with worker() as api:
        status = await node(api).status()
        assert (LEADER.leader_id, 4096) == (status.leader, status.dbSize)


async def test_a_read_is_answered_and_its_error_raised() -> None:
    async with worker() as api:
        member = node(api)
        for serializable in (True, False):
            await member.read(serializable)
        api.fake.read_error = errors.CORRUPT
        with pytest.raises(CallFailed, match="corrupt cluster"):
            await member.read(serializable=True)


async def test_no_question_waits_for_a_consensus_that_hangs() -> None:
    async with worker() as api:
        member = node(api)
        api.calls.note_hung(("consensus",))
        assert await member.cluster_version() is None
        for question in (member.members, member.figures):
            with pytest.raises(CallFailed, match="the consensus process"):
                await question()


async def test_the_cluster_version_is_consensus_and_may_be_undecided() -> None:
    async with worker() as api:
        assert await node(api).cluster_version() == "3.6.0"
        api.fake.version = ""
        assert await node(api).cluster_version() is None


async def test_metrics_come_from_the_processes_that_answer() -> None:
    async with worker() as api:
        (text,) = await node(api).statistics()
        assert "etcd_server_has_leader 1" in text


async def test_the_raft_state_is_the_last_announced_role() -> None:
    async with worker() as api:
        member = node(api)
        assert member.raft_state()["raftState"] == "StateLeader"
        await api.say_role(is_leader=False, leader_id=7)
        assert ("StateFollower", "7") == (member.raft_state()["raftState"], member.raft_state()["lead"])


@pytest.mark.parametrize("indexes", [(7, 9), (9, 7)])
async def test_the_applied_index_is_the_newer_one_whichever_answer_comes_last(indexes: tuple[int, int]) -> None:
    """The backup relies on it: after a linearizable read, the index covers every earlier write."""
    async with worker() as api:
        shares = [StatusResponse(raftAppliedIndex=index).SerializeToString() for index in indexes]
        merged = MaintenanceService(api.ring, "3.7.0", Callers(api.ring))._composed(shares)
        status = StatusResponse.FromString(merged)
        assert 9 == status.raftAppliedIndex == status.raftIndex
