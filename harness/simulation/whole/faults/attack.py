"""One fault in progress, and the means that all kinds of fault share."""

from __future__ import annotations

import random
from collections.abc import Callable, Coroutine
from typing import Any

from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.plan import Fault
from harness.simulation.whole.system.scripts import start
from harness.simulation.whole.system.world import Process


class Attack:
    """One fault in progress."""

    def __init__(self, cluster: SimCluster, fault: Fault) -> None:
        self.cluster = cluster
        self.world = cluster.world
        self.rng = random.Random(fault.seed)
        self.duration = fault.duration
        self.node: SimNode = self.rng.choice(cluster.members())

    def later(self, undo: Callable[[], None]) -> None:
        """Call `undo` when the fault ends, unless all faults have ended before."""
        self.world.after(self.duration, lambda: None if self.cluster.world_calm else undo())

    def change(self, owner: object, name: str, value: object, usual: object) -> None:
        """Give an attribute another value until the fault ends."""
        assert hasattr(owner, name)
        setattr(owner, name, value)
        self.later(lambda: setattr(owner, name, usual))

    def follow(self, script: Coroutine[Any, Any, None]) -> None:
        """Run the steps of the fault, unless all faults end before."""
        start(script, lambda: self.cluster.world_calm)

    def some_nodes(self) -> list[SimNode]:
        """A group of at least one and at most half of the members."""
        members = self.cluster.members()
        return self.rng.sample(members, self.rng.randint(1, max(1, len(members) // 2)))

    def leader(self) -> SimNode:
        return self.cluster.leader() or self.node

    def cut(self, senders: list[SimNode], receivers: list[SimNode]) -> None:
        if self.cluster.is_resting:
            return
        until = self.world.now + self.duration
        for sender in senders:
            for receiver in receivers:
                if sender is not receiver:
                    self.cluster.network.cut[sender.number, receiver.number] = until

    def split(self, group: list[SimNode], one_way: bool = False) -> None:
        others = [node for node in self.cluster.members() if node not in group]
        self.cut(group, others)
        if not one_way:
            self.cut(others, group)

    def stop(self, process: Process, duration: int | None = None) -> None:
        if self.cluster.is_resting:
            return
        process.paused_until = max(process.paused_until, self.world.now + (duration or self.duration))
