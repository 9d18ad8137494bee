"""The interfaces between the driver and its environment, so that tests and simulations can replace it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from quorate.consensus.members.membership import Membership
from quorate.consensus.peers.frames import Call, CallReply, ConditionMessage, PeerMessage
from quorate.wire.sockets import Channel


class Network(Protocol):
    """The connections with the other members; `transport.Peers` in production."""

    has_leader: bool

    def send(self, message: PeerMessage) -> None:
        """Queue a message. It may be dropped."""

    def flush(self) -> None:
        """Send all queued messages."""

    def update(self, membership: Membership) -> None:
        """Connect to these members. Removed members are refused; unknown ones may still connect."""

    def active_since(self, number: int) -> float | None:
        """The time (monotonic seconds) since which a member is connected; None if it is not."""

    def level_of(self, number: int) -> int | None:
        """The level of features (`wire.levels`) that a connected member knows; None if it is not connected."""


class SnapshotCourier(Protocol):
    """Sends images of storage to members that fell behind; `snapshots.Snapshots` in production."""

    def send(self, number: int, index: int = 0) -> None:
        """Send a snapshot to a member. The snapshot must not be older than `index`."""

    def image_taken(self, index: int, term: int, path: str) -> None:
        """Storage finished an image."""

    def install_path(self, index: int) -> str | None:
        """The durable file of the snapshot at `index`; None if it does not exist."""

    def installed(self, index: int) -> None:
        """Storage has applied everything up to `index`."""

    def held_index(self) -> int | None:
        """The log after this index is still needed by members that receive an image, or will soon; None if by none."""

    def tick(self, now: float) -> None:
        """Called once a tick."""


class Parts:
    """The environment of one member's driver, and the callbacks of the driver.

    This base class has no behaviour of its own; production uses `node.Node`.
    """

    def __init__(self, network: Network, courier: SnapshotCourier) -> None:
        self.network = network
        self.courier = courier

    def take_call(self, channel: Channel, body: bytes) -> None:
        """Handle a cluster call of an api worker."""

    def take_peer_call(self, call: Call | CallReply) -> None:
        """Handle a cluster call forwarded by another member, or the answer to one."""

    def take_condition(self, message: ConditionMessage) -> None:
        """Handle the leader's question about the condition of this member, or the answer to such a question."""

    def take_results(self, body: bytes) -> None:
        """Handle storage's answer to a request of this process."""

    def tick(self, now: float) -> None:
        """Called once a tick; `now` is in monotonic seconds."""

    def leader_changed(self) -> None:
        """Called when the leader changes."""

    def membership_changed(self) -> None:
        """Called when a committed entry changed the membership."""

    def removed(self) -> None:
        """Called when this member was removed from the cluster."""

    def ailments(self) -> list[str]:
        """Problems of this member, for its status."""
        return []

    def stats(self, answer: Callable[[bytes], None]) -> None:
        """Pass the metrics of this process, in Prometheus' text format, to `answer`, now or at a later tick."""
        answer(b"")


@dataclass(frozen=True, slots=True)
class Times:
    """The lengths of a tick and of an election timeout."""

    tick_s: float
    election_s: float

    @property
    def request_s(self) -> float:
        """etcd's limit for a request: 5 s and two election timeouts."""
        return 5.0 + 2 * self.election_s
