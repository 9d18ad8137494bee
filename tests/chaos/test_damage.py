"""The faults of stored data change exactly the bytes that they name."""

import random
from pathlib import Path

import pytest

from harness.chaos.faults import file_damage
from harness.chaos.faults.registry import NotNow

WRITTEN = bytes(range(1, 256)) * 40


@pytest.fixture
def member(tmp_path: Path) -> Path:
    """A log of three partly filled segments, two copies of the membership, and a database."""
    (tmp_path / "wal").mkdir()
    (tmp_path / "snap").mkdir()
    for number in range(3):
        (tmp_path / "wal" / f"{number}-{number}.wal").write_bytes(WRITTEN.ljust(20_000, b"\0"))
    for name in ("wal/meta.a", "wal/meta.b", "snap/db"):
        (tmp_path / name).write_bytes(WRITTEN)
    return tmp_path


def contents(member: Path) -> dict[str, bytes]:
    return {str(path.relative_to(member)): path.read_bytes() for path in member.rglob("*") if path.is_file()}


def turned(before: bytes, after: bytes) -> int:
    """The number of different bits. The length must be equal."""
    return sum((a ^ b).bit_count() for a, b in zip(before, after, strict=True))


@pytest.mark.parametrize("seed", range(20))
def test_one_bit_flips_in_the_written_part_of_some_segments(member: Path, seed: int) -> None:
    before = contents(member)
    file_damage.flip_bits_of_log(member, random.Random(seed))
    after = contents(member)
    changed = [name for name in before if before[name] != after[name]]
    assert changed
    assert all(name.endswith(".wal") for name in changed)
    assert [1] * len(changed) == [turned(before[name][: len(WRITTEN)], after[name][: len(WRITTEN)]) for name in changed]


@pytest.mark.parametrize("seed", range(20))
def test_the_last_segment_is_never_deleted(member: Path, seed: int) -> None:
    before = contents(member)
    file_damage.lose_segment(member, random.Random(seed))
    after = contents(member)
    assert before["wal/2-2.wal"] == after["wal/2-2.wal"]
    assert 1 == sum(before[name] != after.get(name) for name in before)


def test_a_log_of_one_segment_loses_none(member: Path) -> None:
    for number in range(2):
        (member / "wal" / f"{number}-{number}.wal").unlink()
    with pytest.raises(NotNow):
        file_damage.lose_segment(member, random.Random(1))


def test_both_copies_of_the_membership_are_damaged(member: Path) -> None:
    before = contents(member)
    file_damage.lose_membership(member, random.Random(1))
    after = contents(member)
    assert ["wal/meta.a", "wal/meta.b"] == sorted(name for name in before if before[name] != after[name])


@pytest.mark.parametrize("damage", [file_damage.flip_bits_of_database, file_damage.cut_database])
def test_damage_to_the_database_does_not_change_the_log(member: Path, damage: file_damage.Damage) -> None:
    before = contents(member)
    damage(member, random.Random(1))
    after = contents(member)
    assert ["snap/db"] == [name for name in before if before[name] != after[name]]


@pytest.mark.parametrize("name", file_damage.DAMAGES)
def test_a_new_member_has_nothing_to_damage(tmp_path: Path, name: str) -> None:
    with pytest.raises(NotNow):
        file_damage.DAMAGES[name](tmp_path, random.Random(1))


def test_an_earlier_log_replaces_all_later_segments_and_leaves_the_database(member, tmp_path_factory):
    before, past = contents(member), tmp_path_factory.mktemp("past")
    file_damage.replace_folders(member, past, ("wal",))
    for name in ("wal/2-2.wal", "wal/3-3.wal", "snap/db"):
        (member / name).write_bytes(b"later")
    file_damage.replace_folders(past, member, ("wal",))
    assert before | {"snap/db": b"later"} == contents(member)
