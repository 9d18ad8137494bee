"""One member between a fake api worker and a fake storage."""

import asyncio
import ssl
from pathlib import Path

from harness.deadlines import until
from harness.fakes.neighbours import FakeApi, FakeStorage, grown
from quorate.consensus.member import Host
from quorate.consensus.metrics import ConsensusMetrics
from quorate.consensus.peers.snapshot_transfer import SnapshotReceiver
from quorate.consensus.peers.traffic import RoundTrips
from quorate.consensus.peers.transport import Peers, PeerSettings
from quorate.consensus.raft.messages import Role as RaftRole
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.messages import AppliedKind, ClusterOp
from tests.consensus.local_member import (
    TWO,
    bodies,
    connected_api,
    local_member,
    member,
    neighbours,
    put,
)


async def test_a_chunk_reaches_storage_through_the_log(tmp_path: Path) -> None:
    async with member(tmp_path) as driver, neighbours(tmp_path) as (storage, api):
        api.propose(b"a", b"b")
        await until(lambda: storage.state)
        assert [put(b"a") + put(b"b")] == bodies(storage.state)
        assert driver.membership.cluster_id == 0xCDF818194E3A8C32 == storage.starts[0][0]
        assert driver.member_id == 0x8E9E05C52164694D == storage.starts[0][1]
        assert int(AppliedKind.NOOP) == storage.kinds[0]


async def test_a_member_is_published_without_waiting_for_a_tick(tmp_path: Path) -> None:
    async with local_member(tmp_path) as made:
        made.on_tick = lambda _now: None
        await until(lambda: made.driver.roles.is_published)


async def test_a_member_is_published_once_its_name_is_in_the_log(tmp_path: Path) -> None:
    async with member(tmp_path, name="first") as driver:
        assert not driver.roles.is_published
        with FakeStorage(tmp_path, []), FakeApi(tmp_path) as api:
            await until(lambda: any(role.is_leader and role.is_published for role in api.roles))
            assert driver.membership.members[driver.member_id].name == "first"


async def test_reads_see_the_writes_before_them(tmp_path: Path) -> None:
    async with member(tmp_path), neighbours(tmp_path) as (storage, api):
        await until(lambda: storage.starts)
        for i in range(50):
            api.propose(b"%d" % i)
            await grown(storage.state, i + 1)
            index = storage.state[i].index
            api.read(b"r")
            await grown(storage.reads, i + 1)
            assert storage.reads[i][0] >= index


async def test_metrics_have_etcds_names(tmp_path: Path) -> None:
    host = Host(read_metrics=lambda: metrics.render())
    async with local_member(tmp_path, host=host) as made:
        loop, driver, calls = asyncio.get_running_loop(), made.driver, made.calls
        settings = PeerSettings(driver.member_id, 1.0, 5000, ssl.create_default_context)
        peers = Peers(loop, settings, driver.membership, set(), lambda: driver, lambda: None)
        receiver = SnapshotReceiver(loop, tmp_path, driver.install_snapshot)
        metrics = ConsensusMetrics(made, peers, receiver, RoundTrips(peers), None)
        async with neighbours(tmp_path) as (storage, api):
            await until(lambda: len(storage.kinds) >= 3)
            promote = rpc.MemberPromoteRequest(ID=driver.member_id).SerializeToString()
            calls.perform(ClusterOp.MEMBER_PROMOTE, promote, lambda _outcome: None)
            api.request_metrics()
            await until(lambda: api.stats)
        assert (1).to_bytes(8, "little") == api.stats[0][:8]
        text = api.stats[0][8:].decode()
        for line in (
            "etcd_server_has_leader 1.0",
            "etcd_server_is_leader 1.0",
            "etcd_server_is_learner 0.0",
            'etcd_cluster_version{cluster_version="3.7"} 1.0',
            "etcd_server_slow_read_indexes_total 0.0",
            "etcd_server_snapshot_apply_in_progress_total 0.0",
            "etcd_server_learner_promote_successes_total 0.0",
            f'etcd_server_learner_promote_failures{{Reason="{errors.MEMBER_NOT_LEARNER.text}"}} 1.0',
            'etcd_snap_db_save_total_duration_seconds_bucket{le="0.1"} 0.0',
            'etcd_server_id{server_id="8e9e05c52164694d"} 1.0',
        ):
            assert line in text
        assert "etcd_disk_wal_fsync_duration_seconds_bucket" in text
        assert "etcd_disk_wal_write_duration_seconds_bucket" in text


async def test_a_blocked_neighbour_causes_only_one_pending_retry(tmp_path, monkeypatch):
    async with member(tmp_path) as driver:
        loop = asyncio.get_running_loop()
        tries: list[float] = []
        with monkeypatch.context() as patch:
            patch.setattr(driver._endpoint, "flush", lambda: False)
            patch.setattr(loop, "call_later", lambda delay, _callback: tries.append(delay))
            for _ in range(20):
                driver.turn()
        assert 1 == len(tries)


async def test_a_full_disk_rejects_writes_until_it_has_space(tmp_path: Path) -> None:
    async with member(tmp_path) as driver, neighbours(tmp_path) as (storage, api):
        await until(lambda: storage.starts)
        has_space = driver.wal.has_space
        driver.wal.has_space = lambda: False  # type: ignore[method-assign]
        await until(lambda: not driver.space.has_space)
        chunk = api.propose(b"x")
        await until(lambda: api.refusals)
        assert [(chunk, errors.NO_SPACE.id)] == api.refusals
        driver.wal.has_space = has_space  # type: ignore[method-assign]
        await until(lambda: driver.space.has_space)
        api.propose(b"y")
        await until(lambda: storage.state)


async def test_chunks_wait_for_a_leader_and_are_rejected_after_a_timeout(tmp_path: Path) -> None:
    async with member(tmp_path, initial_cluster=TWO) as driver, connected_api(tmp_path) as api:
        driver.proposals._timeout_s = 0.1
        chunk = api.propose(b"x")
        await until(lambda: api.refusals)
        assert [(chunk, errors.TIMEOUT.id)] == api.refusals
        assert driver.core.role is not RaftRole.LEADER


async def test_members_and_status_are_answered(tmp_path: Path) -> None:
    async with member(tmp_path), neighbours(tmp_path) as (storage, api):
        await grown(storage.kinds, 3)
        for linearizable in (False, True):
            error_id, body = await api.call(ClusterOp.MEMBER_LIST, rpc.MemberListRequest(linearizable=linearizable))
            assert 0 == error_id
            (one,) = rpc.MemberListResponse.FromString(body).members
            assert (0x8E9E05C52164694D, "default") == (one.ID, one.name)
            assert ["http://localhost:2379"] == list(one.clientURLs)
        _, body = await api.call(ClusterOp.STATUS)
        status = rpc.StatusResponse.FromString(body)
        assert (0x8E9E05C52164694D, False) == (status.leader, status.isLearner)
        assert status.raftIndex >= 3
        error_id, _ = await api.call(ClusterOp.MOVE_LEADER, rpc.MoveLeaderRequest(targetID=5))
        assert errors.BAD_LEADER_TRANSFEREE.id == error_id
