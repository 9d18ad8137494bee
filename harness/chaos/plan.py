"""The plan of faults, drawn from the seed before the run, so that a seed always gives the same plan."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from harness.chaos.faults.registry import FaultKind

LANES: Final = (2, 3, 4)  # highest number of concurrent faults
SHARE: Final = (0.4, 0.7, 1.0)  # of all kinds, for one run: some mixtures would never occur if each run used all kinds
SECONDS: Final = (0.3, 5.0)
PAUSE_S: Final = (0.0, 6.0)
# Some runs have one fault at a time, but a long one, during which the other members have to serve (`service_rule.py`).
ALONE: Final = 0.25
ALONE_SECONDS: Final = (20.0, 60.0)
ALONE_PAUSE_S: Final = (2.0, 10.0)
OPENING: Final = "--join --replace"


@dataclass(frozen=True, slots=True)
class Planned:
    """One planned fault. Times are in seconds from the start of the run."""

    begins: float
    seconds: float
    fault: FaultKind
    seed: str  # for the fault's own random generator


def draw(seed: int, seconds: float, faults: Sequence[FaultKind]) -> list[list[Planned]]:
    """The faults of each lane, in order. Lanes run concurrently."""
    dice = random.Random(f"plan {seed}")
    wanted = max(3, round(len(faults) * dice.choice(SHARE)))
    chosen = dice.sample(list(faults), min(wanted, len(faults)))
    drawn = _without_favourites(chosen, dice)
    lanes = []
    lengths, pauses, count = SECONDS, PAUSE_S, dice.choice(LANES)
    if random.Random(f"alone {seed}").random() < ALONE:
        lengths, pauses, count = ALONE_SECONDS, ALONE_PAUSE_S, 1
    for lane in range(count):
        planned: list[Planned] = []
        now = dice.uniform(0.5, 3.0)
        while now < seconds - 1.0:
            lasts = min(dice.uniform(*lengths), seconds - now)
            planned.append(Planned(now, lasts, next(drawn), f"{seed} {lane} {len(planned)}"))
            now += lasts + dice.uniform(*pauses)
        lanes.append(planned)
    return lanes


def with_opening(seed: int, lanes: list[list[Planned]], faults: Sequence[FaultKind]) -> list[list[Planned]]:
    """Begin a run of an odd seed and concurrent faults with OPENING, in a lane of its own.

    Only one member is renewed at a time, so in a short run such a fault rarely finds its turn by chance.
    """
    opening = [Planned(0.0, SECONDS[1], fault, f"{seed} opening") for fault in faults if fault.name == OPENING]
    return [*lanes, opening] if seed % 2 and len(lanes) > 1 else lanes


def _without_favourites(chosen: Sequence[FaultKind], dice: random.Random) -> Iterator[FaultKind]:
    """Endless rounds in which each kind occurs `weight` times, so that no kind is missing from a run by chance."""
    while True:
        round_ = [fault for fault in chosen for _ in range(fault.weight)]
        dice.shuffle(round_)
        yield from round_
