"""Work of operators during faults: compaction, backups, and members that are added, removed and replaced."""

from __future__ import annotations

import asyncio
import hashlib
import random
import shutil
from collections.abc import Awaitable

import grpc
from google.protobuf.message import Message

from harness.chaos.calls import refusal
from harness.chaos.cluster import ChaosCluster, Member
from harness.chaos.faults.registry import NotNow, anyone_free, fault, several
from quorate.proto import rpc_pb2

CALL_S_MAX = 5.0
LONG_CALL_S_MAX = 20.0


@fault("compaction", weight=2)
async def compaction(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Compact up to a few revisions below the highest that all collectors have received."""
    caller = cluster.callers[dice.choice(cluster.nodes).name]
    revision = cluster.compactable() - dice.choice((0, 1, 10, 500))
    if revision <= 2:
        raise NotNow
    cluster.compacted = max(cluster.compacted, revision)
    request = rpc_pb2.CompactionRequest(revision=revision, physical=dice.random() < 0.3)
    cluster.note(f"compact to {revision}{' physically' if request.physical else ''}")
    await _asked(cluster, caller.unary("KV/Compact", request, CALL_S_MAX))


@fault("defragmentation")
async def defragmentation(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = dice.choice(cluster.nodes)
    cluster.note(f"defragment {node.name}")
    await _asked(
        cluster,
        cluster.callers[node.name].unary("Maintenance/Defragment", rpc_pb2.DefragmentRequest(), LONG_CALL_S_MAX),
    )


@fault("backup")
async def backup(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Save a snapshot. If the stream completes, it has to carry the right hash."""
    node = dice.choice(cluster.nodes)
    cluster.note(f"back up {node.name}")
    size, digest, tail = 0, hashlib.sha256(), b""
    call = cluster.callers[node.name].told("Maintenance/Snapshot", rpc_pb2.SnapshotRequest(), LONG_CALL_S_MAX)
    try:
        async for answer in call:
            size += len(answer.blob)
            data = tail + answer.blob
            digest.update(data[:-32])
            tail = data[-32:]
    except grpc.RpcError as error:
        cluster.note(f"refused: {' '.join(refusal(error))}")
        return
    finally:
        call.cancel()
    if digest.digest() != tail:
        cluster.finding(f"a backup of {node.name} of {size} bytes does not carry its hash")


@fault("leader moves", several, weight=2)
async def move_leader(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    leader = await cluster.leader(1.0)
    if leader is None:
        raise NotNow
    own = cluster.nodes.index(leader)
    to = dice.choice([member for member, number in cluster.network.names.items() if number != own])
    cluster.note(f"move the leader from {leader.name} to {to:x}")
    request = rpc_pb2.MoveLeaderRequest(targetID=to)
    await _asked(cluster, cluster.callers[leader.name].unary("Maintenance/MoveLeader", request, CALL_S_MAX))


@fault("hash of one member")
async def hash_one(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = dice.choice(cluster.nodes)
    await _asked(cluster, cluster.callers[node.name].unary("Maintenance/HashKV", rpc_pb2.HashKVRequest(), CALL_S_MAX))


@fault("member replacement", several)
async def replace_member(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Remove a member, wipe its disk, and add it again as a learner or a voter."""
    if cluster.renewal.locked():
        raise NotNow  # one member at a time
    node = anyone_free(cluster, dice)
    async with cluster.renewal:
        with node.in_trouble("replacement"):
            await _replace(cluster, dice, node)


async def _replace(cluster: ChaosCluster, dice: random.Random, node: Member) -> None:
    others = [other for other in cluster.nodes if other is not node]
    data, url = node.data_dir, f"http://127.0.0.1:{cluster.network.ports[cluster.nodes.index(node)]}"
    async with node.busy:
        old = next((member.ID for member in await cluster.members(others) or () if list(member.peerURLs) == [url]), 0)
        if not old:
            raise NotNow
        cluster.note(f"remove {node.name} ({old:x})")
        request = rpc_pb2.MemberRemoveRequest(ID=old)
        while not await _until_done(
            cluster, others, "Cluster/MemberRemove", request
        ):  # a request without an answer may have been carried out
            listed = await cluster.members(others)
            if listed is not None and old not in {member.ID for member in listed}:
                break
        await asyncio.to_thread(node.kill)
        await asyncio.to_thread(shutil.rmtree, data, True)
        if node.disk is not None:
            await asyncio.to_thread(node.disk.sync)  # a power cut would bring the old member back
        learner = dice.random() < 0.5
        added = await _add(cluster, others, url, learner)
        cluster.network.know(added, cluster.nodes.index(node))
        flags = node.flags
        if "--initial-cluster-state" not in flags:
            node.flags = (*flags, "--initial-cluster-state", "existing")
        node.start()
        cluster.note(f"{node.name} is new ({added:x}{', learner' if learner else ''})")
    if learner:
        await promote(cluster, node, added)


async def promote(cluster: ChaosCluster, node: Member, member: int) -> None:
    others = [other for other in cluster.nodes if other is not node]
    request = rpc_pb2.MemberPromoteRequest(ID=member)
    while not await _until_done(cluster, others, "Cluster/MemberPromote", request):
        listed = await cluster.members(others)
        if listed is not None and member not in {each.ID for each in listed if each.isLearner}:
            return  # it votes already, or it was removed


async def _add(cluster: ChaosCluster, others: list[Member], url: str, learner: bool) -> int:
    """Repeat the request until the member is added. Returns its id."""
    request = rpc_pb2.MemberAddRequest(peerURLs=[url], isLearner=learner)
    while True:
        for other in others:
            try:
                answer = await cluster.callers[other.name].unary("Cluster/MemberAdd", request, CALL_S_MAX)
                return int(answer.member.ID)
            except grpc.RpcError as error:
                cluster.note(f"refused: {' '.join(refusal(error))}")
            try:
                members = await cluster.callers[other.name].unary(
                    "Cluster/MemberList", rpc_pb2.MemberListRequest(linearizable=True), CALL_S_MAX
                )
                for member in members.members:
                    if list(member.peerURLs) == [url]:
                        return int(member.ID)
            except grpc.RpcError:
                pass
            await asyncio.sleep(0.3)


async def _until_done(cluster: ChaosCluster, nodes: list[Member], name: str, request: Message) -> bool:
    """Ask one node after the other, for some rounds. Whether one of them accepted."""
    for _ in range(5):
        for node in nodes:
            if await _asked(cluster, cluster.callers[node.name].unary(name, request, CALL_S_MAX)):
                return True
            await asyncio.sleep(0.2)
    return False


async def _asked(cluster: ChaosCluster, call: Awaitable[object]) -> bool:
    """Whether the call succeeded. Errors are noted."""
    try:
        await call
    except grpc.RpcError as error:
        cluster.note(f"refused: {' '.join(refusal(error))}")
        return False
    return True
