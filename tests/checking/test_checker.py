"""The checker itself: a correct history passes, every planted violation is found, and a general search for a
linearization agrees on small histories.
"""

import os
import random
import time

import pytest

from harness.checking.checker import check
from harness.checking.history import Change, Fate, Kind, Operation
from harness.checking.wgl import is_linearizable

GROWTH_MAX = 25
ATTEMPTS = 3


def lawful(seed: int, count: int, clients: int = 5) -> tuple[list[Operation], list[Change]]:
    """A history of `clients` with overlapping calls that take effect between invocation and return."""
    dice = random.Random(seed)
    log: list[Change] = []
    state: dict[bytes, tuple[bytes, int]] = {}
    operations: list[Operation] = []
    free = [0] * clients
    for number in range(count):
        now = 10 * (number + 1)
        client = min(range(clients), key=free.__getitem__)
        invoked, returned = max(free[client], now - dice.randrange(40)) + 1, now + dice.randrange(40)
        invoked = min(invoked, now)
        free[client] = returned
        key, value = b"k%d" % dice.randrange(5), b"v%d" % number
        kind = dice.choice(list(Kind))
        fate = Fate.UNKNOWN if kind in (Kind.PUT, Kind.CAS) and dice.random() < 0.05 else Fate.DONE
        held_value, held = state.get(key, (None, 0))
        expected = held if dice.random() < 0.7 else held + 1
        succeeded = kind is Kind.PUT or (kind is Kind.CAS and expected == held) or (kind is Kind.DELETE and held > 0)
        revision = (log[-1].revision if log else 1) + succeeded
        expected = revision if kind is Kind.PAST_GET else expected
        if succeeded:
            written = None if kind is Kind.DELETE else value
            log.append(Change(revision, key, written))
            if written is None:
                del state[key]
            else:
                state[key] = (written, revision)
        reads = kind in (Kind.GET, Kind.STALE_GET, Kind.PAST_GET) or (kind is Kind.CAS and not succeeded)
        operations.append(
            Operation(
                client, kind, key, value if kind in (Kind.PUT, Kind.CAS) else b"", expected, invoked, returned, fate,
                revision, succeeded and kind is not Kind.PUT, held_value if reads else None, held if reads else 0,
            )
        )  # fmt: skip
    return operations, log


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


def read_stale(ops: list[Operation], log: list[Change]) -> None:
    """The answer is correct for its revision, but the revision is too old for the time of the read."""
    number = first(ops, Kind.GET)
    old = ops[first(ops[: number // 2] or ops, Kind.GET)]
    ops[number] = ops[number]._replace(
        key=old.key, revision=old.revision, seen_value=old.seen_value, seen_mod_revision=old.seen_mod_revision
    )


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


PLANTS = [lose_a_write, make_a_hole, write_twice, read_stale, go_back_on_a_connection, delete_what_nobody_deleted]


@pytest.mark.parametrize("plant", PLANTS)
@pytest.mark.parametrize("seed", range(3))
def test_a_planted_violation_is_found(plant: object, seed: int) -> None:
    assert callable(plant)
    operations, log = lawful(seed, 600)
    plant(operations, log)
    assert [] != check(operations, log)


# The kind of an acknowledged operation, whether it succeeded, and its wrong fields, given it and the last revision.
WRONG_ANSWERS = {
    "refused and written": (Kind.PUT, None, lambda op, last: {"fate": Fate.REFUSED}),
    "written before its time": (Kind.PUT, None, lambda op, last: {"invoked_ns": 10**9, "returned_ns": 10**9 + 1}),
    "read from the future": (Kind.GET, None, lambda op, last: {"revision": last + 1}),
    "read a wrong value": (Kind.GET, None, lambda op, last: {"seen_value": b"never"}),
    "swapped wrongly": (Kind.CAS, True, lambda op, last: {"expected": op.expected + 1}),
    "refused a swap that held": (Kind.CAS, False, lambda op, last: {"expected": op.seen_mod_revision}),
    "deleted twice": (Kind.DELETE, True, lambda op, last: {"succeeded": False}),
}


@pytest.mark.parametrize("name", WRONG_ANSWERS)
@pytest.mark.parametrize("seed", range(3))
def test_a_wrong_answer_is_found(name: str, seed: int) -> None:
    kind, succeeded, wrong = WRONG_ANSWERS[name]
    operations, log = lawful(seed, 600)
    number = first(operations, kind, succeeded=succeeded)
    operations[number] = operations[number]._replace(**wrong(operations[number], log[-1].revision))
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


def without_stale_reads(operations: list[Operation]) -> list[Operation]:
    return [op for op in operations if op.kind is not Kind.STALE_GET]


@pytest.mark.parametrize("seed", range(60))
def test_a_correct_history_can_be_linearized(seed: int) -> None:
    operations, log = lawful(seed, 60)
    assert [] == check(operations, log)
    assert is_linearizable(without_stale_reads(operations))


@pytest.mark.parametrize("seed", range(100))
def test_a_history_without_a_linearization_is_a_violation(seed: int) -> None:
    """One read gets the answer of another one. If the search finds no order, the checker must find a violation."""
    operations, log = lawful(seed, 60)
    dice = random.Random(seed)
    reads = [n for n, op in enumerate(operations) if op.kind is Kind.GET and op.fate is Fate.DONE]
    one, other = dice.sample(reads, 2)
    source = operations[other]
    operations[one] = operations[one]._replace(
        key=source.key,
        seen_value=source.seen_value,
        seen_mod_revision=source.seen_mod_revision,
        revision=source.revision,
    )
    if not is_linearizable(without_stale_reads(operations)):
        assert [] != check(operations, log)


def test_the_search_finds_a_stale_read() -> None:
    put = Operation(1, Kind.PUT, b"k", b"a", 0, 0, 10, Fate.DONE)
    later = put._replace(value=b"b", invoked_ns=20, returned_ns=30)
    read = Operation(2, Kind.GET, b"k", b"", 0, 40, 50, Fate.DONE, seen_value=b"a")
    assert is_linearizable([put, later, read._replace(seen_value=b"b")])
    assert not is_linearizable([put, later, read])
