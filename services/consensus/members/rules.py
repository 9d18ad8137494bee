"""The conditions for membership changes: etcd's, in etcd's order. Pure.

`active` holds the members that have been connected for long enough, including the one that checks.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.consensus.members.membership import Membership
from quorate.consensus.raft.messages import NOBODY
from quorate.wire import errors
from quorate.wire.errors import CallFailed


@dataclass(frozen=True, slots=True)
class Rules:
    """The settings for membership changes."""

    strict: bool
    learners_max: int


def checked_urls(urls: Iterable[str]) -> list[str]:
    """Check the peer urls of a new member. MEMBER_BAD_URLS unless each is scheme://host:port."""
    checked = list(urls)
    for url in checked:
        try:
            parts = urlsplit(url)
            is_good = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port is not None
        except ValueError:
            is_good = False
        else:
            is_good = (is_good and not parts.path) or (parts.scheme in ("unix", "unixs") and bool(parts.netloc))
        if not is_good:
            raise CallFailed(errors.MEMBER_BAD_URLS)
    if not checked:
        raise CallFailed(errors.MEMBER_BAD_URLS)
    return checked


def check_urls_free(membership: Membership, urls: Iterable[str], but: int = NOBODY) -> None:
    """Raise PEER_URL_EXIST if another member has one of `urls`."""
    taken = {url for member in membership.members.values() if member.id != but for url in member.peer_urls}
    if not taken.isdisjoint(urls):
        raise CallFailed(errors.PEER_URL_EXIST)


def check_add(membership: Membership, urls: Iterable[str], is_learner: bool, rules: Rules, active: set[int]) -> None:
    """Check etcd's conditions for adding a member, in its order."""
    voters = [member for member in membership.members.values() if not member.is_learner]
    started = sum(member.is_started for member in voters)
    quorum = (len(voters) + 1) // 2 + 1
    if rules.strict:
        grows_from_one = started == 1 and len(voters) == 1
        if started < quorum and not grows_from_one and not is_learner:
            raise CallFailed(errors.MEMBER_NOT_ENOUGH_STARTED)
        connected = sum(member.id in active for member in voters)
        if len(voters) > 1 and connected < quorum:
            raise CallFailed(errors.UNHEALTHY)
    check_urls_free(membership, urls)
    learners = len(membership.members) - len(voters)
    if is_learner and learners >= rules.learners_max:
        raise CallFailed(errors.TOO_MANY_LEARNERS)


def check_remove(membership: Membership, member_id: int, rules: Rules, active: set[int]) -> None:
    """Check etcd's conditions for removing a member."""
    member = membership.members.get(member_id)
    if member is None:
        raise CallFailed(errors.MEMBER_NOT_FOUND)
    if not rules.strict or member.is_learner:
        return
    voters = [other for other in membership.members.values() if not other.is_learner]
    rest = [other for other in voters if other.id != member_id]
    if sum(other.is_started for other in rest) < len(rest) // 2 + 1:
        raise CallFailed(errors.MEMBER_NOT_ENOUGH_STARTED)
    connected = sum(other.id in active for other in voters)
    if member_id in active and connected - 1 < 1 + (len(voters) - 1) // 2:
        raise CallFailed(errors.UNHEALTHY)
