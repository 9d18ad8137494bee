"""The limits of users: their values, and their form in the log, in files and between the processes (ADR 16)."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final, NamedTuple

LIMITS_MAX: Final = 256  # users with a limit; all limits are part of each snapshot's description
USER_LETTERS_MAX: Final = 128  # twice as many as a certificate's common name may have
RATE_MAX: Final = 10**12


class Limit(NamedTuple):
    """The load that one member accepts from one user. 0: any."""

    calls_per_s: int = 0
    bytes_per_s: int = 0  # of requests and answers together


NO_LIMIT: Final = Limit()
Limits = Mapping[str, Limit]  # by user


def pack(limits: Limits) -> bytes:
    """Encode some limits, or a change of them. The result is also the ATTRIBUTES entry of that change.

    Older versions read the entry as the attributes of a member that does not exist. They therefore accept the message
    that carries it, and stop at the level before it, with the sentence that names the version.
    """
    return json.dumps({"limits": limits, "id": 0}).encode()


def unpack(payload: bytes) -> Limits:
    """Decode the result of `pack` in a message of this member."""
    return from_fields(json.loads(payload)["limits"])


def from_fields(fields: object) -> Limits:
    """Check limits that came from a file or from another member. ValueError if they are none."""
    if not isinstance(fields, dict) or len(fields) > LIMITS_MAX:
        raise ValueError("not a table of limits")
    for user, rates in fields.items():
        is_pair = isinstance(rates, list) and len(rates) == len(NO_LIMIT)
        if not (is_pair and all(type(rate) is int and 0 <= rate <= RATE_MAX for rate in rates)):
            raise ValueError(f"not a limit: {rates!r}")
        if not 0 < len(user) <= USER_LETTERS_MAX:
            raise ValueError(f"not a user: {user!r}")
    return {user: Limit(*rates) for user, rates in fields.items()}


def changed(limits: Limits, change: Limits) -> Limits:
    """The limits after a change. NO_LIMIT removes one, and a further user beyond LIMITS_MAX is ignored."""
    after = dict(limits)
    for user, limit in change.items():
        if limit == NO_LIMIT:
            after.pop(user, None)
        elif user in after or len(after) < LIMITS_MAX:
            after[user] = limit
    return after
