"""The seeds of random tests. `QUORATE_SEED=n` replaces every one of them; a failed test prints its own.

A test gets its seed in one of three ways:

    @pytest.mark.parametrize("seed", range(20))    many known seeds; QUORATE_SEEDS=n changes their number
    seeds.fixed(7)                                 one known seed
    seeds.drawn()                                  another seed in each run of the tests

Hypothesis uses `fixed(0)`.
"""

import os
import random
from typing import Final

VARIABLE: Final = "QUORATE_SEED"
COUNT_VARIABLE: Final = "QUORATE_SEEDS"
DRAWN_VARIABLE: Final = "QUORATE_DRAWN_SEED"  # hands the seed of a run to its workers and to its repetition

used: Final[list[int]] = []  # handed out since the current test began


def fixed(default: int) -> int:
    """The given seed, else the default."""
    used.append(int(os.environ.get(VARIABLE) or default))
    return used[-1]


def drawn() -> int:
    """The given seed, else the one that was drawn for this run. Child processes inherit it."""
    return fixed(int(os.environ.setdefault(DRAWN_VARIABLE, str(random.SystemRandom().randrange(1 << 30)))))


def series(default: range) -> range:
    """The given seed alone, else the default series with the given length."""
    if given := os.environ.get(VARIABLE):
        return range(int(given), int(given) + 1)
    return range(default.start, default.start + int(os.environ.get(COUNT_VARIABLE) or len(default)))
