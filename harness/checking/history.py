"""The calls of clients with their answers, the committed log, and the state of each key that follows from it."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple


class Kind(IntEnum):
    """The checked calls."""

    PUT = 1
    DELETE = 2
    GET = 3  # linearizable
    STALE_GET = 4  # serializable
    CAS = 5  # puts if the key's mod_revision is `expected`, else reads
    PAST_GET = 6  # linearizable, at the revision `expected`


class Fate(IntEnum):
    """The client's knowledge about its call."""

    DONE = 1
    REFUSED = 2  # certainly without effect
    UNKNOWN = 3  # timed out or cut off: it may have taken effect, or may do so later


class Operation(NamedTuple):
    """One call, or one of several puts of one transaction: same client, same time of invocation.

    Times are nanoseconds of one clock. `value` is unique among all writes of a history.
    """

    client: int
    kind: Kind
    key: bytes
    value: bytes  # the written value (PUT, CAS)
    expected: int  # CAS: the expected mod_revision, 0 for an absent key; PAST_GET: the requested revision
    invoked_ns: int
    returned_ns: int
    fate: Fate
    revision: int = 0  # header revision of the answer
    succeeded: bool = False  # CAS: the put happened; DELETE: a key was deleted
    seen_value: bytes | None = None  # GET, failed CAS: None if the key is absent
    seen_mod_revision: int = 0


class Change(NamedTuple):
    """One committed change of one key. A value of None is a deletion."""

    revision: int
    key: bytes
    value: bytes | None


class Txn(NamedTuple):
    """A transaction over several keys.

    If each key in `compares` has the given mod_revision (0: absent), it writes, then reads; else it only reads. No key
    is both written and read, or written twice.
    """

    client: int
    compares: tuple[tuple[bytes, int], ...]
    writes: tuple[tuple[bytes, bytes | None], ...]  # None deletes; each value is unique in the history
    reads: tuple[bytes, ...]
    invoked_ns: int
    returned_ns: int
    fate: Fate
    revision: int = 0
    succeeded: bool = False
    seen: tuple[tuple[bytes | None, int], ...] = ()  # (value, mod_revision) of each of `reads`
    changed: bool = False  # it succeeded, and put a key or deleted an existing one


class Model:
    """The history of each key: its value and mod_revision at any revision."""

    def __init__(self, log: Sequence[Change]) -> None:
        self.last_revision = log[-1].revision if log else 1
        self._revisions: dict[bytes, list[int]] = {}
        self._values: dict[bytes, list[bytes | None]] = {}
        for revision, key, value in log:
            self._revisions.setdefault(key, []).append(revision)
            self._values.setdefault(key, []).append(value)

    def at(self, key: bytes, revision: int) -> tuple[bytes | None, int]:
        """(value, mod_revision) at `revision`; (None, 0) if the key is absent."""
        revisions = self._revisions.get(key)
        if revisions is None:
            return None, 0
        position = bisect_right(revisions, revision) - 1
        if position < 0:
            return None, 0
        value = self._values[key][position]
        return value, revisions[position] if value is not None else 0
