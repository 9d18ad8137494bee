"""One run: a cluster, its clients, a plan of faults, then a quiet time, and the verdict."""

from __future__ import annotations

import asyncio
import random
import time
import traceback
from collections import Counter
from collections.abc import Sequence
from typing import Final

import grpc

from harness.callers.rpc import refusal
from harness.chaos import backups, swaps
from harness.chaos.clients.crowd import ChaosClient, Crowd
from harness.chaos.clients.watchers import Watcher, joined
from harness.chaos.clients.workload import Clients
from harness.chaos.cluster import ChaosCluster, ChaosNode, chaos_cluster
from harness.chaos.faults import file_damage, joining, load, machines, maintenance, network, processes, starts
from harness.chaos.faults.registry import FAULTS, FaultKind, NotNow
from harness.chaos.plan import Planned, draw, with_opening
from harness.chaos.record import Record
from harness.chaos.service_rule import watch as watch_service
from harness.chaos.versions import upgrade
from harness.nodes.servers import Product
from quorate.proto import rpc_pb2

# Importing these modules registers their faults.
KINDS: Final = (file_damage, joining, load, machines, network, maintenance, processes, starts)
POLL_S: Final = 0.05
LOOK_AGAIN_S: Final = 1.0
CONVERGES_WITHIN_S: Final = 90.0
FAULTS_END_WITHIN_S: Final = 120.0
JUDGED_WITHIN_S: Final = 90.0
SERVED_AFTERWARDS: Final = 500  # operations after the end of all faults
LEASES_END_WITHIN_S: Final = 30.0


async def run(
    seed: int, seconds: float, size: int = 3, only: Sequence[str] = (), earlier: Product | None = None
) -> Record:
    """Run a cluster under faults for some time and check it. Findings are in the record, and their files are kept.

    `only` limits the faults to those whose names contain one of these words. Members of an `earlier` version are
    upgraded during the run, and those of etcd are swapped.
    """
    async with chaos_cluster(seed, size, product=earlier, backups=None if earlier else backups.prepare) as cluster:
        clients = Clients.made(cluster, seconds)
        cluster.compactable = lambda: clients.crowd.last_seen
        faults: Counter[str] = Counter()
        async with asyncio.TaskGroup() as group:
            watching = [group.create_task(cluster.supervise_all()), group.create_task(machines.watch_room(cluster))]
            collecting = [group.create_task(collector.run()) for collector in clients.collectors]
            began = time.monotonic()
            working = [group.create_task(_without_excuse(cluster, each)) for each in clients.acting]
            if earlier is None:
                serving = group.create_task(watch_service(cluster))
                disturbing = group.create_task(backups.disturb(cluster))
                await _break(cluster, seconds, faults, only)
                disturbing.cancel()
                await _until_service_is_judged(cluster)
                serving.cancel()
            elif earlier.is_etcd:
                await asyncio.gather(_break(cluster, seconds, faults, only), swaps.swap(cluster, seconds, faults))
            else:  # version 0.1.0 breaks the rule of service
                await asyncio.gather(_break(cluster, seconds, faults, only), upgrade(cluster, earlier, seconds, faults))
            cluster.network.heal()
            await _served_again(cluster, clients.crowd)
            clients.crowd.stopping.set()
            await asyncio.gather(*working)
            lasted = time.monotonic() - began
            await _settle(cluster, clients)
            for task in (*watching, *collecting):
                task.cancel()
        if earlier is None:  # earlier versions have no continuous backup
            await backups.check(cluster, joined(clients.collectors)[0])
        _judge_failures(cluster, clients, swaps.ERRORS_OF_ETCD if earlier and earlier.is_etcd else ())
        record = Record(cluster, clients, faults, seconds, lasted)
        record.history.is_of_one_version = earlier is None
        for caller in clients.callers:
            await caller.close()
        await asyncio.to_thread(record.judge)
        return record


async def _without_excuse(cluster: ChaosCluster, client: ChaosClient | Watcher) -> None:
    """Run a client. Its own exception is a finding and does not end the run."""
    try:
        await client.run()
    except Exception as error:  # any error: the other clients go on, and the history is still checked
        cluster.finding(f"a client failed: {error!r}")


async def _break(cluster: ChaosCluster, seconds: float, faults: Counter[str], only: Sequence[str]) -> None:
    wanted = [fault for fault in FAULTS.values() if not only or any(word in fault.name for word in only)]
    if cluster.nodes[0].product.is_etcd:
        wanted = list(filter(swaps.fits, wanted))
    possible = [fault for fault in wanted if not fault.need(cluster)]
    for fault in wanted:
        if fault not in possible:
            cluster.note(f"left out: {fault.name}, as {fault.need(cluster)}")
    lanes = with_opening(cluster.seed, draw(cluster.seed, seconds, possible), possible)
    began = asyncio.get_running_loop().time()
    under_way: list[str] = []
    try:
        async with asyncio.timeout(seconds + FAULTS_END_WITHIN_S), asyncio.TaskGroup() as group:
            for lane in lanes:
                group.create_task(_lane(cluster, lane, (began, began + seconds), faults, under_way))
    except TimeoutError:
        cluster.late(f"faults did not end in {FAULTS_END_WITHIN_S} s: {under_way}")


async def _lane(
    cluster: ChaosCluster, lane: list[Planned], when: tuple[float, float], faults: Counter[str], under_way: list[str]
) -> None:
    """One fault after the other. On a slow machine, the last ones are dropped."""
    loop = asyncio.get_running_loop()
    began, ends = when
    for planned in lane:
        await asyncio.sleep(began + planned.begins - loop.time())
        if loop.time() > ends:
            return
        under_way.append(planned.fault.name)
        if await _one(cluster, planned.fault, random.Random(planned.seed), planned.seconds):
            faults[planned.fault.name] += 1
        under_way.remove(planned.fault.name)


async def _one(cluster: ChaosCluster, fault: FaultKind, dice: random.Random, seconds: float) -> bool:
    """Whether the fault found a victim within its planned time."""
    loop = asyncio.get_running_loop()
    until = loop.time() + seconds
    while True:
        try:
            await fault.act(cluster, dice, seconds)
        except NotNow:
            if loop.time() >= until:
                return False
            await asyncio.sleep(LOOK_AGAIN_S)
        except Exception:  # the other faults go on, and the record so far is kept with the finding
            cluster.finding(f"the fault {fault.name!r} failed on its own:\n{traceback.format_exc()}")
            return False
        else:
            return True


async def _until_service_is_judged(cluster: ChaosCluster) -> None:
    """Prolong a run whose faults never left a majority healthy for long: isolate one member until the others have
    served. A run without a judged round fails.
    """
    if cluster.rounds_served:
        return
    cluster.network.heal()
    for node in cluster.nodes:
        if node.product is not node.plain:  # the rule exempts a member with a faked clock
            await machines.restart_as(cluster, node, node.plain, "the real time")
    isolated = random.Random(f"judged {cluster.seed}").randrange(len(cluster.nodes))
    isolation = asyncio.create_task(network.isolate(cluster, isolated, JUDGED_WITHIN_S))
    while not cluster.rounds_served and not isolation.done():  # noqa: ASYNC110 - a counter of another task
        await asyncio.sleep(POLL_S)
    isolation.cancel()
    await asyncio.wait([isolation])
    if not cluster.rounds_served:
        cluster.late(f"the rule of service was never judged: no majority served in {JUDGED_WITHIN_S:g} further seconds")


async def _served_again(cluster: ChaosCluster, crowd: Crowd) -> None:
    """Wait for some traffic after the last fault."""
    target = crowd.done + SERVED_AFTERWARDS
    try:
        async with asyncio.timeout(CONVERGES_WITHIN_S):
            while crowd.done < target:  # noqa: ASYNC110 - a counter of many clients
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        cluster.late(f"clients were not served after the last fault: {crowd.failures}")


async def _settle(cluster: ChaosCluster, clients: Clients) -> None:
    """Wait until each member accepts a write and has applied everything, and all leases have ended."""
    try:
        async with asyncio.timeout(CONVERGES_WITHIN_S):
            await machines.disarm(cluster)
            last = 0
            for node in cluster.nodes:
                last = max(last, await _put_until_accepted(cluster, node))
            await clients.collected(last)
            while not await _everyone_votes(cluster):  # noqa: ASYNC110 - the state of another process
                await asyncio.sleep(0.2)
    except TimeoutError:
        cluster.late(f"the cluster did not converge in {CONVERGES_WITHIN_S} s")
        cluster.note_processes()
        return
    try:
        async with asyncio.timeout(LEASES_END_WITHIN_S):
            while await _leases(cluster):  # noqa: ASYNC110 - the state of another process
                await asyncio.sleep(0.2)
    except TimeoutError:
        cluster.late(f"leases that nobody renews are still there: {await _leases(cluster)}")
    await _compare(cluster, clients)


async def _put_until_accepted(cluster: ChaosCluster, node: ChaosNode) -> int:
    request = rpc_pb2.PutRequest(key=b"final", value=node.name.encode())
    while True:
        try:
            return int((await cluster.call(node, request, 5.0)).header.revision)
        except grpc.RpcError as error:
            cluster.note(f"final put at {node.name}: {' '.join(refusal(error))}")
            if "space exceeded" in refusal(error)[1]:
                await machines.disarm(cluster)
        await asyncio.sleep(0.2)


async def _everyone_votes(cluster: ChaosCluster) -> bool:
    members = await cluster.members(cluster.nodes)
    return members is not None and len([m for m in members if not m.isLearner]) == len(cluster.nodes) == len(members)


async def _leases(cluster: ChaosCluster) -> list[int]:
    answer = await cluster.attempt(cluster.nodes[0], rpc_pb2.LeaseLeasesRequest(), 5.0)
    return [status.ID for status in answer.leases] if answer else [-1]


async def _compare(cluster: ChaosCluster, clients: Clients) -> None:
    """Check that all members have the same content at the last revision, by hash and key by key."""
    try:
        last = await _put_until_accepted(cluster, cluster.nodes[0])
        await clients.collected(last)
        hashes, contents = {}, {}
        for node in cluster.nodes:
            answer = await cluster.call(node, rpc_pb2.HashKVRequest(revision=last), 20.0)
            hashes[node.name] = (answer.hash, answer.compact_revision)
            read = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", serializable=True)
            contents[node.name] = [kv.SerializeToString() for kv in (await cluster.call(node, read, 20.0)).kvs]
    except grpc.RpcError as error:
        report = cluster.late if refusal(error)[0] == "DEADLINE_EXCEEDED" else cluster.finding
        report(f"a member does not answer in the end: {refusal(error)}")
        return
    if len(set(hashes.values())) > 1:
        cluster.finding(f"the hashes differ: {hashes}")
    first = contents[cluster.nodes[0].name]
    if any(content != first for content in contents.values()):
        cluster.finding("the contents differ")


TRACE: Final = "Traceback"
TRACE_CHARACTERS: Final = 3000


def _judge_failures(cluster: ChaosCluster, clients: Clients, also_expected: tuple[str, ...]) -> None:
    for text, count in clients.crowd.unexpected.items():
        if not text.startswith(also_expected):
            cluster.finding(f"{count} times an answer that nobody expects: {text}")
    for node in cluster.nodes:
        for line in processes.unexplained_kills(node):
            cluster.finding(f"{node.name} killed a service that no fault had paused: {line}")
        for line in node.log_path.read_text(errors="replace").splitlines():
            if TRACE in line:
                (cluster.note if node.may_trace else cluster.finding)(f"log of {node.name}: {line[:TRACE_CHARACTERS]}")
