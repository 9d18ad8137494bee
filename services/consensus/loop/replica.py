"""The view of this member that all its parts share, and its interface to the other members."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from quorate.consensus.members.membership import KnownMembers, Member, Membership
from quorate.consensus.peers.frames import PeerMessage
from quorate.consensus.peers.snapshot_transfer import Snapshot
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import Role


class Network(Protocol):
    """The connections with the other members; `transport.Peers` in production."""

    def send(self, message: PeerMessage) -> None:
        """Queue a message. It may be dropped."""

    def flush(self) -> None:
        """Send all queued messages."""

    def update(self, membership: Membership) -> None:
        """Connect to these members. Removed members are refused; unknown ones may still connect."""

    def active_since(self, member_id: int) -> float | None:
        """The time (monotonic seconds) since which a member is connected; None if it is not."""

    def has_reached(self, member_id: int) -> bool:
        """True if a member is connected, and this one dialled it at its peer URL."""

    def can_forward_to(self, member_id: int) -> bool:
        """False while a proposal for this member would certainly be dropped."""

    def level_of(self, member_id: int) -> int | None:
        """The level of features (`wire.levels`) that a connected member knows; None if it is not connected."""

    def send_snapshot(self, member: Member, snapshot: Snapshot, term: int, on_end: Callable[[bool], None]) -> None:
        """Begin a transfer. `on_end` is called in the loop, with True if the member has installed the snapshot."""


@dataclass(frozen=True, slots=True)
class Times:
    """The lengths of a tick and of an election timeout."""

    tick_s: float
    election_s: float

    @property
    def request_s(self) -> float:
        """etcd's limit for a request: 5 s and two election timeouts."""
        return 5.0 + 2 * self.election_s


@dataclass(frozen=True, slots=True)
class Replica:
    """This member's Raft core and what is needed to act on it. A part calls `schedule` after it proposed or sent."""

    id: int
    incarnation: int  # of this process, as its neighbours know it
    known_level: int  # of features (`wire.levels`)
    core: RaftCore
    members: KnownMembers
    network: Network
    times: Times
    schedule: Callable[[], None]  # a turn of the driver

    @property
    def membership(self) -> Membership:
        """The membership as of the newest applied entry."""
        return self.members.current

    @property
    def own(self) -> Member | None:
        """This member's entry in the membership; None before it was added and after it was removed."""
        return self.members.current.members.get(self.id)

    @property
    def is_leader(self) -> bool:
        return self.core.role is Role.LEADER

    @property
    def first_number(self) -> int:
        """The start for the numbers of requests, so that no answer to an earlier run matches one of this run."""
        return self.incarnation << 32
