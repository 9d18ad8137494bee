"""The plan of an upgrade under faults."""

import random

import pytest

from harness.chaos.versions import journey


@pytest.mark.parametrize("count", [1, 3, 5])
def test_each_step_changes_one_member_and_all_are_upgraded(count: int) -> None:
    for seed in range(50):
        new: set[int] = set()
        sizes = []
        for number, is_new in journey(random.Random(seed), count):
            assert is_new != (number in new)
            new ^= {number}
            sizes.append(len(new))
        assert (count, count - 1) == (max(sizes), sizes[-1])
