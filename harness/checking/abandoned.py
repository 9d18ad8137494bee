"""Rules for writes that their clients gave up.

Linearizability lets a write without an answer take effect at any time, so `checker` accepts it anywhere in the log. But
its client goes on to write newer values, and etcd lets the old one replace none of them:

1. A write is never behind a later write of the same connection.
2. A write is never in an entry of a term that its member learnt of after the client had given up.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby
from math import inf
from typing import NamedTuple

from harness.checking.history import Change, Operation

CONFIRM_S = 0.2  # between the two questions for the term: a proposal that was under way has left by then


class Abandoned(NamedTuple):
    """A write that its client gave up. The client then asked the member twice for its term."""

    value: bytes
    term: int  # in the second answer


class Acknowledged(NamedTuple):
    """The header of the answer to a write."""

    revision: int
    term: int


def check_order(operations: Iterable[Operation], log: Sequence[Change]) -> Iterable[str]:
    """Violations of rule 1. Each `client` is one connection with one call at a time."""
    revision_of = _revisions(log)
    writes = sorted((op for op in operations if op.value in revision_of), key=lambda op: (op.client, op.invoked_ns))
    for _, of_connection in groupby(writes, key=lambda op: op.client):
        newest: Operation | None = None
        for op in of_connection:
            if newest is not None and revision_of[newest.value] > revision_of[op.value]:
                yield f"given up, and written at {revision_of[newest.value]} behind its successor {op}: {newest}"
            else:
                newest = op


def check_terms(
    abandoned: Iterable[Abandoned], acknowledged: Iterable[Acknowledged], log: Sequence[Change]
) -> Iterable[str]:
    """Violations of rule 2."""
    revision_of = _revisions(log)
    first_of_term: dict[int, float] = {}
    for revision, term in acknowledged:
        first_of_term[term] = min(revision, first_of_term.get(term, inf))
    for value, term in abandoned:
        next_term_from = min((first for later, first in first_of_term.items() if later > term), default=inf)
        if revision_of.get(value, 0) >= next_term_from:
            yield f"given up in term {term}, and written in a later term, at {revision_of[value]}: {value!r}"


def _revisions(log: Sequence[Change]) -> dict[bytes, int]:
    return {value: revision for revision, _, value in log if value}
