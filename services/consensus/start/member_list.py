"""Finds the member list of the cluster that a new member joins. Asks all known members, because one may lag.

etcd uses the list of the first member that answers. A lagging follower does not know the new member yet, or still has a
former member at the same address. Here all members are asked, and the newest list that contains the new member is used.
Members whose list lacks it are asked again for a few seconds, unless all agree.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final

from quorate.consensus.members.membership import Member
from quorate.consensus.peers.connections import Contexts, ask_peer
from quorate.consensus.peers.handshake import MEMBERSHIP_INDEX, REACHED
from quorate.node import logs
from quorate.node.process.lifecycle import OperatorError
from quorate.node.tls.failures import explain
from quorate.wire import system

log = logs.named("bootstrap")

FIRST_ANSWER_S: Final = 1.0  # for one member, while others may answer
ANSWER_S: Final = 10.0  # etcd's limit for each member, used if none answered faster
PATIENCE_S: Final = 5.0  # after the first answer; enough for an election and the commits after it
PAUSE_S: Final = 0.25


@dataclass(frozen=True, slots=True)
class ReportedMembers:
    """The member list of a cluster, as reported by one member."""

    cluster_id: int
    members: list[Member]
    index: int = 0  # log index of the list; 0 if the member cannot tell whether it is up to date
    reached: frozenset[int] | None = None  # members that it has dialled; None from versions up to 0.3.0


# (url of a peer, timeout); raises OSError or ValueError
FetchMembers = Callable[[str, float], ReportedMembers]


@dataclass(frozen=True, slots=True)
class Patience:
    """The clock and the total time for repeated requests."""

    now: Callable[[], float] = system.clock.monotonic
    sleep: Callable[[float], None] = system.clock.sleep
    total_s: float = PATIENCE_S


def running_cluster(
    peers: Mapping[str, list[str]],
    fetch: FetchMembers,
    own: Callable[[ReportedMembers], Member | None],
    patience: Patience,
) -> ReportedMembers:
    """The newest list that contains the new member; after the deadline the newest list of all.

    `peers` holds the urls of each other member. `own` returns the new member's entry in a list, or None if the list
    does not match. Raises OperatorError if no member answers, or if members of different clusters do.
    """
    survey = _Survey(peers, fetch)
    survey.query()
    if not survey.known and survey.was_late:
        survey.query(ANSWER_S)
    if not survey.known:
        raise OperatorError(
            "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs"
        )
    deadline = patience.now() + patience.total_s
    is_logged = False
    while True:
        refuse_two_clusters(survey.known)
        lists = survey.known.values()
        found = choice(lists, own)
        have_all_answered = len(survey.known) == len(peers)
        if found is not None:
            member = own(found)
            if have_all_answered or (member is not None and not member.is_started):
                return found
        elif have_all_answered and all(known.index for known in lists):
            return newest(lists)
        if patience.now() >= deadline:
            return found or newest(lists)
        if not is_logged:
            is_logged = True
            log.warn("the members that answer have not heard of this one; asking again", answered=list(survey.known))
        patience.sleep(PAUSE_S)
        survey.query()


def newest(lists: Iterable[ReportedMembers]) -> ReportedMembers:
    """The first list with the highest index."""
    return max(lists, key=lambda known: known.index)


def choice(lists: Iterable[ReportedMembers], own: Callable[[ReportedMembers], Member | None]) -> ReportedMembers | None:
    """The newest list that contains the new member; None if a newer list shows that the member was removed.

    In that case another member may have its address now.
    """
    last = newest(lists)
    present = {member.id for member in last.members}
    best: tuple[tuple[int, bool], ReportedMembers] | None = None
    for known in lists:
        member = own(known)
        if member is None or (member.id not in present and known.index < last.index):
            continue
        rank = known.index, not member.is_started
        if best is None or rank > best[0]:
            best = rank, known
    return best[1] if best is not None else None


def refuse_two_clusters(known: Mapping[str, ReportedMembers]) -> None:
    """Raise OperatorError if the answers come from different clusters."""
    if len({one.cluster_id for one in known.values()}) > 1:
        listed = ", ".join(f"{name} of {one.cluster_id:x}" for name, one in known.items())
        raise OperatorError(f"--initial-cluster names members of different clusters: {listed}")


class _Survey:
    """Asks all members, and keeps the last answer of each."""

    def __init__(self, peers: Mapping[str, list[str]], fetch: FetchMembers) -> None:
        self.known: dict[str, ReportedMembers] = {}
        self.was_late = False  # a request timed out, so the member may answer given more time
        self._peers = peers
        self._fetch = fetch
        self._logged: set[str] = set()

    def query(self, timeout_s: float = FIRST_ANSWER_S) -> None:
        """Ask each member at its urls in turn. `timeout_s` applies until one member has answered."""
        for name, urls in self._peers.items():
            for url in urls:
                try:
                    self.known[name] = self._fetch(url, FIRST_ANSWER_S if self.known else timeout_s)
                    break
                except (OSError, ValueError) as error:
                    self.was_late = self.was_late or isinstance(error, TimeoutError)
                    if url not in self._logged:
                        self._logged.add(url)
                        log.warn("failed to get cluster response", address=url, error=explain(error))


def fetch_members(context: Contexts) -> FetchMembers:
    """Make a function that requests `/members` from a peer port; `context` is for https."""

    def fetch(url: str, timeout_s: float) -> ReportedMembers:
        response = ask_peer(url, timeout_s, context, "GET", "/members")
        if response.status != HTTPStatus.OK:
            raise ValueError(f"peer answered with status {response.status}")
        cluster_id = int(response.headers.get("X-Etcd-Cluster-ID", ""), 16)
        listed = json.loads(response.body)
        if not isinstance(listed, list):
            raise ValueError("peer answered with something else than its members")
        index = int(response.headers.get(MEMBERSHIP_INDEX, "0"))
        dialled = response.headers.get(REACHED)
        reached = None if dialled is None else frozenset(int(one, 16) for one in dialled.split())
        return ReportedMembers(cluster_id, [Member.from_json(fields) for fields in listed], index, reached)

    return fetch
