"""Lists without values come from the index and agree with the full list for each key."""

import random
from pathlib import Path

import pytest

from harness import seeds
from quorate.proto import rpc_pb2
from quorate.storage.mvcc import ranges
from quorate.storage.reads import scans
from quorate.storage.reads.scans import DeferredAnswer, KeyScan
from tests.storage.member import Member

LEASE = 7
EVERYTHING = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", keys_only=True)


@pytest.fixture(params=[500, 0], ids=["inline", "in slices"])
def member(member: Member, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Member:
    """Keys with one version and with hundreds, long keys, leased keys, empty values, and some deleted keys."""
    monkeypatch.setattr(ranges, "INLINE_KEYS_MAX", request.param)
    monkeypatch.setattr(scans, "SLICE_KEYS", 7)
    dice = random.Random(seeds.fixed(3))
    member.grant(LEASE, 600)
    for number in range(60):
        key = b"k%03d" % number + b"x" * dice.choice([0, 0, 130])
        for _ in range(dice.choice([1, 1, 2, 300])):
            member.put(key, b"v" * dice.choice([0, 1, 200, 20_000]), lease=dice.choice([0, LEASE]))
        if dice.random() < 0.2:
            member.delete(key)
    return member


def expected(member: Member, **options: int) -> rpc_pb2.RangeResponse:
    whole = member.range(b"\0", b"\0", **options)
    for pair in whole.kvs:
        pair.ClearField("value")
    return whole


def test_a_key_list_is_complete_and_has_no_values(member: Member) -> None:
    for _ in range(2):  # from memory alone, and after a restart
        for _ in range(2):
            assert expected(member) == member.range(b"\0", b"\0", keys_only=True)
        assert expected(member, limit=11) == member.range(b"\0", b"\0", keys_only=True, limit=11)
        member.commit_and_restart()


def test_a_single_key_and_an_empty_range_have_their_answers(member: Member) -> None:
    (first, *_) = member.range(b"\0", b"\0").kvs
    found = member.range(first.key, keys_only=True)
    assert 1 == found.count
    assert (first.key, first.version, b"") == (found.kvs[0].key, found.kvs[0].version, found.kvs[0].value)
    assert not member.range(b"z", b"zz", keys_only=True).count


def test_a_second_key_list_reads_no_rows(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    member.commit_and_restart()
    scan = named(member)
    assert scan.needs_reader
    scan.read()
    scan.remember()
    assert not named(member).needs_reader


def named(member: Member) -> KeyScan:
    store = member.state.store
    scan = KeyScan(store, EVERYTHING, store.revision, b"")
    while not scan.is_prepared:
        scan.prepare()
    return scan


def test_changes_between_two_slices_are_not_in_the_list(member: Member) -> None:
    store = member.state.store
    whole = expected(member)
    scan = KeyScan(store, EVERYTHING, store.revision, b"")
    scan.prepare()
    keys = [pair.key for pair in whole.kvs]
    member.put(keys[-1], b"changed")
    member.delete(keys[-2])
    member.put(b"new")
    member.delete(keys[0])
    while not scan.is_prepared:
        scan.prepare()
    member.state.commit()
    found = rpc_pb2.RangeResponse.FromString(b"".join(scan.read()))
    whole.ClearField("header")
    assert whole == found
    scan.remember()
    assert expected(member) == member.range(b"\0", b"\0", keys_only=True)
    member.put(keys[-1], b"again")
    assert expected(member) == member.range(b"\0", b"\0", keys_only=True)


def test_a_large_list_uses_the_index(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ranges, "INLINE_KEYS_MAX", 2)
    member = Member(tmp_path / "db")
    for number in range(5):
        member.put(b"%d" % number)
    answer = member.reads.range(EVERYTHING.SerializeToString())
    assert isinstance(answer, DeferredAnswer)
    assert isinstance(answer.work, KeyScan)
    member.close()
