"""Learners in the membership: known after each restart, kept as learners, and removed when a member continues alone."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.consensus.members.membership import (
    Member,
    Membership,
    Meta,
    known_membership,
    membership_from_json,
    membership_json,
    pack_attributes,
    pack_meta,
    pack_newcomer,
    pack_peer_urls,
    unpack_meta,
)
from quorate.consensus.members.rules import Rules, check_add
from quorate.consensus.raft.confchange import encode
from quorate.consensus.raft.messages import ConfState, Entry, EntryKind, HardState
from quorate.consensus.start.new_cluster import force_new_cluster
from quorate.wire.errors import CallFailed
from tests.consensus.start.starts import begin

LEARNER = 9
URLS = ("http://10.0.0.9:2380",)
VOTERS = (1, 2, 3)
FOUNDED = Membership.founded([Member(number, (f"http://10.0.0.{number}:2380",), f"m{number}") for number in VOTERS])
ADDED = Entry(
    5,
    1,
    EntryKind.CONF,
    encode(ConfState(VOTERS, (), (LEARNER,)), pack_newcomer(Member(LEARNER, URLS, is_learner=True))),
)
PROMOTED = [
    Entry(6, 1, EntryKind.CONF, encode(ConfState((*VOTERS, LEARNER), VOTERS, ()))),
    Entry(7, 1, EntryKind.CONF, encode(ConfState((*VOTERS, LEARNER), (), ()))),
]


def kept(membership: Membership) -> Membership:
    """The membership after a write to the member's file and a snapshot to another member."""
    _, meta = unpack_meta(pack_meta(1, Meta(1, membership)))
    return membership_from_json(json.loads(json.dumps(membership_json(meta.membership))))


@pytest.mark.parametrize("stored_at", [0, 5, 6, 7])
def test_a_promotion_is_known_after_a_start_at_any_index(stored_at: int) -> None:
    """etcd #19557, #20340 and #20793: it was written to only one of two stores, and snapshots carried the other."""
    log = [ADDED, *PROMOTED]
    stored = kept(known_membership(FOUNDED, log, stored_at))
    now = known_membership(stored, log, 7)
    assert now.members[LEARNER] == Member(LEARNER, URLS)
    assert now.conf == ConfState((*VOTERS, LEARNER), (), ())
    assert kept(now) == now
    check_add(now, ["http://new:2380"], True, Rules(strict=True, learners_max=1), {*VOTERS, LEARNER})


@pytest.mark.parametrize("is_joining", [False, True])
def test_a_learner_with_a_new_address_or_name_stays_a_learner(is_joining: bool) -> None:
    """etcd #21694: an update of its addresses made it a voter in all member lists, but not in Raft."""
    newcomer = Member(LEARNER, URLS, is_learner=not is_joining, is_joining=is_joining)
    now = FOUNDED.with_conf(5, encode(ConfState(VOTERS, (), (LEARNER,)), pack_newcomer(newcomer)))
    moved = now.with_attributes(6, pack_peer_urls(LEARNER, ["http://moved:2380"]))
    named = moved.with_attributes(7, pack_attributes(LEARNER, "m9", ["http://moved:2379"]))
    for after in (moved, named, kept(named)):
        member = after.members[LEARNER]
        assert member.peer_urls == ("http://moved:2380",)
        assert (member.is_learner, member.is_joining) == (not is_joining, is_joining)
        assert after.conf == now.conf


def test_a_learner_can_be_added_with_one_of_five_down_but_not_one_of_three() -> None:
    """etcd #21640: any member that was down prevented the addition. Its rule now is the same as for a voter."""
    five = Membership.founded([Member(n, (f"http://m{n}:2380",), f"m{n}", ("http://c:2379",)) for n in range(1, 6)])
    rules = Rules(strict=True, learners_max=1)
    check_add(five, ["http://new:2380"], True, rules, {1, 2, 3, 4})
    with pytest.raises(CallFailed, match="unhealthy cluster"):
        check_add(FOUNDED, ["http://new:2380"], True, rules, {1, 2})


def lost(membership: Membership, own: int) -> list[Membership]:
    """Possible contents of a member's file after the loss of the cluster: learners, a change in progress, a joining
    member.
    """
    others = tuple(number for number in membership.conf.voters if number != own)
    learner = Member(LEARNER, URLS, "m9", is_learner=True)
    members = {**membership.members, LEARNER: learner}
    joining = {**membership.members, LEARNER: replace(learner, is_learner=False, is_joining=True)}
    voters = membership.conf.voters
    return [
        replace(membership, conf=ConfState(voters, (), (LEARNER,)), members=members),
        replace(membership, conf=ConfState((*voters, LEARNER), voters, ()), members=members),
        replace(membership, conf=ConfState(voters, (), (LEARNER,)), members=joining),
        replace(membership, conf=ConfState(others[:1], voters, (own, LEARNER)), members=members),
    ]


@pytest.mark.parametrize("case", range(4))
@pytest.mark.parametrize("has_tail", [False, True])
def test_force_new_cluster_removes_all_other_members(tmp_path: Path, case: int, has_tail: bool) -> None:
    """etcd #20893 and #20055: learners that only a snapshot named were kept, and in a corner case other members."""
    first = begin(tmp_path)
    own = first.meta.member_id
    membership = lost(first.meta.membership, own)[case]
    first.meta_files.write(Meta(own, membership))
    if has_tail:
        late = Member(77, ("http://10.0.0.77:2380",), "late", is_learner=True)
        conf = ConfState(tuple(sorted({own, *membership.conf.voters})), (), (77,))
        first.wal.append([Entry(1, 2, EntryKind.CONF, encode(conf, pack_newcomer(late)))], HardState(2, 0, 0))
    first.wal.close()
    start = begin(tmp_path)
    force_new_cluster(start, 7)
    start.wal.close()
    again = begin(tmp_path)
    now = known_membership(again.meta.membership, again.wal.recovered, again.wal.last_index)
    assert list(now.members) == [own]
    assert now.conf == ConfState(voters=(own,))
    assert not now.members[own].is_learner
    assert again.wal.hard_state.commit == again.wal.last_index
    again.wal.close()
