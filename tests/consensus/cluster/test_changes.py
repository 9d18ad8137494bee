"""Members are added, promoted, moved and removed, and use TLS. With real processes."""

import asyncio
import shutil
import signal
from dataclasses import replace
from pathlib import Path

import pytest
from google.protobuf.message import Message

from harness.deadlines import until
from quorate.node.tls import certificates
from quorate.proto import rpc_pb2 as rpc
from quorate.testing.ports import free_port
from quorate.wire import errors, levels, limits
from quorate.wire.errors import EtcdError
from quorate.wire.limits import Limit
from quorate.wire.messages import ClusterOp
from tests.consensus.process_cluster import Cluster, Node, cluster


async def added(node: Node, url: str, is_learner: bool = False) -> rpc.MemberAddResponse:
    request = rpc.MemberAddRequest(peerURLs=[url], isLearner=is_learner)
    error_id, body = await node.api.call(ClusterOp.MEMBER_ADD, request)
    assert 0 == error_id, errors.by_id(error_id).text
    return rpc.MemberAddResponse.FromString(body)


async def outcome_after(node: Node, op: ClusterOp, request: Message | bytes, passing: EtcdError) -> int:
    """The error id of a call that is repeated while it fails with `passing`."""
    outcome = passing.id
    for _ in range(400):
        outcome, _body = await node.api.call(op, request)
        if outcome != passing.id:
            break
        await asyncio.sleep(0.02)
    return outcome


def join(whole: Cluster, name: str) -> Node:
    node = whole.add(name, whole.urls, initial_cluster_state="existing", strict_reconfig_check=False)
    node.start()
    return node


def new_url(whole: Cluster, name: str) -> str:
    url = whole.urls[name] = f"http://127.0.0.1:{free_port()}"
    return url


async def test_a_cluster_grows_from_one_to_three_and_shrinks_again() -> None:
    async with cluster(["a"]) as whole:
        first = await whole.led()
        commands = whole.propose(first, 5)
        response = await added(first, new_url(whole, "b"), is_learner=True)
        assert response.member.isLearner
        assert "" == response.member.name
        second = join(whole, "b")
        await until(lambda: second.bodies() == commands)
        own = response.member.ID
        promote = rpc.MemberPromoteRequest(ID=own)
        assert 0 == await outcome_after(first, ClusterOp.MEMBER_PROMOTE, promote, errors.LEARNER_NOT_READY)
        assert not (await first.members())[own].isLearner
        assert errors.MEMBER_NOT_LEARNER.id == (await first.api.call(ClusterOp.MEMBER_PROMOTE, promote))[0]
        await until(lambda: not second.api.roles[-1].is_learner)
        commands += whole.propose(second, 5)
        await until(lambda: first.bodies() == second.bodies() == commands)

        remove = rpc.MemberRemoveRequest(ID=own)
        assert 0 == await outcome_after(first, ClusterOp.MEMBER_REMOVE, remove, errors.UNHEALTHY)
        assert own not in await first.members()
        assert errors.MEMBER_NOT_FOUND.id == (await first.api.call(ClusterOp.MEMBER_REMOVE, remove))[0]
        assert 1 == await asyncio.to_thread(second.join)
        assert "the member has been permanently removed from the cluster" in second.log_text()
        commands += whole.propose(first, 5)
        await until(lambda: first.bodies() == commands)


async def test_a_second_voter_is_added_at_once_and_votes_after_its_start() -> None:
    async with cluster(["a"]) as whole:
        first = await whole.led()
        own = (await added(first, new_url(whole, "b"))).member.ID
        listed = await first.members()
        assert [False, False] == [member.isLearner for member in listed.values()]
        commands = whole.propose(first, 5)  # the absent member is not needed yet
        await until(lambda: first.bodies() == commands)
        third = rpc.MemberAddRequest(peerURLs=["http://127.0.0.1:1"])
        outcome, _body = await first.api.call(ClusterOp.MEMBER_ADD, third)
        assert errors.MEMBER_NOT_ENOUGH_STARTED.id == outcome
        second = join(whole, "b")
        await until(lambda: second.bodies() == commands)
        await until(lambda: f'"member_id":"{own:x}"' in first.log_text().partition("gets its vote")[2])
        commands += whole.propose(second, 5)
        await until(lambda: first.bodies() == second.bodies() == commands)
        assert 0 == await outcome_after(first, ClusterOp.MEMBER_ADD, third, errors.UNHEALTHY)
        assert 3 == len(await second.members())


async def test_a_follower_forwards_a_membership_change_to_the_leader() -> None:
    async with cluster(["a", "b", "c"], strict_reconfig_check=False) as whole:
        leader = await whole.led()
        follower = whole.follower(leader)
        response = await added(follower, new_url(whole, "d"), is_learner=True)
        assert follower.api.roles[-1].member_id == response.header.member_id
        newcomer = join(whole, "d")
        await whole.led()
        await whole.write(newcomer, 5)
        assert newcomer.api.roles[-1].is_learner
        move = rpc.MemberUpdateRequest(ID=response.member.ID, peerURLs=["http://127.0.0.1:1"])
        assert 0 == (await follower.api.call(ClusterOp.MEMBER_UPDATE, move))[0]
        assert ["http://127.0.0.1:1"] == list((await leader.members())[response.member.ID].peerURLs)
        taken = rpc.MemberUpdateRequest(ID=response.member.ID, peerURLs=[whole.urls["a"]])
        assert errors.PEER_URL_EXIST.id == (await follower.api.call(ClusterOp.MEMBER_UPDATE, taken))[0]


async def test_a_follower_changes_limits_and_its_worker_has_them_before_the_answer() -> None:
    async with cluster(["a", "b"]) as whole:
        leader = await whole.led()
        (follower,) = (node for node in whole.running if node is not leader)
        await until(lambda: follower.api.channel.opened)
        raised = bytes((levels.LIMITS.level,))
        assert 0 == await outcome_after(follower, ClusterOp.LEVEL, raised, errors.TOO_OLD_MEMBER)

        async def change(user: str, limit: Limit) -> int:
            return (await follower.api.call(ClusterOp.LIMIT, limits.pack({user: limit})))[0]

        assert errors.LIMIT_NOT_FOUND.id == await change("0", limits.NO_LIMIT)
        users = [str(number) for number in range(limits.LIMITS_MAX)]
        assert {0} == set(await asyncio.gather(*(change(user, Limit(1)) for user in users)))
        assert errors.TOO_MANY_LIMITS.id == await change("one more", Limit(1))
        assert 0 == await change("0", Limit(2))
        assert dict.fromkeys(users, Limit(1)) | {"0": Limit(2)} == limits.unpack(follower.api.limits)


async def test_the_first_use_of_a_feature_raises_the_level_of_all_members_for_good() -> None:
    async with cluster(["a", "b", "c"]) as whole:
        leader = await whole.led()
        follower = whole.follower(leader)
        raised = bytes((levels.KNOWN,))
        await until(lambda: all(node.api.channel.opened for node in whole.running))
        assert 0 == await outcome_after(follower, ClusterOp.LEVEL, raised, errors.TOO_OLD_MEMBER)
        await until(lambda: all(node.api.roles[-1].level == levels.KNOWN for node in whole.running))
        follower.end(signal.SIGKILL)
        error_id, text = await leader.api.call(ClusterOp.LEVEL, bytes((levels.KNOWN + 1,)))
        assert errors.TOO_OLD_MEMBER.id == error_id
        assert b"too old for this call" in text
        follower.start()
        await until(lambda: bool(follower.api.roles) and follower.api.roles[-1].level == levels.KNOWN)


async def test_a_member_that_joins_late_gets_a_snapshot() -> None:
    async with cluster(["a"]) as whole:
        first = await whole.led()
        commands = await whole.write_beyond_the_log(first)
        await added(first, new_url(whole, "b"), is_learner=True)
        second = join(whole, "b")
        await until(lambda: second.storage is not None and second.storage.installed)
        second.end(signal.SIGKILL)  # before storage could install it: the order is repeated
        second.start()
        await second.install_image()
        await until(lambda: second.bodies() == commands)


@pytest.mark.parametrize("lag", [1, 3])
async def test_changes_of_the_membership_behind_a_snapshot_do_not_delay_it(lag: int) -> None:
    async with cluster(["a"]) as whole:
        first = await whole.led()
        commands = await whole.write_beyond_the_log(first)
        assert first.storage is not None
        first.storage.image_lag = lag
        await added(first, new_url(whole, "b"), is_learner=True)
        second = join(whole, "b")
        await second.install_image()
        await until(lambda: second.bodies() == commands)


async def test_members_of_two_clusters_do_not_mix() -> None:
    async with cluster(["a", "b"]) as whole:
        await whole.led()
        stranger = whole.nodes["b"]
        stranger.end(signal.SIGKILL)
        other = whole.add("x", {"x": whole.urls["b"], "a": whole.urls["a"]}, initial_cluster_token="other")
        other.start()
        await until(lambda: "cluster ID mismatch" in whole.nodes["a"].log_text())
        await until(lambda: "412 Precondition Failed: cluster ID mismatch" in other.log_text())


async def test_members_speak_tls(tmp_path: Path) -> None:
    certificate, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    certificates.write(certificates.self_signed(["127.0.0.1"], 1), certificate, key)

    files = {"peer_cert_file": str(certificate), "peer_key_file": str(key)}
    files["peer_trusted_ca_file"] = str(certificate)
    async with cluster(["a", "b", "c"], "https", **files) as whole:
        leader = await whole.led()
        await whole.write(leader, 50, size=50_000)
        leader.end(signal.SIGKILL)
        leader = await whole.led()
        await whole.write(leader, 50)


async def test_a_wiped_member_that_joins_gets_a_new_id() -> None:
    """With its old id, it could vote a second time, and lost writes would count as acknowledged by it."""
    async with cluster(["a", "b", "c"]) as whole:
        leader = await whole.led()
        commands = await whole.write(leader, 20)
        await leader.published_members()
        wiped = whole.follower(leader)
        own = wiped.api.roles[-1].member_id
        wiped.end(signal.SIGKILL)
        shutil.rmtree(wiped.directory / "data")
        wiped.state.clear()
        wiped.durable_index = 0
        wiped.config = replace(wiped.config, initial_cluster_state="existing")
        wiped.start()
        await until(lambda: wiped.bodies() == commands)
        listed = await leader.members()
        assert own not in listed
        assert len(listed) == 3
        await until(lambda: not wiped.api.roles[-1].is_learner)
