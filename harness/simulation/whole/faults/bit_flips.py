"""Flips bits on one member's disk, and connects its processes to other members so that they can heal.

A member with a damaged log asks the leader for a new id when it starts. The production code blocks during this call.
Here, its process ends and is started again, and the call continues beside it until it is answered or aborted.
"""

from __future__ import annotations

import json
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING

from harness.simulation.whole.config import peer_url
from harness.simulation.whole.system.world import MS, SECOND, Process
from quorate.consensus.recovery import replacement
from quorate.consensus.recovery.replacement import ANSWER_TIMEOUT_S, Claim, Grant, NotGranted

if TYPE_CHECKING:
    import random

    from harness.simulation.whole.node import SimNode

HISTORY_KEPT = 64  # a bit may also flip this far behind the last byte that is not zero


class Waits(Exception):
    """A process waits for others. It continues when it is started again."""


class Asking:
    """A member's requests to others for a new id, one at a time."""

    def __init__(self, node: SimNode) -> None:
        self._node = node
        self._call = 0
        self._until = 0
        self._grant: Grant | None = None
        self._refusal: NotGranted | None = None

    def forget(self) -> None:
        """Drop the request: its process was killed, and its connection is closed."""
        self._call += 1
        self._until = 0
        self._grant = None

    def ask(self, url: str, claim: Claim) -> Grant:
        """Like `replacing.asking`."""
        node = self._node
        grant, self._grant = self._grant, None
        if grant is not None:
            self._until = 0
            return grant
        if node.cluster.world.now < self._until:
            raise NotGranted("not answered yet")
        refusal, self._refusal = self._refusal, None
        if refusal is not None:
            raise refusal
        for other in node.cluster.nodes:
            is_next = node.rng.random() < 0.5  # chosen at random, because each start would ask the same member first
            if peer_url(other.number) == url and _meet(node, other) and is_next:
                self._begin(other, claim)
        raise NotGranted("asked")

    def _begin(self, other: SimNode, claim: Claim) -> None:
        self._call += 1
        self._until = self._node.cluster.world.now + int(ANSWER_TIMEOUT_S * SECOND)
        host = other.consensus
        delay = host.process.rng.randint(1, 20) * MS
        host.process.at(self._node.cluster.world.now + delay, self._decide, other, claim, self._call)

    def _decide(self, other: SimNode, claim: Claim, call: int) -> None:
        done = _Answer(self, other.consensus.process, call)
        if other.consensus.member is not None:
            other.consensus.member.replacing._decide(claim, done)  # type: ignore[arg-type]

    def answered(self, call: int, status: HTTPStatus, body: bytes) -> None:
        if call != self._call:
            return
        self._until = 0
        if status is HTTPStatus.OK:
            self._grant = replacement._unpack(json.loads(body))
        else:
            self._refusal = replacement.refusal("", status, body)


class _Answer:
    """Receives the final answer of `recovery.replacement`."""

    def __init__(self, asking: Asking, process: Process, call: int) -> None:
        self._asking = asking
        self._process = process
        self._call = call

    def set_result(self, answer: tuple[HTTPStatus, bytes]) -> None:
        world = self._process.world
        world.after(self._process.rng.randint(1, 20) * MS, self._asking.answered, self._call, *answer)


def _meet(one: SimNode, other: SimNode) -> bool:
    network = one.cluster.network
    is_cut = network.is_cut(one.number, other.number) or network.is_cut(other.number, one.number)
    return other is not one and other.consensus.process.is_up and not is_cut


def turn_a_bit(node: SimNode, rng: random.Random) -> str:
    """Flip one bit of a member that is down: in the log, in both copies of the membership, or in the database. Returns
    the place, or an empty string if there is nothing to damage.
    """
    place = rng.choice(("log", "log", "membership", "database"))
    if place == "database":
        path = Path(node.config.database_path)
        if not path.exists():
            return ""
        data = bytearray(path.read_bytes())
        _turn(data, rng)
        path.write_bytes(data)
        return place
    directory = str(node.config.wal_path)
    names = [name for name in sorted(node.disk.files) if name.rpartition("/")[0] == directory]
    copies = [name for name in names if name.rpartition("/")[2] in ("meta.a", "meta.b")]
    segments = [name for name in names if name not in copies and any(node.disk.files[name].data)]
    for name in copies if place == "membership" else segments and [rng.choice(segments)]:
        file = node.disk.files[name]
        _turn(file.data, rng)
        file.durable = bytearray(file.data)
        file.unsynced = []
    return place


def _turn(data: bytearray, rng: random.Random) -> None:
    """Flip one bit in the part that is not blank."""
    written = len(data.rstrip(b"\0"))
    if written:
        data[rng.randrange(min(len(data), written + HISTORY_KEPT))] ^= 1 << rng.randrange(8)
