"""The decisions of a member of a roster. Pure.

A member's *position* is the place of its peer URL in the roster, from 0. The positions below the size belong in the
cluster; the others are *surplus*. Only position 0 founds, alone and with a random token. So no two foundings have the
same cluster id, and the id tells a left-over volume from the data of the running cluster.

A list of members counts only if its sender knows a leader: a left-over volume answers with an outdated one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from quorate.consensus.members.membership import Member
from quorate.consensus.start.member_list import ReportedMembers


class Action(Enum):
    WAIT = auto()
    FOUND = auto()  # from the backup, if there is one
    JOIN = auto()  # heals if the cluster still lists this member
    START = auto()
    CONFIRM_REMOVAL = auto()  # ask a majority, because a follower's list may lag
    STAY_OUT = auto()


class Step(NamedTuple):
    action: Action
    reason: str = ""


class Identity(NamedTuple):
    """The ids in a member's data."""

    cluster_id: int
    member_id: int


@dataclass(frozen=True, slots=True)
class Census:
    """The answers of the other positions. A position that is in neither field is silent, and may have data."""

    running: Mapping[int, ReportedMembers] = field(default_factory=dict)
    empty: Set[int] = frozenset()  # these wait without data

    @property
    def led(self) -> list[ReportedMembers]:
        """The answers of the members that know a leader."""
        return [known for known in self.running.values() if known.index]


def without_data(position: int, size: int, census: Census) -> Step:
    """The step of a member that has no log."""
    clusters = {known.cluster_id for known in census.led}
    if position >= size:
        return Step(Action.WAIT, f"the size is {size}, so position {position} is surplus")
    if len(clusters) > 1:
        return Step(Action.WAIT, f"the clusters {_ids(clusters)} both run: stop the one with the wrong data")
    if clusters:
        return Step(Action.JOIN)
    if census.running:
        cure = "start the others; if they are lost for good, recover without a majority"
        return Step(Action.WAIT, f"the members at {_positions(census.running)} have data, but no leader: {cure}")
    if silent := set(range(size)) - census.empty - {position}:
        return Step(Action.WAIT, f"the members at {_positions(silent)} do not answer, and may have data")
    return Step(Action.FOUND) if position == 0 else Step(Action.WAIT, "no member has data; position 0 founds")


def with_data(position: int, own: Identity, census: Census, is_patient: bool) -> Step:
    """The step of a member that has a log. A newer cluster always grew from position 0, so the others wait for the
    lower positions while `is_patient`, and for as long as another cluster runs that may be the newer one.
    """
    if ours := [known for known in census.led if known.cluster_id == own.cluster_id]:
        newest = max(ours, key=lambda known: known.index)
        is_listed = any(member.id == own.member_id for member in newest.members)
        return Step(Action.START if is_listed else Action.CONFIRM_REMOVAL)
    if census.led:
        return Step(Action.STAY_OUT, _other_cluster(own.cluster_id, census.led))
    first = census.running.get(0)
    if position == 0 or (first is not None and first.cluster_id == own.cluster_id):
        return Step(Action.START)
    if others := {at for at, known in census.running.items() if known.cluster_id != own.cluster_id}:
        is_newer = min(others) == min(position, *census.running)
        otherwise = "recover it without a majority" if is_newer else "empty its data directories if it is the old one"
        cure = f"start its other members, or {otherwise}"
        return Step(Action.WAIT, f"the members at {_positions(others)} are of another cluster without a leader: {cure}")
    if is_patient and (silent := set(range(position)) - census.empty - census.running.keys()):
        return Step(Action.WAIT, f"the members at {_positions(silent)} do not answer, and may be of a newer cluster")
    return Step(Action.START)


def left_over(own: ReportedMembers, first: ReportedMembers | None) -> str:
    """The evidence that a running member holds a left-over volume; empty if there is none.

    It has no leader, while position 0, where each newer cluster begins, has the leader of another cluster.
    """
    if own.index or first is None or not first.index or first.cluster_id == own.cluster_id:
        return ""
    return _other_cluster(own.cluster_id, [first])


def _other_cluster(own_id: int, led: Iterable[ReportedMembers]) -> str:
    return f"this data is of the cluster {own_id:x}, and the cluster {_ids(known.cluster_id for known in led)} runs"


def next_removal(
    members: Mapping[int, Member],
    answering: Set[int],
    position: int,
    size: int,
    is_shared: bool,
    is_overdue: bool = False,
) -> Member | None:
    """The member that the one at `position` removes now. `members` and `answering` are by position.

    Silent members go first, or the rest would lose its majority. A member that stays removes others only if the size
    `is_shared`: a size of its own may be outdated. Nobody is removed unless a majority of the staying voters answers.
    The size 0 has none, so it pauses the cluster. An answering surplus member leaves by itself, until it `is_overdue`:
    it may lack the certificates or the password that the others have got since its start.
    """
    staying = {place for place, member in members.items() if place < size and not member.is_learner}
    if 2 * len(staying & answering) <= len(staying) or not (is_shared or position >= size):
        return None
    silent = [place for place in members if place >= size and place not in answering and place != position]
    if silent:
        return members[max(silent)]
    if position >= size:
        return members.get(position)
    return members[max(members)] if is_overdue and max(members) >= size else None


def is_dropped(peer_url: str, census: Census) -> bool:
    """Whether no list of a member with a leader has this URL, and there are as many such lists as a majority needs.

    Such lists may lag, so they justify the end of a wait, and no change of data.
    """
    if not census.led or any(peer_url in member.peer_urls for known in census.led for member in known.members):
        return False
    newest = max(census.led, key=lambda known: known.index)
    return 2 * len(census.led) > sum(not member.is_learner for member in newest.members)


def by_position(roster: Sequence[str], members: Iterable[Member]) -> dict[int, Member]:
    """The members that are on the roster."""
    return {roster.index(url): member for member in members for url in member.peer_urls if url in roster}


def _ids(cluster_ids: Iterable[int]) -> str:
    return " and ".join(f"{one:x}" for one in sorted(set(cluster_ids)))


def _positions(positions: Iterable[int]) -> str:
    return f"the positions {', '.join(map(str, sorted(positions)))}"
