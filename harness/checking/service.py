"""The rule of service: while a majority is healthy and connected, each of its members serves a write and a linearizable
read in seconds.

A rejected request is always safe, so no other rule demands service. Faults of the other members must not matter.
Members are numbers here, and times are of any one clock.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from itertools import combinations, permutations
from typing import Protocol

Pair = tuple[int, int]


@dataclass(frozen=True, slots=True)
class Sight:
    """The members and their links at one moment."""

    members: Collection[int]
    well: frozenset[int]  # healthy voters
    cut: frozenset[Pair] = frozenset()  # links that carry nothing
    poor: frozenset[Pair] = frozenset()  # links that are slow or lossy

    def majority(self, voters: int) -> frozenset[int]:
        """The largest healthy majority of so many voters whose members have the same links; empty if there is none."""
        for count in range(len(self.well) - voters // 2):
            for away in combinations(sorted(self.well), count):
                if self._is_connected(group := self.well - {*away}):
                    return group
        return frozenset()

    def _is_connected(self, group: frozenset[int]) -> bool:
        """Whether all links within the group work, and each other member is connected to all of it or to none."""
        if any(pair in self.cut or pair in self.poor for pair in permutations(group, 2)):
            return False
        for other in set(self.members) - group:
            pairs = [pair for member in group for pair in ((other, member), (member, other))]
            if any(pair in self.poor for pair in pairs) or len({pair in self.cut for pair in pairs}) > 1:
                return False
        return True


class Question(Protocol):
    """The calls to one member, repeated until it has served."""

    def done(self) -> bool: ...
    def cancel(self) -> object: ...


class ServiceRule:
    """Asks the members of a majority for service once they have been healthy for `settle`, again and again."""

    def __init__(self, ask: Callable[[int], Question], settle: float, answer_within: float) -> None:
        self.attempts = 0  # rounds that have begun
        self.rounds = 0  # in which all members of the majority served
        self._ask = ask
        self._settle = settle
        self._answer_within = answer_within
        self._well: frozenset[int] = frozenset()  # healthy since `_since` without a break
        self._since = 0.0
        self._asked = 0.0
        self._questions: dict[int, Question] = {}

    def look(self, now: float, majority: frozenset[int], voters: int) -> list[int]:
        """Judge the state at `now`. Returns the members that should have served and did not."""
        self._well &= majority
        if 2 * len(self._well) <= voters:
            self._begin(now, majority)
        elif now - self._since >= self._settle:
            if not self._questions:
                self.attempts += 1
                self._asked = now
                self._questions = {member: self._ask(member) for member in sorted(self._well)}
            late = [member for member in sorted(self._well) if not self._questions[member].done()]
            if not late:
                self.rounds += 1
                self._begin(now, majority)
            elif now - self._asked > self._answer_within:
                self._begin(now, majority)
                return late
        return []

    def close(self) -> None:
        """End all questions."""
        for question in self._questions.values():
            question.cancel()
        self._questions = {}

    def _begin(self, now: float, majority: frozenset[int]) -> None:
        self.close()
        self._well, self._since = majority, now
