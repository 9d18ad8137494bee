"""Faults of the network and of the sockets inside a node."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from itertools import combinations

from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.system.bus import buses


def ring_partition(attack: Attack) -> None:
    """Each node reaches only its two neighbours."""
    members = attack.cluster.members()
    size = len(members)
    for one, other in combinations(range(size), 2):
        if (other - one) % size not in (1, size - 1):
            attack.cut([members[one]], [members[other]])
            attack.cut([members[other]], [members[one]])


def bridge_partition(attack: Attack) -> None:
    """Two halves share only one node."""
    members = attack.cluster.members()
    attack.rng.shuffle(members)
    half = len(members) // 2
    attack.cut(members[:half], members[half + 1 :])
    attack.cut(members[half + 1 :], members[:half])


def clog(attack: Attack, group: list[SimNode], until: int) -> None:
    for node in group:
        for other in attack.cluster.members():
            if node is not other and not attack.cluster.is_resting:
                attack.cluster.network.clogged[node.number, other.number] = until
                attack.cluster.network.clogged[other.number, node.number] = until


def swizzle(attack: Attack) -> None:
    """Links are clogged one by one and released in another order (FoundationDB)."""
    nodes = attack.some_nodes()
    for node in nodes:
        until = attack.world.now + attack.rng.randrange(2 * attack.duration)
        attack.world.after(attack.rng.randrange(attack.duration), clog, attack, [node], until)


def weather(**changes: object) -> Callable[[Attack], None]:
    def change(attack: Attack) -> None:
        network, usual = attack.cluster.network, attack.cluster.plan.weather
        network.weather = replace(network.weather, **changes)  # type: ignore[arg-type]

        def undo() -> None:
            network.weather = replace(network.weather, **{name: usual[name] for name in changes})

        attack.later(undo)

    return change


def slow_links_inside(attack: Attack) -> None:
    attack.change(buses[0], "slowness", attack.rng.choice((10, 300)), usual=1)
