"""Histories that follow the rules, for the tests of the checkers."""

import random

from harness.checking.history import Change, Fate, Kind, Operation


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
