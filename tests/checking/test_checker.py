"""The checker itself: a correct history passes, and every planted violation is found."""

import os
import time

import pytest

from harness.checking.checker import check
from harness.checking.history import Change, Fate, Kind, Operation
from tests.checking.histories import lawful

GROWTH_MAX = 25
ATTEMPTS = 3


@pytest.mark.parametrize("seed", range(20))
def test_a_correct_history_has_no_violation(seed: int) -> None:
    operations, log = lawful(seed, 500)
    assert [] == check(operations, log)


def first(operations: list[Operation], *kinds: Kind, succeeded: bool | None = None) -> int:
    """Index of an acknowledged operation in the middle of the history."""
    start = len(operations) // 2
    for number, op in enumerate(operations[start:], start):
        if op.kind in kinds and op.fate is Fate.DONE and (succeeded is None or op.succeeded is succeeded):
            return number
    raise AssertionError("no such operation")


def lose_a_write(ops: list[Operation], log: list[Change]) -> None:
    lost = ops[first(ops, Kind.PUT)].revision
    position = next(i for i, change in enumerate(log) if change.revision == lost)
    log[position] = log[position]._replace(value=b"something else")


def make_a_hole(ops: list[Operation], log: list[Change]) -> None:
    del log[len(log) // 2]


def write_twice(ops: list[Operation], log: list[Change]) -> None:
    log.append(Change(log[-1].revision + 1, b"k0", ops[first(ops, Kind.PUT)].value))


def write_what_was_refused(ops: list[Operation], log: list[Change]) -> None:
    number = first(ops, Kind.PUT)
    ops[number] = ops[number]._replace(fate=Fate.REFUSED)


def read_stale(ops: list[Operation], log: list[Change]) -> None:
    """The answer is correct for its revision, but the revision is too old for the time of the read."""
    number = first(ops, Kind.GET)
    old = ops[first(ops[: number // 2] or ops, Kind.GET)]
    ops[number] = ops[number]._replace(
        key=old.key, revision=old.revision, seen_value=old.seen_value, seen_mod_revision=old.seen_mod_revision
    )


def read_from_the_future(ops: list[Operation], log: list[Change]) -> None:
    number = first(ops, Kind.GET)
    ops[number] = ops[number]._replace(revision=log[-1].revision + 1)


def read_a_wrong_value(ops: list[Operation], log: list[Change]) -> None:
    number = first(ops, Kind.GET)
    ops[number] = ops[number]._replace(seen_value=b"never")


def swap_wrongly(ops: list[Operation], log: list[Change]) -> None:
    number = first(ops, Kind.CAS, succeeded=True)
    ops[number] = ops[number]._replace(expected=ops[number].expected + 1)


def refuse_a_swap_that_held(ops: list[Operation], log: list[Change]) -> None:
    number = first(ops, Kind.CAS, succeeded=False)
    ops[number] = ops[number]._replace(expected=ops[number].seen_mod_revision)


def delete_twice(ops: list[Operation], log: list[Change]) -> None:
    number = first(ops, Kind.DELETE, succeeded=True)
    ops[number] = ops[number]._replace(succeeded=False)


def order_a_write_before_the_past(ops: list[Operation], log: list[Change]) -> None:
    """Move an acknowledged write to a time far behind later revisions."""
    number = first(ops, Kind.PUT)
    ops[number] = ops[number]._replace(invoked_ns=10**9, returned_ns=10**9 + 1)


def go_back_on_a_connection(ops: list[Operation], log: list[Change]) -> None:
    stale = [i for i, op in enumerate(ops) if op.kind is Kind.STALE_GET]
    old, number = ops[stale[0]], stale[-1]
    earlier = ops[number]._replace(invoked_ns=ops[number].invoked_ns - 1)
    ops.insert(number, earlier)
    ops[number + 1] = old._replace(client=earlier.client, invoked_ns=earlier.invoked_ns + 1)


def delete_what_nobody_deleted(ops: list[Operation], log: list[Change]) -> None:
    sent = sum(op.kind is Kind.DELETE for op in ops)
    for _ in range(sent + 1):
        log.append(Change(log[-1].revision + 1, b"k0", None))


PLANTS = [
    lose_a_write, make_a_hole, write_twice, write_what_was_refused, read_stale, read_from_the_future,
    read_a_wrong_value, swap_wrongly, refuse_a_swap_that_held, delete_twice, order_a_write_before_the_past,
    go_back_on_a_connection, delete_what_nobody_deleted,
]  # fmt: skip


@pytest.mark.parametrize("plant", PLANTS)
@pytest.mark.parametrize("seed", range(3))
def test_a_planted_violation_is_found(plant: object, seed: int) -> None:
    assert callable(plant)
    operations, log = lawful(seed, 600)
    plant(operations, log)
    assert [] != check(operations, log)


def put_together(second_revision: int) -> tuple[list[Operation], list[Change]]:
    """A transaction of unknown fate that put two keys."""
    puts = [Operation(1, Kind.PUT, b"k%d" % n, b"part %d" % n, 0, 10, 20, Fate.UNKNOWN) for n in range(2)]
    log = [Change(2, b"k0", b"part 0"), Change(second_revision, b"k1", b"part 1")]
    return puts, log[: 2 if second_revision else 1]


def test_the_puts_of_a_transaction_have_one_revision() -> None:
    assert [] == check(*put_together(2))


@pytest.mark.parametrize("second_revision", [0, 3])
def test_a_torn_transaction_is_found(second_revision: int) -> None:
    assert [] != check(*put_together(second_revision))


def test_a_read_of_the_past_returns_the_old_state() -> None:
    log = [Change(2, b"k", b"old"), Change(3, b"k", b"new")]
    puts = [
        Operation(1, Kind.PUT, b"k", b"old", 0, 1, 2, Fate.DONE, 2),
        Operation(1, Kind.PUT, b"k", b"new", 0, 3, 4, Fate.DONE, 3),
    ]
    read = Operation(1, Kind.PAST_GET, b"k", b"", 2, 5, 6, Fate.DONE, 3, False, b"old", 2)
    assert [] == check([*puts, read], log)
    assert [] != check([*puts, read._replace(seen_value=b"new", seen_mod_revision=3)], log)
    assert [] != check([*puts, read._replace(revision=2)], log)


def test_ten_times_the_operations_cost_about_ten_times_as_much() -> None:
    """`QUORATE_OPERATIONS=1000000` checks a million."""
    count = int(os.environ.get("QUORATE_OPERATIONS", "100000"))
    assert judging_s(count) < GROWTH_MAX * judging_s(count // 10)


def judging_s(count: int) -> float:
    """Processor time of the quickest attempt, because other processes slow down some of them."""
    operations, log = lawful(1, count)
    took_s = []
    for _ in range(ATTEMPTS):
        started = time.process_time()
        assert [] == check(operations, log)
        took_s.append(time.process_time() - started)
    return min(took_s)
