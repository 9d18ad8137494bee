"""Who ships, and what happens when members, the target or the database fail."""

import errno
import os
import shutil

import pytest

from quorate.backup import note, targets
from quorate.backup.restore.choice import Unreachable
from quorate.backup.shipping import shipper, timestamps, writer
from quorate.backup.shipping.shipper import BackupRefused
from quorate.backup.shipping.timestamps import Timestamps
from quorate.node.places import RESTORED_FROM
from quorate.storage.backup import changes, restoration
from quorate.storage.backup.changes import ChangeSource, Unreadable, Watermarks
from quorate.storage.db import snapshot
from tests.backup.world import content_of, write

LOSS_S_MAX = 10


def shipping(world):
    return [node.config.name for node in world.nodes if node.runs and node.state.is_shipping]


@pytest.fixture
def cluster(world):
    first = world.node("m1")
    return first, world.node("m2", following=first), world.node("m3", following=first)


def test_one_member_ships_and_the_others_know_the_age(world, cluster):
    write(world, cluster[0], 15)
    assert ["m1"] == shipping(world)
    assert 1 == len(world.files("full.db"))
    assert all(node.age_s < 4 for node in cluster)


@pytest.mark.parametrize("has_quorum", [True, False], ids=["with a majority", "without"])
@pytest.mark.parametrize("failure", ["process", "target"])
def test_another_member_continues_without_a_full_backup_or_a_gap(world, cluster, failure, has_quorum):
    first, second, third = cluster
    states = write(world, first, 5)
    first.runs, first.target.error = failure != "process", OSError(errno.EIO, "Broken")
    second.has_quorum = third.has_quorum = has_quorum
    for _ in range(12):
        states |= write(world, first, 1)
        assert first.content()[0] - max(second.state.revision, third.state.revision) < LOSS_S_MAX
    first.runs, first.target.error = True, None
    write(world, first, 8)
    assert shipping(world) in (["m2"], ["m3"])
    assert 1 == len(world.files("full.db"))
    for at, state in states.items():
        assert state == (world.restored(time_ms=at) if has_quorum else world.restored(revision=state[0]))


def test_a_member_that_lags_neither_ships_nor_begins_a_history(world, cluster):
    first, second, _ = cluster
    del world.followers[second]
    second.has_quorum = False
    write(world, first, 15)
    assert (["m1"], 1) == (shipping(world), len(world.histories()))


def test_the_shipper_of_an_idle_cluster_is_replaced(world, cluster):
    write(world, cluster[0], 3)
    world.run(15)
    cluster[0].runs = False
    world.run(50)
    assert 1 == len(shipping(world))


def test_a_first_full_backup_that_was_not_finished_is_made_by_another_member(world, cluster):
    first = cluster[0]
    first.target.error, first.target.only = OSError(errno.EIO, "Broken"), "full.db"
    world.run(1)
    with pytest.raises(Unreachable, match=r"full\.db is missing: it was not finished"):
        world.restore()
    first.runs = False
    write(world, first, 12)
    world.run(3)
    assert first.content() == world.restored()
    assert [[]] == [history.faults for history in world.histories()]


@pytest.mark.parametrize("is_restored", [True, False], ids=["restored", "founded again"])
@pytest.mark.parametrize("writes", [0, 30], ids=["behind", "ahead"])
def test_a_cluster_with_the_same_id_gets_a_history_of_its_own(world, is_restored, writes):
    old = world.node("old")
    write(world, old, 8)
    world.run(3)
    database = world.restore(revision=4) if is_restored else None
    if database:
        restoration.renew(database, 1, 1)
        database.with_name(RESTORED_FROM).write_text("")  # as after `snapshot restore`
    new = world.node("new", database=database)
    for number in range(writes):
        new.member.put(b"k%d" % (number % 5), b"other")
    for node in (old, new, old, new):
        write(world, node, 6, node.config.name.encode())
    world.run(3)
    assert ["old", "new"] == shipping(world)
    assert [node.content() for node in (old, new)] == [world.restored(node.state.history) for node in (old, new)]
    for point in ({}, {"time_ms": world.now_ms - 11_000}):
        with pytest.raises(Unreachable, match="choose one with --history"):
            world.restore(**point)


def test_a_cluster_that_differs_only_in_an_old_value_is_not_continued(world):
    old = world.node("old")
    old.member.put(b"a", b"1")
    old.member.put(b"b", b"same")
    world.run(3)
    old.runs = False
    new = world.node("new")
    new.member.put(b"a", b"2")
    new.member.put(b"b", b"same")
    world.run(10)
    assert old.state.history != new.state.history
    assert [node.content() for node in (old, new)] == [world.restored(node.state.history) for node in (old, new)]


def test_a_cluster_that_was_restored_from_the_very_end_leaves_the_history_to_the_old_one(world):
    old = world.node("old")
    write(world, old, 3)
    world.run(3)
    new = world.node("new", database=world.restore())
    world.run(8)
    write(world, new, 8)
    assert (["old", "new"], old.content()) == (shipping(world), world.restored(old.state.history))
    assert old.state.history != new.state.history


def test_a_target_that_refused_all_members_at_first_gets_one_history(world, cluster):
    for node in cluster:
        node.target.error, node.target.only = OSError(errno.EACCES, "Permission denied"), ".changes"
    write(world, cluster[0], 12)
    assert ["permission denied"] * 3 == [node.state.problem for node in cluster]
    for node in cluster:
        node.target.error = None
    write(world, cluster[0], 12)
    assert (1, 1, [""] * 3) == (len(world.histories()), len(shipping(world)), [node.state.problem for node in cluster])


def test_a_member_that_is_slow_to_begin_a_history_joins_that_of_a_faster_one(world, monkeypatch):
    slow = world.node("m1")
    fast = world.node("m2", following=slow)
    fast.leads, position_at = True, changes.position_at

    def slowly(*arguments):
        monkeypatch.setattr(changes, "position_at", position_at)
        fast.turn()
        return position_at(*arguments)

    monkeypatch.setattr(changes, "position_at", slowly)
    write(world, slow, 8)
    assert (1, ["m2"]) == (len(world.histories()), shipping(world))


def test_data_that_was_set_back_leaves_its_history(world, node):
    write(world, node, 5)
    before = node.state.history
    node.runs = False
    again = world.node("again")
    shutil.copy(node.config.member_path / note.FILE, again.config.member_path)
    again.restart_shipper()
    write(world, again, 8)
    assert again.state.history not in ("", before)


def test_compaction_that_passes_the_backup_causes_a_full_one_and_a_gap(world, node):
    states = write(world, node, 4)
    lost = node.member.put(b"k0").header.revision
    node.member.compact(node.member.put(b"k0").header.revision, physical=True)
    write(world, node, 6)
    world.run(3)
    assert 2 == len(world.histories()[0].spans())
    assert node.content() == world.restored()
    assert states == {at: world.restored(time_ms=at) for at in states}
    with pytest.raises(Unreachable, match=f"does not have revision {lost}"):
        world.restore(revision=lost)


def test_a_failing_target_costs_bounded_memory_and_loses_no_moment(world, monkeypatch):
    for module, name in ((writer, "PIECE_BYTES"), (writer, "QUEUED_BYTES_MAX"), (changes, "SLICE_BYTES")):
        monkeypatch.setattr(module, name, 2000)
    node = world.node("m1")
    write(world, node, 3)
    node.target.error = OSError(errno.ENOSPC, "No space left on device", "/backups")
    states = write(world, node, 20, bytes(1000))
    assert "/backups: no space left on device" == node.state.problem
    assert node.age_s >= 20
    assert sum(len(body) for _, body in node.shipper._writer._queue) < 6000
    node.target.error = None
    world.run(8)
    assert ("", node.content()[0]) == (node.state.problem, node.state.revision)
    assert states == {at: world.restored(time_ms=at) for at in states}


@pytest.mark.parametrize("lost", ["everything", "full.db", "0000000000.changes"])
def test_a_target_that_lost_its_base_gets_a_new_one(world, node, lost):
    write(world, node, 3)
    shutil.rmtree(world.place) if lost == "everything" else world.files(lost)[0].unlink()
    write(world, node, 14)
    world.run(3)
    assert node.content() == world.restored()


def test_many_changes_make_a_full_backup_due(world, monkeypatch):
    monkeypatch.setattr(shipper, "CHANGES_BYTES_MIN", 0)
    node = world.node("m1")
    write(world, node, 6, bytes(50_000))
    assert len(world.files("full.db")) > 1


def test_a_member_that_stands_by_makes_a_requested_full_backup(world, cluster):
    write(world, cluster[0], 3)
    world.run(3)
    made = cluster[1].shipper.request_full()
    write(world, cluster[0], 8)
    assert made.result(0).segment in str(world.files("full.db")[-1])
    assert ["m2"] == shipping(world)


def test_a_requested_full_backup_fails_with_the_reason(world, node):
    world.run(3)
    for only in ("full.db", ""):
        node.target.error, node.target.only = OSError(errno.EACCES, "Permission denied", "/backups"), only
        made = node.shipper.request_full()
        world.run(2)
        with pytest.raises(BackupRefused, match="/backups: permission denied"):
            made.result(0)


def test_the_last_changes_are_shipped_at_a_stop(world, node):
    write(world, node, 3)
    node.member.put(b"last")
    expected = node.content()
    node.shipper.finish()
    assert expected == world.restored()


def test_a_damaged_record_is_not_shipped(world, node):
    write(world, node, 3)
    world.run(3)
    expected = node.content()
    node.member.put(b"k", b"value")
    node.member.state.commit()
    node.member.state.database.connection.execute("UPDATE history SET crc = crc + 1 WHERE key = x'6b'")
    world.run(5)
    assert "damaged" in node.state.problem
    assert expected == world.restored()


def test_a_replaced_database_is_opened_again(world):
    node, other = world.node("m1"), world.node("m2")
    other.member.put(b"k")
    other.member.state.commit()
    source = ChangeSource(node.config.database_path)
    assert 1 == source.marks().revision
    node.member.close()
    snapshot.install(snapshot.create(other.member.state.database).path, source.path)
    node.member.log = list(other.member.log)
    node.member.open()
    node.member.put(b"in the WAL of the new file")
    node.member.state.commit()
    assert 3 == source.marks().revision
    assert 3 == content_of(source.path)[0]  # closing the old file has left the new WAL alone
    source.path.unlink()
    with pytest.raises(Unreadable):
        source.marks()


def test_a_target_on_the_disk_of_the_member_leaves_it_room(tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: (100 << 30, 0, targets.RESERVE_BYTES + 10))
    target = targets.Directory(tmp_path / "target", tmp_path)
    target.create("a")
    with pytest.raises(OSError, match="left to the member's data"), target.writing("a/file") as write_block:
        write_block(bytes(11))
    assert [] == os.listdir(tmp_path / "target" / "a")  # noqa: PTH208 - names


def test_timestamps_are_merged_and_still_enclose_each_change(world, monkeypatch, tmp_path):
    monkeypatch.setattr(timestamps, "TIMESTAMPS_MAX", 8)
    seen, made = Timestamps(tmp_path / "seen", world.clock), {}
    for index in range(1, 100):
        seen.note_read(seen.now(), index - 1)
        world.clock.now += 1
        made[index] = seen.note(Watermarks(index, index, -1)).time_ms
    assert len(seen.after(0)) <= 8
    for index, time_ms in made.items():
        assert seen.after(index - 1)[0].since_ms < time_ms <= seen.after(index - 1)[0].time_ms


def test_timestamps_survive_a_restart_in_a_file_of_bounded_size(world, monkeypatch, tmp_path):
    monkeypatch.setattr(timestamps, "APPENDED_MAX", 5)
    seen = Timestamps(file := tmp_path / "seen", world.clock)
    for index in range(1, 50):
        world.clock.now += 1
        seen.note(Watermarks(index, index, -1))
        seen.forget(index - 3)
    file.write_bytes(file.read_bytes() + b"cut")
    assert [47, 48, 49] == [each.revision for each in seen.after(46)]
    assert seen.after(46) == Timestamps(file, world.clock).after(46)
    assert file.stat().st_size < 400
