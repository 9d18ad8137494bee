"""The rules for abandoned writes find planted violations, and accept what etcd may do."""

import pytest

from harness.checking.abandoned import Abandoned, Acknowledged, check_order, check_terms
from harness.checking.history import Change, Fate, Kind, Operation


def log_of(*values: bytes) -> list[Change]:
    return [Change(revision, b"k", value) for revision, value in enumerate(values, 2)]


@pytest.mark.parametrize(
    ("second_client", "values", "violations"),
    [(1, (b"old", b"new"), 0), (1, (b"new",), 0), (1, (b"new", b"old"), 1), (2, (b"new", b"old"), 0)],
)
def test_a_write_is_never_behind_a_later_one_of_its_connection(second_client, values, violations):
    old = Operation(1, Kind.PUT, b"k", b"old", 0, 0, 1, Fate.UNKNOWN)
    new = Operation(second_client, Kind.PUT, b"k", b"new", 0, 2, 3, Fate.DONE)
    assert len(list(check_order([new, old], log_of(*values)))) == violations


@pytest.mark.parametrize(
    ("values", "term_of_new", "violations"),
    [((b"old", b"new"), 3, 0), ((b"new",), 3, 0), ((b"new", b"old"), 2, 0), ((b"new", b"old"), 3, 1)],
)
def test_a_write_is_never_in_a_term_after_it_was_given_up(values, term_of_new, violations):
    acknowledged = [Acknowledged(values.index(b"new") + 2, term_of_new)]
    assert len(list(check_terms([Abandoned(b"old", 2)], acknowledged, log_of(*values)))) == violations
