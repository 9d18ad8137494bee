"""The revision at a time: storage finds the changes around a second, and api judges them."""

import random
from contextlib import closing
from datetime import UTC, datetime

import pytest

from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.revisions import only_revision
from quorate.proto import explore_pb2 as explore
from quorate.proto import rpc_pb2 as rpc
from quorate.storage.backup import restoration
from quorate.wire.messages import Op
from tests.storage.explore.requests import ask
from tests.storage.member import Member
from tests.storage.mvcc.test_moments import NOON, change
from tests.storage.v2.members import member_of


@pytest.fixture
def member(tmp_path):
    with closing(member_of(tmp_path / "db")) as member:
        yield member


def revision_at(member, unix_s):
    """The revision, or the RestError."""
    answer = ask(member, revision_at=explore.RevisionAt(unix_s=unix_s))
    try:
        return only_revision(answer, datetime.fromtimestamp(unix_s, UTC))
    except RestError as problem:
        return problem


def compact(member, revision):
    change(member, 0, Op.COMPACT, rpc.CompactionRequest(revision=revision))
    member.finish_compaction()


def test_a_second_includes_all_its_changes(member):
    assert 1 == revision_at(member, NOON)
    for unix_s in (NOON, NOON, NOON + 5):
        change(member, unix_s)
    assert [1, 3, 3, 4, 4] == [revision_at(member, NOON + offset) for offset in (-1, 0, 4, 5, 6)]


@pytest.mark.parametrize(
    ("stamps", "compacted", "kind", "sentence"),
    [
        ([0, 0], 0, "time-not-recorded", "any revision from 1 to 3"),
        ([NOON - 9, 0, 0, NOON + 9], 0, "time-not-recorded", "any revision from 2 to 4"),
        ([0, 0, 0, NOON + 9], 3, "time-not-recorded", "any revision from 3 to 4"),
        ([NOON - 9, NOON + 60, NOON - 5, NOON + 70], 0, "time-ambiguous", "any revision from 2 to 4"),
        ([NOON - 9, NOON + 1, NOON + 2], 3, "compacted", "begins at 2023-11-14 22:13:21 UTC, with revision 3"),
    ],
)
def test_a_time_without_a_single_revision_is_refused_with_the_reason(member, stamps, compacted, kind, sentence):
    for unix_s in stamps:
        change(member, unix_s)
    if compacted:
        compact(member, compacted)
    problem = revision_at(member, NOON)
    assert kind == problem.kind
    assert sentence in problem.error.text


def test_the_revisions_that_a_restore_skipped_have_no_time(member, tmp_path):
    change(member, NOON)
    member.state.commit()
    member.close()
    restoration.renew(tmp_path / "db", 0, 1, bump=1000, mark_compacted=True)
    restored = Member(tmp_path / "db")
    first = change(restored, NOON + 60)
    assert "compacted" == revision_at(restored, NOON + 30).kind
    assert first == revision_at(restored, NOON + 60)
    restored.close()


@pytest.mark.parametrize("seed", range(2))
def test_a_revision_is_given_exactly_if_it_separates_earlier_changes_from_later_ones(seed, member):
    dice = random.Random(seed)
    stamps, unix_s, oldest, answered = {1: 1}, NOON, 1, 0  # the empty store is older than everything
    for _ in range(12):
        for _ in range(6):
            unix_s += dice.choice((0, 0, 20, 40)) if dice.random() < 0.96 else -60
            stamp = unix_s if dice.random() < 0.85 else 0
            key = b"k%d" % dice.randrange(3)
            put, delete = (Op.PUT, rpc.PutRequest(key=key)), (Op.DELETE_RANGE, rpc.DeleteRangeRequest(key=key))
            stamps.setdefault(change(member, stamp, *dice.choice((put, delete))), stamp)
        if dice.random() < 0.4 and oldest < max(stamps):
            compact(member, oldest := dice.randint(oldest + 1, max(stamps)))
        for asked in dice.sample(range(unix_s - 200, unix_s + 50, 10), 8):
            earlier = [revision for revision, stamp in stamps.items() if revision >= oldest and 0 < stamp <= asked]
            later = [revision for revision, stamp in stamps.items() if revision >= oldest and stamp > asked]
            found = revision_at(member, asked)
            if earlier and max(earlier) + 1 == min(later, default=max(stamps) + 1):
                assert max(earlier) == found
                answered += 1
            else:
                assert isinstance(found, RestError)
    assert answered > 10
