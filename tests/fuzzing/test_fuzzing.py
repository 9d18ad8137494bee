"""Reads all stored inputs again, and gives each target new ones for about a second."""

import itertools
import random
import time
from collections import Counter
from collections.abc import Iterator

import pytest

from harness import seeds
from harness.fuzzing import targets
from harness.fuzzing.mutation import mutated
from harness.fuzzing.targets import Target

SECONDS = 1.0
SEED = seeds.fixed(6)
INPUTS_MAX = 2_000


@pytest.fixture(scope="module", params=targets.IN_PROCESS)
def target(request: pytest.FixtureRequest) -> Iterator[Target]:
    found = targets.target(request.param)
    with found.world():
        yield found


def test_stored_inputs_have_no_finding(target: Target) -> None:
    inputs = [*target.seeds(), *(path.read_bytes() for path in targets.kept(target.name))]
    outcomes = Counter(target.run(data) for data in inputs)
    assert outcomes[True], "none of the good ones was read"
    assert outcomes[True] + outcomes[False] == len(inputs)


def test_a_second_of_new_inputs_has_no_finding(target: Target) -> None:
    ends_at = time.monotonic() + SECONDS
    outcomes: Counter[bool | None] = Counter()
    for number, data in enumerate(itertools.islice(fresh(target), INPUTS_MAX)):
        try:
            outcomes[target.run(data)] += 1
        except Exception as finding:
            raise AssertionError(f"seed {SEED}, input {number}: {data!r}") from finding
        if time.monotonic() > ends_at:
            break
    assert outcomes.total() > 0
    assert outcomes.keys() <= {True, False}


def test_some_new_inputs_are_accepted_and_some_rejected(target: Target) -> None:
    seen: set[bool | None] = set()
    for data in itertools.islice(fresh(target), INPUTS_MAX):
        seen.add(target.run(data))
        if len(seen) == 2:
            break
    assert seen == {True, False}


def fresh(target: Target) -> Iterator[bytes]:
    """The inputs of one seed."""
    return mutated(random.Random(SEED), [*target.seeds(), *(path.read_bytes() for path in targets.kept(target.name))])


def test_a_seed_always_gives_the_same_inputs() -> None:
    rows = [list(itertools.islice(mutated(random.Random(5), [b"seed", b"other"]), 100)) for _ in range(2)]
    assert rows[0] == rows[1]


def test_every_part_of_the_corpus_has_a_target() -> None:
    assert {path.name for path in targets.CORPUS.iterdir()} <= set(targets.NAMES)
