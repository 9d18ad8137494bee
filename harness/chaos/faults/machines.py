"""Faults of machines: power cuts, disks that fail, fill up or respond slowly, and clocks that jump."""

from __future__ import annotations

import asyncio
import os
import random
import shutil
import subprocess
from collections.abc import Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from functools import cache, partial
from typing import Final

import grpc

from harness.chaos.cluster import ChaosCluster, ChaosNode
from harness.chaos.disks import why_no_disks
from harness.chaos.faults.registry import NotNow, anyone_free, fault, victim
from harness.nodes.cluster import Service, service_pids
from harness.nodes.servers import Product
from harness.programs.faketime import FAKED_WALL_CLOCK, FAKETIME_LIBRARY, time_namespaces
from quorate.proto import rpc_pb2

TRACER_ENDS_S: Final = 5.0
LOOK_AGAIN_S: Final = 1.0
BALLAST: Final = "ballast"


def _no_disks(cluster: ChaosCluster) -> str:
    return "" if cluster.has_disks else why_no_disks() or "this run has no disks of its own"


@fault("power failure of all nodes", _no_disks, weight=2)
async def power_failure(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    await lose_power(cluster, list(cluster.nodes), seconds if dice.random() < 0.3 else 0.0)


@fault("power failure of a node", _no_disks)
async def power_failure_of_one(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    await lose_power(cluster, [anyone_free(cluster, dice)], seconds)


async def lose_power(cluster: ChaosCluster, nodes: list[ChaosNode], seconds: float) -> None:
    async with AsyncExitStack() as stack:
        for node in nodes:
            await stack.enter_async_context(node.busy)
        cluster.note(f"power failure of {' '.join(node.name for node in nodes)}")
        await asyncio.gather(*(asyncio.to_thread(node.kill) for node in nodes))
        try:
            for node in nodes:
                if node.disk is not None:
                    await asyncio.to_thread(node.disk.cut_power)
            await asyncio.sleep(seconds)
        finally:
            for node in nodes:
                node.start()


@fault("full disk", _no_disks)
async def full_disk(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = anyone_free(cluster, dice)
    assert node.disk is not None
    ballast = node.disk.mount_point / BALLAST
    cluster.note(f"the disk of {node.name} is full")
    node.may_trace = True
    with node.may_end("full disk"):
        try:
            await asyncio.to_thread(_fill, str(ballast))
            await asyncio.sleep(seconds)
        finally:
            ballast.unlink(missing_ok=True)
            await asyncio.shield(disarm(cluster))  # as an operator would
    cluster.note(f"the disk of {node.name} has room")


def _fill(path: str) -> None:
    """Use up all free space, in ever smaller steps."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT)
    size, step = 0, 64 << 20
    try:
        while step >= 4096:
            try:
                os.posix_fallocate(descriptor, size, step)
                size += step
            except OSError:
                step //= 4
    finally:
        os.close(descriptor)


async def watch_room(cluster: ChaosCluster) -> None:
    """Disarm alarms that remain although all disks have space. Never returns.

    A power cut may bring back the ballast that had been removed before.
    """
    while True:
        await asyncio.sleep(LOOK_AGAIN_S)
        for node in cluster.nodes:
            if node.disk is not None and "full disk" not in node.stopped_by:
                (node.disk.mount_point / BALLAST).unlink(missing_ok=True)
        if not any("full" in why or "ENOSPC" in why for node in cluster.nodes for why in node.stopped_by):
            await disarm(cluster)


async def disarm(cluster: ChaosCluster) -> None:
    """Disarm all alarms of full disks on the members that answer."""
    request = rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.GET)
    for caller in cluster.callers.values():
        try:
            for alarm in (await caller.unary(request, 2.0)).alarms:
                off = rpc_pb2.AlarmRequest(
                    action=rpc_pb2.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm
                )
                await caller.unary(off, 2.0)
            return
        except grpc.RpcError:
            continue


# System calls that fail or take long


@cache
def why_no_injection() -> str:
    """Reason why faults cannot be injected into system calls here; empty if they can."""
    if shutil.which("strace") is None:
        return "strace is not installed"
    trial = ["strace", "-qq", "-o", "/dev/null", "-e", "inject=fdatasync:error=EIO", "true"]
    if subprocess.run(trial, capture_output=True, check=False, timeout=20).returncode:
        return "processes may not be traced"
    return ""


INJECTIONS: Final[Mapping[str, tuple[tuple[Service, ...], str]]] = {
    "EIO on sync": (("consensus", "storage"), "fdatasync,fsync:error=EIO:when={n}"),
    "EIO on write": (("consensus", "storage"), "pwrite64,write:error=EIO:when={n}"),
    "ENOSPC on write": (("consensus", "storage"), "pwrite64:error=ENOSPC:when={n}..{m}"),
    "slow sync": (("consensus", "storage"), "fdatasync,fsync:delay_exit={microseconds}"),
}


async def inject(name: str, cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    services, rule = INJECTIONS[name]
    node, service = await victim(cluster, dice), dice.choice(services)
    pids = service_pids(node, service)
    if not pids:
        raise NotNow
    first = dice.randrange(1, 40)
    rule = rule.format(n=first, m=first + dice.randrange(1, 30), microseconds=dice.randrange(10_000, 400_000))
    calls = rule.partition(":")[0]
    cluster.note(f"{name}: {service} of {node.name}, {rule}")
    node.stopped_by.append(name)
    node.may_trace = node.may_trace or "slow" not in name
    command = ["strace", "-f", "-qq", "-o", "/dev/null", "-p", str(pids[0]), f"--trace={calls}", f"--inject={rule}"]
    tracer = await asyncio.create_subprocess_exec(*command, stderr=asyncio.subprocess.DEVNULL)
    try:
        await asyncio.sleep(seconds)
    finally:
        await _ended(tracer)
        cluster.note(f"{name} is over")
        if name.startswith("ENOSPC"):
            await disarm(cluster)
        node.stopped_by.remove(name)


async def _ended(tracer: asyncio.subprocess.Process) -> None:
    """Wait for the tracer. It may hang if its target was stopped or killed at the wrong moment; a kill frees it."""
    for end in (tracer.terminate, tracer.kill):
        with suppress(ProcessLookupError, TimeoutError):
            if tracer.returncode is None:
                end()
            await asyncio.wait_for(tracer.wait(), TRACER_ENDS_S)
            return


for _name in INJECTIONS:
    fault(_name, lambda _: why_no_injection())(partial(inject, _name))


# Clocks


@fault("wall clock jumps at a restart", lambda _: "" if FAKETIME_LIBRARY else "libfaketime is not installed")
async def wall_clock(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = anyone_free(cluster, dice)
    jump_s = dice.choice((-86_400, -3600, -5, 5, 3600, 86_400 * 30))
    faked = {**FAKED_WALL_CLOCK, "FAKETIME": f"{jump_s:+d}"}
    node.may_trace = True
    product = replace(node.plain, environment={**node.plain.environment, **faked})
    await restart_as(cluster, node, product, f"{jump_s:+d} s")


@fault("monotonic clock jumps at a restart", lambda _: "" if time_namespaces() else "time namespaces take root")
async def monotonic_clock(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = anyone_free(cluster, dice)
    jump_s = str(dice.choice((1000, 86_400, 86_400 * 100)))
    elsewhere = ("unshare", "--time", "--monotonic", jump_s, "--boottime", jump_s)
    product = replace(node.plain, command=(*elsewhere, *node.plain.command))
    await restart_as(cluster, node, product, f"monotonic +{jump_s} s")


async def restart_as(cluster: ChaosCluster, node: ChaosNode, product: Product, what: str) -> None:
    """Kill the node and start it as this product. `what` describes its clock."""
    async with node.busy:
        cluster.note(f"restart {node.name} with its clock at {what}")
        await asyncio.to_thread(node.kill)
        node.product = product
        node.start()
