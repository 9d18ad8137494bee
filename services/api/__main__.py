"""PROCESS api: settings, sockets, the ring, the calls, the listener. `python -m quorate.api`."""

from __future__ import annotations

import asyncio
from math import inf
from typing import Final

import quorate.node.process.lean_protobuf  # noqa: F401 - before protobuf is imported
from quorate.api import assembly
from quorate.api.calls.dispatch import NodeCalls
from quorate.api.calls.readiness import wait_joined
from quorate.api.calls.ring import Ring
from quorate.api.metrics import tracing
from quorate.api.port.listener import Listener, ListenSocket
from quorate.node.process import lifecycle, memory, scoreboard
from quorate.node.settings.config import Config

ACCEPT_S: Final = 5.0  # of a start, during which connections wait in the backlog; a usual start joins sooner
NEIGHBOURS_S: Final = 1.0  # between two checks of the other processes
RELEASE_S: Final = 30.0
GRACE_S: Final = 5.0  # for calls in progress at shutdown


async def main(config: Config) -> None:
    """Run the process. Clients can connect from the start and are served once the node is ready."""
    stop = lifecycle.stop_event()
    sockets = assembly.client_sockets(config)
    number = lifecycle.worker_number()
    config.run_path.mkdir(mode=0o700, parents=True, exist_ok=True)
    ring = assembly.make_ring(config, number)
    expiry = assembly.client_expiry(config)
    watches = assembly.make_watches(ring)
    calls = assembly.make_calls(config, ring, watches)
    last_spans = tracing.trace(calls, config) if config.enable_distributed_tracing else None
    listener = assembly.make_listener(config, ring, calls, watches, expiry)
    try:
        async with asyncio.TaskGroup() as tasks:
            clocks = [tasks.create_task(listener.run_clock()), tasks.create_task(ring.fail())]
            if expiry is not None and number == 0:
                clocks.append(tasks.create_task(expiry.watch()))
            clocks.append(tasks.create_task(follow_neighbours(ring, calls)))
            clocks.append(tasks.create_task(release_memory()))
            clocks.append(tasks.create_task(serve(config, ring, listener, sockets)))
            await stop.wait()
            for clock in clocks:
                clock.cancel()
        await listener.close(GRACE_S)
    finally:
        ring.close()
        if last_spans is not None:
            await asyncio.to_thread(last_spans)


async def serve(config: Config, ring: Ring, listener: Listener, sockets: list[ListenSocket]) -> None:
    """Accept clients. Until the member has joined, answer HTTP only and report no readiness."""
    listener.grpc.calls.has_joined = False
    timeout_ms = config.wait_cluster_ready_timeout

    async def join() -> None:
        await wait_joined(ring, timeout_ms / 1000 if timeout_ms > 0 else inf)
        listener.admit_calls()

    async with asyncio.TaskGroup() as tasks:
        await asyncio.wait([tasks.create_task(join())], timeout=ACCEPT_S)
        served = [(one, await listener.serve(one)) for one in sockets]
        for one, address in served:
            assembly.announce_metrics(one, address)
    for one, address in served:
        assembly.announce_clients(one, address)
    if lifecycle.worker_number() == 0:
        lifecycle.ready_to_serve(config)


async def follow_neighbours(ring: Ring, calls: NodeCalls) -> None:
    """Follow which processes of the node hang. Raises BrokenLink if a frame of one is missing."""
    while True:
        ring.check_gaps()
        calls.note_hung(scoreboard.hung())
        await asyncio.sleep(NEIGHBOURS_S)


async def release_memory() -> None:
    """Return the memory of large answers to the system. It would stay with this process."""
    while True:
        await asyncio.sleep(RELEASE_S)
        memory.release()


if __name__ == "__main__":
    lifecycle.run("api", main)
