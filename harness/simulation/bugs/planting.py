"""Decorators that turn a faulty function into a planted bug, and the bank of these bugs for whole clusters.

Each mistake was made in reality: by etcd (with its issue number), by other systems, or here.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import wraps
from typing import Any, Final

import pytest

from harness.simulation.whole.plan import WIDE, Links
from harness.simulation.whole.system.world import MS

Patch = pytest.MonkeyPatch
Plant = Callable[[Patch], None]

KEYS: Final = ("keys", "keys", "transactions")
LEASES: Final = ("leases", "leases", "leases", "locks")
WATCH: Final = ("keys", "transactions", "watch", "watch", "watch")

POWER: Final = ("power loss of a node", "power loss at a step", "power loss of all")
RESTARTS: Final = ("kill storage", "crash a node")
BEHIND: Final = ("full database", "kill storage")
ELECTIONS: Final = ("isolate the leader", "campaign", "kill consensus", "partition")
NARROW: Final = Links(1, 5 * MS, 64)


@dataclass(slots=True)
class Bug:
    """One mistake, and the run that detects it. As a decorator, it enters a plant into `BUGS`."""

    origin: str
    seed: int  # known to detect it
    kinds: tuple[str, ...] = ("leader transfer",)  # of faults
    clients: tuple[str, ...] = KEYS
    nodes: int = 0
    users: str = ""
    links: Links = WIDE
    seconds: int = 6
    catchup_entries: int = 0  # entries that the log keeps for lagging members; 0: as drawn
    think: int = 20 * MS  # of each client between two calls
    is_far: bool = False  # the members are a second apart, there and back
    says: str = ""  # part of the violation, if the bug is meant for one rule
    plant: Plant = lambda _patch: None

    def __call__(self, plant: Plant) -> Plant:
        self.plant = plant
        BUGS[plant.__name__] = self
        return plant


BUGS: Final[dict[str, Bug]] = {}


def instead_of(owner: object, name: str) -> Callable[[Callable[..., Any]], Plant]:
    """Make a plant that replaces a function of a class or module with the decorated one."""
    return lambda faulty: wraps(faulty)(lambda patch: patch.setattr(owner, name, faulty))


def around(owner: object, name: str) -> Callable[[Callable[..., Any]], Plant]:
    """Like `instead_of`, but the decorated function gets the original as its first argument."""

    def plant(patch: Patch, faulty: Callable[..., Any]) -> None:
        original = getattr(owner, name)
        patch.setattr(owner, name, lambda *arguments, **named: faulty(original, *arguments, **named))

    return lambda faulty: wraps(faulty)(lambda patch: plant(patch, faulty))
