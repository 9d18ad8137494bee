"""The links between nodes. Messages are delayed, lost, repeated and reordered; links are cut or clogged."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from harness.simulation.whole import courier
from harness.simulation.whole.system.world import SECOND, World, below
from quorate.consensus.members.membership import Member, Membership
from quorate.consensus.peers import handshake
from quorate.consensus.peers.frames import Call, CallReply, Decoder, PeerMessage, encode
from quorate.consensus.peers.snapshot_transfer import Snapshot
from quorate.consensus.raft.messages import Forward

if TYPE_CHECKING:
    from harness.simulation.whole.node import SimNode


# Streams between members repeat nothing. Raft tolerates repeated messages, but a forwarded proposal must arrive only
# once, and in the order of its stream.
_ONCE = (Forward, Call, CallReply)
REDIAL = 2 * SECOND  # between two attempts of a removed member to connect


@dataclass(slots=True)
class Weather:
    """The current state of the network. Chances are per message, delays in microseconds."""

    loss: float = 0.0
    duplication: float = 0.0
    delay_max: int = 300
    distance: int = 0  # added to each delay
    reordering: float = 0.0  # chance that a message is delayed ten times as long


class SimNetwork:
    """All links. A link is a pair of node numbers, from and to."""

    def __init__(self, world: World, weather: Weather, encodes: bool) -> None:
        self.world = world
        self.weather = weather
        self.rng = random.Random(f"{world.seed} network")
        self.cut: dict[tuple[int, int], int] = {}  # link: time when it works again
        self.clogged: dict[tuple[int, int], int] = {}  # link: time when everything held back arrives at once
        self._forwarded: dict[tuple[int, int], int] = {}  # link: arrival of its last forwarded proposal
        self.by_id: dict[int, SimNode] = {}
        self.encodes = encodes
        self.sent = self.lost = 0

    def is_cut(self, sender: int, receiver: int) -> bool:
        return self.cut.get((sender, receiver), 0) > self.world.now

    def transmit(self, sender: SimNode, message: PeerMessage, at: int) -> None:
        """Send a message."""
        receiver = self.by_id.get(message.to_id)
        if receiver is None or receiver.member_id != message.to_id:
            return
        self.sent += 1
        rng, weather = self.rng, self.weather
        link = (sender.number, receiver.number)
        if self.cut.get(link, 0) > at or rng.random() < weather.loss:
            self.lost += 1
            return
        if self.encodes:
            decoder = Decoder(sender.cluster_id, sender.member_id, receiver.member_id)
            (message,) = decoder.feed(encode(sender.cluster_id, message))
        copies = 2 if rng.random() < weather.duplication and type(message) not in _ONCE else 1
        for _ in range(copies):
            delay = 20 + below(rng, weather.delay_max)
            if weather.reordering and rng.random() < weather.reordering:
                delay *= 10
            arrival = max(at, self.clogged.get(link, 0)) + delay + weather.distance
            if type(message) is Forward:
                arrival = self._forwarded[link] = max(arrival, self._forwarded.get(link, 0))
            self.world.at(arrival, self._deliver, link, receiver, message)

    def _deliver(self, link: tuple[int, int], receiver: SimNode, message: PeerMessage) -> None:
        if self.cut.get(link, 0) > self.world.now:
            self.lost += 1
            return
        driver = receiver.consensus.driver
        if driver is not None and message.from_id in driver.membership.removed:
            self.by_id[message.from_id].consensus.turn_away(message.from_id)  # like the handshake of a real connection
        elif not (_is_exposed(sender := self.by_id[message.from_id], receiver) or _is_exposed(receiver, sender)):
            receiver.consensus.receive(message)

    def dialled_in_vain(self, node: SimNode, number: int) -> None:
        """A removed member without messages connects all the same. `node` then tells it that it was removed."""
        other = self.by_id.get(number)
        if other is None or other.is_gone or other.member_id != number:
            return
        driver = node.consensus.driver
        is_cut = self.is_cut(node.number, other.number) or self.is_cut(other.number, node.number)
        if not is_cut and driver is not None and number in driver.membership.removed:
            other.consensus.turn_away(number)
        self.world.after(REDIAL, self.dialled_in_vain, node, number)

    def heal(self) -> None:
        self.cut.clear()
        self.clogged.clear()


def _is_exposed(node: SimNode, witness: SimNode) -> bool:
    """Like the handshake of a real connection: end a member with an empty log that the witness knows as started."""
    driver, other = node.consensus.driver, witness.consensus.driver
    if driver is None or other is None or not driver.has_empty_log:
        return False
    member = other.membership.members.get(node.member_id)
    if not handshake.has_forgotten(True, member is not None and bool(member.client_urls)):
        return False
    node.consensus.process.now(driver.on_log_forgotten, witness.member_id)
    return True


class NodeNetwork:
    """The network from the view of one member's driver."""

    def __init__(self, network: SimNetwork, node: SimNode) -> None:
        self._network = network
        self._node = node
        self._queue: list[PeerMessage] = []
        self.members: frozenset[int] = frozenset()  # members that this one connects to
        self._removed: frozenset[int] = frozenset()

    def send(self, message: PeerMessage) -> None:
        self._node.cluster.ledger.check_promise(self._node, message)
        self._queue.append(message)

    def flush(self) -> None:
        if not self._queue:
            return
        queue, self._queue = self._queue, []
        process = self._node.consensus.process
        for message in queue:
            process.step()
            if message.to_id in self.members or self._was_dialled_by(message.to_id):
                self._network.transmit(self._node, message, process.true_now)

    def update(self, membership: Membership) -> None:
        self.members = frozenset(membership.members)
        for number in sorted(membership.removed - self._removed):
            self._network.world.after(REDIAL, self._network.dialled_in_vain, self._node, number)
        self._removed = membership.removed

    def send_snapshot(self, member: Member, snapshot: Snapshot, term: int, on_end: Callable[[bool], None]) -> None:
        courier.send(self._node, member.id, snapshot, term, on_end)

    def _was_dialled_by(self, number: int) -> bool:
        """Whether the other member opened streams to this one. It may know this member without being known here."""
        other = self._network.by_id.get(number)
        if other is None or other.consensus.driver is None or number in self._removed:
            return False
        return self._node.member_id in other.consensus.driver.network.members  # type: ignore[attr-defined]

    def active_since(self, number: int) -> float | None:
        other = self._network.by_id.get(number)
        if other is None or not other.consensus.process.is_up or other.consensus.driver is None:
            return None
        if other.member_id != number:
            return None  # that member no longer exists: it returned under another id
        if self._network.is_cut(self._node.number, other.number):
            return None
        return self._node.clock.read() - 60.0 if number != self._node.member_id else None

    def level_of(self, number: int) -> int | None:
        return None if self.active_since(number) is None else self._network.by_id[number].level
