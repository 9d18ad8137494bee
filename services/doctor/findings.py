"""The result of every rule: a sentence with its level, its facts and its next commands."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final

Answer = dict[str, Any]  # JSON of a route below /v1
Facts = dict[str, str | int | float]

LEVELS: Final = ("bad", "warning", "good", "note")
FAULTS: Final = LEVELS[:2]


@dataclass(frozen=True, slots=True)
class Finding:
    """A member's own findings have no commands: these depend on the other members and on the operator's shell."""

    level: str
    type: str
    text: str
    facts: Facts = field(default_factory=dict)  # the names and figures, for translations and commands
    commands: list[str] = field(default_factory=list)  # in their order; a remark follows `shell.REMARK`


def has_fault(found: Iterable[Finding]) -> bool:
    return any(each.level in FAULTS for each in found)


def worst_first(found: Iterable[Finding]) -> list[Finding]:
    """A level of a newer release counts as the worst."""
    return sorted(found, key=lambda each: LEVELS.index(each.level) if each.level in LEVELS else 0)


def name_of(member: Answer) -> str:
    """The name of an entry of /v1/members, or its id if it shows none."""
    return str(member["name"] or member["id"])
