"""Faults of processes, power and clocks."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.system.world import SECOND

MINUTE: Final = 60 * SECOND
PARTS: Final = ("consensus", "storage", "watch", "api")


def kill(part: str) -> Callable[[Attack], None]:
    return lambda attack: attack.node.kill(part)


def die_at_a_step(attack: Attack) -> None:
    host = attack.rng.choice(attack.node.hosts)
    host.process.steps_left = attack.rng.randint(1, 20)


def power_loss_at_a_step(attack: Attack) -> None:
    node = attack.node
    process = node.consensus.process
    process.steps_left = attack.rng.randint(1, 12)
    told = process.on_end

    def ended(why: BaseException | None) -> None:
        process.on_end = told
        told(why)
        if not attack.cluster.world_calm:
            node.crash(True, attack.duration)

    process.on_end = ended


def stop_a_process(attack: Attack) -> None:
    attack.stop(attack.rng.choice(attack.node.hosts).process)


def stop_node(attack: Attack, node: SimNode) -> None:
    for host in node.hosts:
        attack.stop(host.process)


def stop_storage_of_the_leader(attack: Attack) -> None:
    """Stops one storage at a time, long enough that the other members have to continue without it."""
    processes = [node.storage.process for node in attack.cluster.members()]
    if not any(process.paused_until > attack.world.now for process in processes):
        attack.stop(attack.leader().storage.process, MINUTE)


def power_loss_of_all(attack: Attack) -> None:
    for node in attack.cluster.members():
        node.crash(True, attack.duration + attack.rng.randrange(SECOND))


def clock_drift(attack: Attack) -> None:
    node = attack.node
    node.clock.change(attack.rng.choice((0.5, 0.8, 0.95, 1.05, 1.2, 2.0)))
    rearm(node)

    def undo() -> None:
        node.clock.change(1.0)
        rearm(node)

    attack.later(undo)


def clock_jump(attack: Attack) -> None:
    node = attack.node
    node.clock.change(node.clock.rate, attack.duration)
    rearm(node)


def rearm(node: SimNode) -> None:
    for loop in (node.consensus.loop, node.api.loop):
        if loop is not None:
            loop.arm()
