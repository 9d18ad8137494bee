"""Three real consensus processes over loopback, each with a fake storage and a fake api in this process."""

import asyncio
import http.client
import signal

import pytest

from harness.deadlines import until
from harness.fakes.neighbours import grown
from quorate.proto import rpc_pb2 as rpc
from quorate.testing.ports import free_port
from quorate.wire import errors
from quorate.wire.messages import ClusterOp
from tests.consensus.process_cluster import ELECTION_MS, cluster

ELECTION_TIMEOUTS_ALONE = 4  # after which a member that needs no quorum would have elected itself


async def test_three_members_survive_kill_9_of_the_leader_and_of_all() -> None:
    async with cluster(["a", "b", "c"]) as whole:
        leader = await whole.led()
        commands: list[bytes] = []
        for node in whole.nodes.values():
            commands += whole.propose(node, 20)
            await whole.applied(commands)
        leader.end(signal.SIGKILL)
        second = await whole.led()
        assert second is not leader
        commands += whole.propose(second, 50)
        await whole.applied(commands)
        leader.start()
        await whole.applied(commands)
        for node in whole.nodes.values():
            node.end(signal.SIGKILL)
        for node in whole.nodes.values():
            node.start()
        leader = await whole.led()
        commands += whole.propose(leader, 5)
        await whole.applied(commands)
        for node in whole.nodes.values():
            assert commands == node.bodies()


async def test_reads_at_a_follower_see_all_acknowledged_writes() -> None:
    async with cluster(["a", "b", "c"]) as whole:
        leader = await whole.led()
        follower = whole.follower(leader)
        for i in range(20):
            commands = whole.propose(leader, 1)
            await whole.applied_by(leader, commands)
            index = leader.state[-1].index
            follower.api.read(b"r")
            storage = follower.storage
            assert storage is not None
            await grown(storage.reads, i + 1)
            assert storage.reads[i][0] >= index


async def test_a_stopping_leader_transfers_its_leadership_first() -> None:
    async with cluster(["a", "b", "c"]) as whole:
        leader = await whole.led()
        await until(lambda: leader.log_text().count("peer became active") >= 2)
        others = [node for node in whole.running if node is not leader]
        terms = [node.api.roles[-1].term for node in others]
        assert leader.process is not None
        leader.process.send_signal(signal.SIGTERM)
        await until(lambda: any(node.leads for node in others), 5)
        assert 0 == leader.join()
        await whole.led()
        assert [term + 1 for term in terms] == [node.api.roles[-1].term for node in others]
        await whole.write(others[0], 3)


async def test_a_member_far_behind_gets_a_snapshot_while_others_serve() -> None:
    async with cluster(["a", "b", "c"]) as whole:
        leader = await whole.led()
        behind = whole.follower(leader)
        commands = await whole.write(leader, 3)
        behind.end(signal.SIGKILL)
        commands += await whole.write_beyond_the_log(leader)
        behind.start()
        await behind.install_image()
        commands += whole.propose(leader, 5)
        await until(lambda: behind.bodies()[-1:] == commands[-1:])
        assert commands == behind.bodies()
        behind.end(signal.SIGKILL)
        behind.start()
        commands += whole.propose(leader, 5)
        await until(lambda: behind.bodies() == commands)


async def test_without_a_quorum_requests_wait_and_later_continue_in_order() -> None:
    async with cluster(["a", "b", "c"]) as whole:
        leader = await whole.led()
        before = await whole.write(leader, 3)
        gone, away = [node for node in whole.running if node is not leader]
        gone.end(signal.SIGKILL)
        storage, process = leader.storage, away.process
        assert storage is not None
        assert process is not None
        process.send_signal(signal.SIGSTOP)  # it continues at once, before the writes time out
        believed = whole.propose(leader, 3)  # it still believes to be the leader
        leader.api.read(b"believed")
        await until(lambda: leader.api.roles[-1].leader_id == 0)
        known = whole.propose(leader, 3)
        leader.api.read(b"known")
        loop = asyncio.get_running_loop()
        end = loop.time() + ELECTION_TIMEOUTS_ALONE * ELECTION_MS / 1000
        await until(lambda: loop.time() > end or leader.leads or storage.reads or leader.bodies() != before)
        assert not leader.leads
        assert ([], before) == (storage.reads, leader.bodies())
        process.send_signal(signal.SIGCONT)
        commands = before + believed + known
        await until(lambda: leader.bodies() == away.bodies() == commands)
        await grown(storage.reads, 2)
        assert [] == leader.api.refusals


async def test_members_are_listed_with_their_attributes_and_the_leader_can_move() -> None:
    async with cluster(["a", "b", "c"]) as whole:
        leader = await whole.led()
        listed = {member.name: member for member in (await leader.published_members(linearizable=True)).values()}
        assert {name: [url] for name, url in whole.urls.items()} == {n: list(m.peerURLs) for n, m in listed.items()}
        target = next(name for name, node in whole.nodes.items() if node is not leader)
        move = rpc.MoveLeaderRequest(targetID=listed[target].ID)
        assert 0 == (await leader.api.call(ClusterOp.MOVE_LEADER, move))[0]
        await until(lambda: whole.nodes[target].leads)
        assert errors.NOT_LEADER.id == (await leader.api.call(ClusterOp.MOVE_LEADER, move))[0]


@pytest.mark.parametrize("path", ["/members", "/version", "/health", "/other"])
async def test_plain_http_is_answered_on_the_peer_port(path: str) -> None:
    async with cluster(["a"]) as whole:
        await whole.led()
        connection = http.client.HTTPConnection(whole.urls["a"].removeprefix("http://"), timeout=5)
        connection.request("GET", path)
        response = await asyncio.to_thread(connection.getresponse)
        body = response.read()
        connection.close()
        assert (404 if path == "/other" else 200) == response.status
        assert response.headers["X-Etcd-Cluster-ID"]
        if path == "/members":
            assert b'"name":"a"' in body
            assert int(response.headers["X-Quorate-Membership-Index"]) > 0


async def test_a_damaged_log_and_a_second_process_fail_with_one_sentence() -> None:
    async with cluster(["a"]) as whole:
        node = whole.nodes["a"]
        await whole.led()
        await whole.write(node, 100, size=100)
        intruder = whole.add("b", whole.urls | {"b": f"http://127.0.0.1:{free_port()}"})
        (intruder.directory / "data").symlink_to(node.directory / "data")
        intruder.start()
        assert 1 == await asyncio.to_thread(intruder.join)
        assert "is in use by another process" in intruder.log_text()
        node.end(signal.SIGKILL)
        segment = next((node.directory / "data" / "member" / "wal").glob("*.wal"))
        segment.write_bytes(segment.read_bytes().replace(b"1:xxxx", b"0:xxxx", 1))  # one flipped bit
        node.start()
        assert 1 == await asyncio.to_thread(node.join)
        assert "the log is damaged" in node.log_text()
        assert str(segment) in node.log_text()
