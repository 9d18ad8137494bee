"""The links between nodes. Messages are delayed, lost, repeated and reordered; links are cut or clogged."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from dataclasses import dataclass
from http import HTTPStatus

from harness.simulation.whole.config import peer_url
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.system.world import MS, SECOND, Process, Violation, World, below
from quorate.consensus.members.membership import Member, Membership
from quorate.consensus.peers import handshake
from quorate.consensus.peers.frames import CallReply, ForwardedCall, FrameDecoder, PeerMessage, encode
from quorate.consensus.peers.snapshot_transfer import Snapshot
from quorate.consensus.raft import messages as raft
from quorate.consensus.raft.messages import Forward
from quorate.consensus.recovery import replacement
from quorate.consensus.recovery.replacement import ANSWER_TIMEOUT_S, Grant, NotGranted, ReplacementClaim

# Streams between members repeat nothing. Raft tolerates repeated messages, but a forwarded proposal must arrive only
# once, and in the order of its stream.
_ONCE = (Forward, ForwardedCall, CallReply)
STALL = 5 * SECOND  # a snapshot's stream without progress for this long is aborted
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

    def seen_from(self, node: SimNode) -> NodeNetwork:
        return NodeNetwork(self, node)

    def id_requests(self, node: SimNode) -> IdRequests:
        return IdRequests(node)

    def is_cut(self, sender: int, receiver: int) -> bool:
        return self.cut.get((sender, receiver), 0) > self.world.now

    def transmit(self, sender: SimNode, message: PeerMessage, at: int) -> None:
        """Send a message."""
        receiver = self.by_id.get(message.to_id)
        if receiver is None or receiver.member_id != message.to_id:
            return
        rng, weather = self.rng, self.weather
        link = (sender.number, receiver.number)
        if self.cut.get(link, 0) > at or rng.random() < weather.loss:
            return
        if self.encodes:
            decoder = FrameDecoder(sender.cluster_id, sender.member_id, receiver.member_id)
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
            return
        driver = receiver.consensus.driver
        if driver is not None and len(driver.core.conf_state.voters) == 1:
            hello = handshake.Hello(handshake.URGENT, receiver.cluster_id, message.from_id, message.to_id, False, True)
            if evidence := driver.other_history_in(hello):
                raise Violation(f"{receiver.name} takes the only history for a second one: {evidence}")
        if driver is not None and message.from_id in driver.membership.removed:
            self.by_id[message.from_id].consensus.reject(message.from_id)  # like the handshake of a real connection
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
            other.consensus.reject(number)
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
        """Send a snapshot as a whole, after one delay: it arrives complete or not at all."""
        process = self._node.consensus.process
        process.soon(process.rng.randint(1, 300) * MS, _arrive, self._node, member.id, snapshot, term, on_end)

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

    def has_reached(self, number: int) -> bool:
        return self.active_since(number) is not None

    def can_forward_to(self, number: int) -> bool:
        return True  # the worse case: a cut link loses messages without notice

    def level_of(self, number: int) -> int | None:
        return None if self.active_since(number) is None else self._network.by_id[number].level


def _arrive(node: SimNode, number: int, image: Snapshot, term: int, on_end: Callable[[bool], None]) -> None:
    """Deliver the last chunk if the link works."""
    network = node.cluster.network
    other = network.by_id.get(number)
    process = node.consensus.process
    is_lost = (
        other is None
        or other.member_id != number
        or not other.consensus.process.is_up
        or not image.path.exists()
        or network.is_cut(node.number, other.number)
        or process.rng.random() < 0.2
    )
    if is_lost:
        on_end(False)
        return
    assert other is not None
    data = image.path.read_bytes()
    snapshot = raft.SnapshotMeta(image.index, image.term, image.membership.conf)
    message = raft.InstallSnapshot(node.member_id, number, term, snapshot)
    has_ended = False

    def finished(ok: bool) -> None:
        nonlocal has_ended
        if not has_ended:
            has_ended = True
            on_end(ok)

    def installed() -> None:
        process.soon(MS, finished, True)

    other.consensus.process.soon(MS, other.consensus.install_snapshot, message, image.membership, data, installed)
    process.soon(STALL, finished, False)


class IdRequests:
    """A member's requests to others for a new id, one at a time.

    A member with a damaged log makes them when it starts, and the production code blocks meanwhile. Here, its process
    ends and is started again, and the request continues beside it until it is answered or aborted.
    """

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

    def request(self, url: str, claim: ReplacementClaim) -> Grant:
        """Raises NotGranted until the answer has come."""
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
            if peer_url(other.number) == url and _are_connected(node, other) and is_next:
                self._begin(other, claim)
        raise NotGranted("asked")

    def _begin(self, other: SimNode, claim: ReplacementClaim) -> None:
        self._call += 1
        self._until = self._node.cluster.world.now + int(ANSWER_TIMEOUT_S * SECOND)
        host = other.consensus
        delay = host.process.rng.randint(1, 20) * MS
        host.process.at(self._node.cluster.world.now + delay, self._decide, other, claim, self._call)

    def _decide(self, other: SimNode, claim: ReplacementClaim, call: int) -> None:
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

    def __init__(self, id_requests: IdRequests, process: Process, call: int) -> None:
        self._requests = id_requests
        self._process = process
        self._call = call

    def set_result(self, answer: tuple[HTTPStatus, bytes]) -> None:
        world = self._process.world
        world.after(self._process.rng.randint(1, 20) * MS, self._requests.answered, self._call, *answer)


def _are_connected(one: SimNode, other: SimNode) -> bool:
    network = one.cluster.network
    is_cut = network.is_cut(one.number, other.number) or network.is_cut(other.number, one.number)
    return other is not one and other.consensus.process.is_up and not is_cut
