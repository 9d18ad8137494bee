"""A member that lost all other members for good."""

from pathlib import Path

import pytest

from quorate.consensus.members.membership import known_membership
from quorate.consensus.raft.confchange import encode
from quorate.consensus.raft.messages import ConfState, Entry, EntryKind, HardState
from quorate.consensus.start.new_cluster import force_new_cluster
from quorate.node.process.lifecycle import OperatorError
from quorate.wire import limits
from tests.consensus.start.starts import begin


def test_a_member_that_continues_alone_keeps_its_ids_and_its_log(tmp_path: Path) -> None:
    start = begin(tmp_path)
    own, cluster_id = start.meta.member_id, start.meta.membership.cluster_id
    start.wal.append([Entry(i, 4, EntryKind.BATCH, b"x%d" % i) for i in range(1, 6)], HardState(5, 0, 2))
    start.wal.close()
    start = begin(tmp_path)
    force_new_cluster(start, 7)
    assert (6, HardState(12, own, 6)) == (start.wal.last_index, start.wal.hard_state)
    start.wal.close()
    again = begin(tmp_path)
    assert [b"x1", b"x2", b"x3", b"x4", b"x5"] == [entry.payload for entry in again.wal.entries(1, 6, 1 << 20)]
    membership = known_membership(again.meta.membership, again.wal.recovered, 6)
    assert (cluster_id, ConfState(voters=(own,))) == (membership.cluster_id, membership.conf)
    assert [own] == list(membership.members)
    assert 2 == len(membership.removed)
    force_new_cluster(again, 7)
    assert 6 == again.wal.last_index
    again.wal.close()


def test_a_removed_member_cannot_continue_alone(tmp_path: Path) -> None:
    start = begin(tmp_path)
    others = tuple(number for number in sorted(start.meta.membership.members) if number != start.meta.member_id)
    entry = Entry(1, 1, EntryKind.CONF, encode(ConfState(voters=others)))
    start.wal.append([entry], HardState(1, 0, 1))
    start.wal.recovered.append(entry)
    with pytest.raises(OperatorError, match="was removed from its cluster"):
        force_new_cluster(start, 7)
    start.wal.close()


def test_a_member_that_continues_alone_keeps_the_limits(tmp_path: Path) -> None:
    wanted = {"reports": limits.Limit(calls_per_s=5)}
    start = begin(tmp_path)
    start.wal.append([Entry(1, 4, EntryKind.ATTR, limits.pack(wanted))], HardState(5, 0, 1))
    start.wal.close()
    start = begin(tmp_path)
    force_new_cluster(start, 7)
    start.wal.close()
    membership = known_membership(start.meta.membership, start.wal.recovered, 2)
    assert (1, wanted) == (len(membership.members), membership.limits)
