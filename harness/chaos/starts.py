"""Judges nodes that end with a sentence while they start.

Some starts are refused for a passing reason outside of the node, by etcd too: the disk is full, or a new member reaches
no other. A service manager then repeats the start. This is right as long as the reason lasts. A start that is refused
although the reason was over before it began is a finding.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from http.client import HTTPException
from typing import Final, NamedTuple
from urllib.request import urlopen

from harness.chaos.links import HOST

ROOM_BYTES: Final = 8 << 20  # enough for a start with the largest segments of a run
ANSWER_S: Final = 1.0
STARTED_AFTER_S: Final = 30.0  # a node that has run for so long had started


class Starts:
    """The refused starts of one node. Times are seconds of one clock."""

    def __init__(self) -> None:
        self.reason = ""  # the known part of the last sentence; empty if the last start was not refused
        self._over_at: float | None = None  # None while the reason lasts, or before the first `look`

    def look(self, now: float, lasts: bool) -> None:
        """Record whether the reason of the last refusal still lasts."""
        if lasts:
            self._over_at = None
        elif self._over_at is None:
            self._over_at = now

    def refused(self, began: float, sentence: str) -> bool:
        """Record the end of a node that was started at `began`. True if it is a finding."""
        reason = next((known for known in PASSING if known.lower() in sentence.lower()), "")
        if not reason:
            return True
        if reason == self.reason:
            return self._over_at is not None and began >= self._over_at
        self.reason, self._over_at = reason, None
        return False

    def running(self, began: float, now: float) -> None:
        """Record that the node runs."""
        if now - began > STARTED_AFTER_S:
            self.reason = ""


class Situation(NamedTuple):
    """What a start of a node depends on."""

    free_bytes: Callable[[], int]
    peer_ports: list[int]  # of the other nodes


async def _has_no_room(situation: Situation) -> bool:
    return situation.free_bytes() < ROOM_BYTES


async def _reaches_nobody(situation: Situation) -> bool:
    return not any(await _answers(situation))


async def _misses_somebody(situation: Situation) -> bool:
    return not all(await _answers(situation))


async def _answers(situation: Situation) -> list[bool]:
    """For each other node, whether it lists the members of the cluster."""
    return await asyncio.gather(*(asyncio.to_thread(_lists_members, port) for port in situation.peer_ports))


def _lists_members(port: int) -> bool:
    with suppress(OSError, HTTPException), urlopen(f"http://{HOST}:{port}/members", timeout=ANSWER_S) as answer:
        return bool(answer.read())
    return False


# Parts of sentences, each with the question whether its reason lasts.
PASSING: Final[Mapping[str, Callable[[Situation], Awaitable[bool]]]] = {
    "No space left on device": _has_no_room,
    "cannot fetch cluster info from peer urls": _reaches_nobody,
    "no member answers on its peer port": _reaches_nobody,
    "error validating peerURLs": _misses_somebody,  # the members that answer have not heard of this one yet
}
