"""Work of operators during faults: compaction, backups, and members that are added, removed and replaced."""

from __future__ import annotations

import asyncio
import hashlib
import random
import shutil
from typing import Any

import grpc
from google.protobuf.message import Message

from harness.callers.rpc import refusal
from harness.chaos.cluster import ChaosCluster, ChaosNode
from harness.chaos.faults.registry import NotNow, fault, renewing, several
from quorate.proto import rpc_pb2

CALL_S_MAX = 5.0
LONG_CALL_S_MAX = 20.0


@fault("compaction", weight=2)
async def compaction(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Compact up to a few revisions below the highest that all collectors have received."""
    node = dice.choice(cluster.nodes)
    revision = cluster.compactable() - dice.choice((0, 1, 10, 500))
    if revision <= 2:
        raise NotNow
    cluster.compacted = max(cluster.compacted, revision)
    request = rpc_pb2.CompactionRequest(revision=revision, physical=dice.random() < 0.3)
    cluster.note(f"compact to {revision}{' physically' if request.physical else ''}")
    await _asked(cluster, node, request)


@fault("defragmentation")
async def defragmentation(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = dice.choice(cluster.nodes)
    cluster.note(f"defragment {node.name}")
    await _asked(cluster, node, rpc_pb2.DefragmentRequest(), LONG_CALL_S_MAX)


@fault("backup")
async def backup(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Save a snapshot. If the stream completes, it has to carry the right hash."""
    node = dice.choice(cluster.nodes)
    cluster.note(f"back up {node.name}")
    size, digest, tail = 0, hashlib.sha256(), b""
    call = cluster.callers[node.name].told(rpc_pb2.SnapshotRequest(), LONG_CALL_S_MAX)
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
    await _asked(cluster, leader, request)


@fault("hash of one member")
async def hash_one(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = dice.choice(cluster.nodes)
    await _asked(cluster, node, rpc_pb2.HashKVRequest())


@fault("member replacement", several)
async def replace_member(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Remove a member, wipe its disk, and add it again as a learner or a voter."""
    async with renewing(cluster, dice) as node:
        with node.in_trouble("replacement"):
            await _replace(cluster, dice, node)


async def _replace(cluster: ChaosCluster, dice: random.Random, node: ChaosNode) -> None:
    async with node.busy:
        old = await listed(cluster, node)
        if old is None:
            raise NotNow
        await remove(cluster, node, old.ID)
        await wipe(node)
        learner = dice.random() < 0.5
        added = await _add(cluster, cluster.others(node), cluster.peer_url(node), learner)
        cluster.network.know(added, cluster.nodes.index(node))
        node.set_flag("--initial-cluster-state", "existing")
        node.start()
        cluster.note(f"{node.name} is new ({added:x}{', learner' if learner else ''})")
    if learner:
        await promote(cluster, node, added)


async def listed(cluster: ChaosCluster, node: ChaosNode) -> rpc_pb2.Member | None:
    """The member at the peer URL of the node; None if the others list none, or have no quorum."""
    members = await cluster.members(cluster.others(node))
    return next((member for member in members or () if list(member.peerURLs) == [cluster.peer_url(node)]), None)


async def remove(cluster: ChaosCluster, node: ChaosNode, member: int) -> None:
    """Repeat the request until the member is removed. A request without an answer may have been carried out."""
    others = cluster.others(node)
    cluster.note(f"remove {node.name} ({member:x})")
    while not await _until_done(cluster, others, rpc_pb2.MemberRemoveRequest(ID=member)):
        members = await cluster.members(others)
        if members is not None and member not in {each.ID for each in members}:
            return


async def wipe(node: ChaosNode) -> None:
    """Kill the node and delete its data. The caller holds its lock."""
    await asyncio.to_thread(node.kill)
    await asyncio.to_thread(node.remove_sockets)
    await asyncio.to_thread(shutil.rmtree, node.data_dir, True)
    if node.disk is not None:
        await asyncio.to_thread(node.disk.sync)  # a power cut would bring the old member back


async def promote(cluster: ChaosCluster, node: ChaosNode, member: int) -> None:
    others = cluster.others(node)
    request = rpc_pb2.MemberPromoteRequest(ID=member)
    while not await _until_done(cluster, others, request):
        members = await cluster.members(others)
        if members is not None and member not in {each.ID for each in members if each.isLearner}:
            return  # it votes already, or it was removed


async def _add(cluster: ChaosCluster, others: list[ChaosNode], url: str, learner: bool) -> int:
    """Repeat the request until the member is added. Returns its id."""
    request = rpc_pb2.MemberAddRequest(peerURLs=[url], isLearner=learner)
    while True:
        for other in others:
            if answer := await _asked(cluster, other, request):
                return int(answer.member.ID)
            for member in await cluster.members([other]) or ():
                if list(member.peerURLs) == [url]:
                    return int(member.ID)
            await asyncio.sleep(0.3)


async def _until_done(cluster: ChaosCluster, nodes: list[ChaosNode], request: Message) -> bool:
    """Ask one node after the other, for some rounds. Whether one of them accepted."""
    for _ in range(5):
        for node in nodes:
            if await _asked(cluster, node, request):
                return True
            await asyncio.sleep(0.2)
    return False


async def _asked(cluster: ChaosCluster, node: ChaosNode, request: Message, timeout_s: float = CALL_S_MAX) -> Any:
    """The answer, or None after an error, which is noted."""
    try:
        return await cluster.call(node, request, timeout_s)
    except grpc.RpcError as error:
        cluster.note(f"refused: {' '.join(refusal(error))}")
        return None
