"""Damaged and missing files, retention, encryption and verification."""

import errno
import io
import re
import shutil
from dataclasses import replace

import pytest

from quorate.backup.encryption import Garbled, Keyring
from quorate.backup.restore import verification
from quorate.backup.restore.choice import Unreachable
from quorate.backup.restore.replay import Mismatch
from quorate.backup.shipping import retention
from quorate.storage.backup import changes
from tests.backup.world import key_file, write

DAMAGES = {
    "missing": lambda path: path.unlink(),
    "cut": lambda path: path.write_bytes(path.read_bytes()[:-1]),
    "empty": lambda path: path.write_bytes(b""),
    "flipped": lambda path: path.write_bytes(flipped(path.read_bytes())),
}


def flipped(content):
    middle = len(content) // 2
    return content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1 :]


def verified(world, node):
    (scratch := world.directory / "scratch").mkdir(exist_ok=True)
    return verification.verify(world.archive, node.state.history, node.config.database_path, scratch)


@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize("is_encrypted", [False, True], ids=["plain", "encrypted"])
def test_each_damaged_file_is_named_and_what_is_offered_can_be_restored(world, damage, is_encrypted):
    if is_encrypted:
        world.keys = Keyring(key_file(world.directory))
    node = world.node("m1")
    states = {state[0]: state for state in write(world, node, 4).values()}
    node.restart_shipper()
    states |= {state[0]: state for state in write(world, node, 8).values()}
    node.shipper.finish()
    files = [*world.files("full.db"), *world.files()]
    for path in files[:-1] if damage == "missing" else files:  # nothing names the last piece
        content = path.read_bytes()
        DAMAGES[damage](path)
        with pytest.raises(Unreachable, match=str(path.relative_to(world.place))) as refusal:
            world.restore()
        for revision in map(int, re.findall(r" to \S+ \(revision (\d+)\)", str(refusal.value))):
            assert states[revision] == world.restored(revision=revision)
        path.write_bytes(content)
    assert node.content() == world.restored()


def test_a_damaged_full_backup_is_bridged_by_the_one_before(world):
    node = world.node("m1", backup_full_interval=4000)
    write(world, node, 7)
    node.shipper.finish()
    _, newer = world.files("full.db")
    DAMAGES["flipped"](newer)
    assert node.content() == world.restored()
    report = verified(world, node)
    assert [f"{newer.relative_to(world.place)} is damaged: its checksum is wrong"] == report["problems"]
    assert report["needs_full_backup"]


def test_a_file_in_the_place_of_another_is_noticed(world):
    node = world.node("m1", backup_full_interval=4000)
    write(world, node, 7)
    node.shipper.finish()
    older, newer = world.files("full.db")
    shutil.copy(older, newer)
    assert node.content() == world.restored()
    shutil.copy(*world.files()[1:3])
    with pytest.raises(Unreachable, match="is a copy of"):
        world.restore()


def test_verification_compares_with_the_member_and_reads_old_files(world):
    node = world.node("m1", backup_full_interval=6000)
    write(world, node, 9)
    node.shipper.finish()
    report = verified(world, node)
    assert ([], node.content()[2], len(world.files()) + 2) == (report["problems"], report["hash"], report["files"])
    DAMAGES["flipped"](old := world.files()[2])
    report = verified(world, node)
    assert [f"{old.relative_to(world.place)} is damaged: its checksum is wrong"] == report["problems"]
    assert not report["needs_full_backup"]


def test_a_full_backup_that_is_under_way_is_no_fault(world, node):
    write(world, node, 3)
    node.member.compact(node.member.put(b"k").header.revision)
    node.target.error, node.target.only = OSError(errno.EIO, "Slow"), "full.db"
    world.run(1)
    assert 2 == len(world.archive.segments(node.state.history))
    assert [] == verified(world, node)["problems"]


@pytest.mark.parametrize("lost", [changes.KEYS, changes.LEASES])
def test_verification_finds_changes_that_the_shipper_dropped(world, monkeypatch, lost):
    read = changes.Follower.read

    def lossy(*arguments):
        return [step._replace(edits=[each for each in step.edits if each[0] != lost]) for step in read(*arguments)]

    node = world.node("m1")
    world.run()
    monkeypatch.setattr(changes.Follower, "read", lossy)
    node.member.put(b"k")
    node.member.grant(1, 500)
    world.run(3)
    (problem,) = verified(world, node)["problems"]
    assert "differ" in problem
    if lost == changes.KEYS:
        with pytest.raises(Mismatch):
            world.restore()


@pytest.mark.parametrize(("retention_s", "keep", "kept_s"), [(10, 1, 10), (0, 3, 8), (0, 1, 0), (1000, 1, 27)])
def test_retention_keeps_every_moment_of_its_time_and_count(world, retention_s, keep, kept_s):
    settings = {"backup_full_interval": 4000, "backup_retention": retention_s * 1000, "backup_keep": keep}
    node = world.node("m1", **settings)
    states = write(world, node, 28)
    node.shipper.finish()
    (history,) = world.histories()
    ((first, _),) = history.spans()
    assert kept_s <= (world.now_ms - first.time_ms) / 1000 <= kept_s + 10
    assert [] == history.faults
    oldest = min(at for at in states if at >= first.time_ms)
    assert states[oldest] == world.restored(time_ms=oldest)


def test_retention_leaves_other_histories_and_foreign_files(world):
    old = world.node("old")
    write(world, old, 3)
    old.shipper.finish()
    old.runs = False
    new = world.node("new", backup_full_interval=2000, backup_retention=0, backup_keep=1)
    world.run(1)
    (notes := next(world.place.glob(f"v1/{new.state.history}/0*")) / "notes.txt").touch()
    write(world, new, 12)
    assert (2, True) == (len(world.files("full.db")), notes.exists())
    assert old.content() == world.restored(old.state.history)


def test_retention_keeps_the_segment_that_a_late_writer_continued(world):
    first = world.node("m1", backup_full_interval=4000)
    write(world, first, 7)
    archive, history = world.archive, first.state.history
    older, newer = archive.segments(history)
    late = replace(archive.header(history, newer, 0), segment="00000003-00000000")
    archive.write_piece(late, b"")
    assert [] == retention.prune(archive, history, world.now_ms, 1)
    archive.delete_segment(history, late.segment)
    assert [older] == retention.prune(archive, history, world.now_ms, 1)


def test_an_encrypted_backup_shows_no_key_and_needs_its_own(world):
    world.keys = Keyring(file := key_file(world.directory))
    node = world.node("m1")
    node.member.put(b"secret-key", b"secret-value")
    write(world, node, 3, b"secret-value")
    node.shipper.finish()
    for path in [*world.files(), *world.files("full.db")]:
        assert path.read_bytes().startswith(b"age-encryption.org/v1\n")
        assert b"secret" not in path.read_bytes()
    for other, reason in ((None, "name the key file"), (key_file(world.directory, "other"), "not in the key file")):
        world.keys = Keyring(other)
        with pytest.raises(Unreachable, match=reason):
            world.restore()
    world.keys = Keyring(key_file(world.directory, "both", file.read_text()))
    assert node.content() == world.restored()


def test_a_new_key_causes_a_full_backup(world, node):
    write(world, node, 3)
    node.keys = world.keys = Keyring(key_file(world.directory))
    node.restart_shipper()
    write(world, node, 8)
    assert [False, True] == [path.read_bytes().startswith(b"age") for path in world.files("full.db")]


@pytest.mark.parametrize("calls", range(4))
def test_an_error_of_a_stream_passes_through_the_cipher(tmp_path, calls):
    keys, sealed = Keyring(key_file(tmp_path)), io.BytesIO()
    keys.encrypt(io.BytesIO(bytes(300_000)), sealed.write)
    for run, content in ((keys.encrypt, bytes(300_000)), (keys.decrypt, sealed.getvalue())):
        left = iter(range(calls))

        def write_block(_block, left=left):
            if next(left, None) is None:
                raise OSError(errno.ENOSPC, "full")

        with pytest.raises(OSError, match="full"):
            run(io.BytesIO(content), write_block)
    with pytest.raises(Garbled):
        keys.decrypt(io.BytesIO(sealed.getvalue()[: 70_000 * calls + 30]), len)
