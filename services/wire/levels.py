"""Features that older versions do not know, and the level of a cluster that may use them.

Each version knows the features up to some level and says so when it connects to another member. Version 0.1.0 says
nothing and knows level 0. The *level of the cluster* begins at 0. The first use of a feature raises it, by an entry in
the log, and only while all members are connected and know the new level.

Commands, entry kinds, frames and snapshots that need a level come after this entry, so a member that does not know the
level never gets to them. Version 0.1.0 cannot read the entry and refuses it. Later versions stop with `Level.demand`.

A new feature needs a line below, and the api process asks `api.calls.gate` before it uses the feature.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple


class Feature(NamedTuple):
    """Something that all members have to know before one of them may use it."""

    level: int
    allows: str


SINCE: Final = {1: "0.2.0", 2: "0.3.0"}  # level -> first version that knows it
KNOWN: Final = max(SINCE)
NUMBER_MAX: Final = 255  # one byte on a local socket

V2_STORE: Final = Feature(1, "commands of etcd's v2 API in the log")
WHO_AND_WHEN: Final = Feature(1, "the user and the time of a change, beside its command in the log")
LIMITS: Final = Feature(2, "limits of users in the log and in the membership")


@dataclass(frozen=True, slots=True)
class Level:
    """The level of a cluster."""

    number: int = 0
    since: str = ""  # the first version that knows it, as an older one cannot look this up
    index: int = 0  # of the log entry that raised the level

    @property
    def demand(self) -> str:
        """One sentence for the operator of a member that does not know this level."""
        return (
            f"this cluster uses features of Quorate {self.since}, which this version does not know: "
            f"start the member with version {self.since} or newer"
        )


LOWEST: Final = Level()


def pack(number: int) -> bytes:
    """Encode the ATTRIBUTES entry that raises the level.

    Without the fields `id` and `clusterVersion`, version 0.1.0 refuses the entry.
    """
    return json.dumps({"level": number, "since": SINCE[number]}).encode()


def unpack(payload: bytes, index: int) -> Level | None:
    """The level that an ATTRIBUTES entry raises the cluster to. None for entries of another content."""
    if not payload.startswith(b'{"level"'):
        return None
    fields = json.loads(payload)
    return from_fields([fields.get("level"), fields.get("since"), index])


def from_fields(fields: object) -> Level:
    """Check numbers and texts that came from a file or from another member. ValueError if they are no level."""
    match fields:
        case [int(number), str(since), int(index)] if 0 <= number <= NUMBER_MAX and index >= 0:
            return Level(number, since, index)
    raise ValueError(f"not a level: {fields!r}")


def objection(wanted: int, known: Mapping[str, int | None]) -> str:
    """Why the cluster cannot be raised to a level, in one sentence; empty if it can.

    `known` has the level that each member knows, by name, and None for members that are not connected.
    """
    old = sorted(name for name, level in known.items() if level is not None and level < wanted)
    silent = sorted(name for name, level in known.items() if level is None)
    since = SINCE.get(wanted, "a newer version")
    if old:
        return f"quorate: {_named(old)} too old for this call: upgrade to {since} or newer"
    if silent:
        return f"quorate: {_named(silent)} not connected, and this call needs {since} or newer on all members"
    return ""


def _named(names: list[str]) -> str:
    return f"member {names[0]} is" if len(names) == 1 else f"members {', '.join(names)} are"
