"""A restore that would have to guess refuses or warns, and a member in doubt ships nothing and says so."""

import errno
import shutil
from pathlib import Path

import pytest

from quorate.backup import note
from quorate.backup.catalog import Point
from quorate.backup.encryption import MAGIC, Keyring
from quorate.backup.restore.choice import Restoration, Unreachable
from quorate.backup.targets import Directory
from quorate.discovery import restoring
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2
from quorate.storage.backup import restoration
from quorate.wire.messages import Op, Origin, pack_chunk, pack_command, stamp
from tests.backup.world import PEERS, content_of, key_file, write
from tests.storage.member import CLUSTER_ID


def restored(world, name, point=Point(), **choice):  # noqa: B008 - immutable
    (directory := world.directory / name).mkdir()
    job = Restoration(world.archive, point, **choice)
    job.write_database(directory / "db")
    return job.reached, content_of(directory / "db")


def ended(world, name, writes=3, **options):
    node = world.node(name, **options)
    write(world, node, writes, name.encode())
    world.run(3)
    node.runs = False
    return node


def continued(world, cluster_id=CLUSTER_ID, urls=PEERS):
    """The history that a founder without data restores; None for a member that has to join."""
    listed = ",".join(f"m{number}={url}" for number, url in enumerate(urls))
    config = Config(name="m0", initial_cluster=listed, initial_advertise_peer_urls=list(urls[:1]))
    found = restoring.find(world.archive, config, cluster_id)
    return found.piece.partition("/")[0] if found.is_founder else None


def successor(world, name, of, **options):
    database = world.restore(of.state.history)
    restoration.renew(database, 1, 1)
    return ended(world, name, database=database, **options)


@pytest.mark.parametrize("kind", ["newest", "revision", "time"])
def test_the_named_piece_gives_the_same_state_whatever_is_shipped_later(world, node, kind):
    node.member.apply(Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name="early", hashedPassword="eA=="))
    (at, state), *_ = reversed(write(world, node, 3).items())
    world.run(12)
    point = {"newest": Point(), "revision": Point(revision=state[0]), "time": Point(time_ms=at)}[kind]
    reached, first = restored(world, "first", point)
    node.member.apply(Op.USER_DELETE, rpc_pb2.AuthUserDeleteRequest(name="early"))
    node.member.grant(7, 600)
    node.shipper.request_full()
    world.run(5)
    ended(world, "another cluster")
    assert (reached, first) == restored(world, "second", point, piece=reached.piece)


def test_no_point_chooses_among_histories(world):
    lost = ended(world, "lost")
    other = ended(world, "other", 8)
    for point in ({}, {"revision": 8}, {"time_ms": world.now_ms - 4000}, {"time_ms": world.now_ms - 15_000}):
        with pytest.raises(Unreachable, match="choose one with --history"):
            world.restore(**point)
    assert [lost.content(), other.content()] == [world.restored(each.state.history[-8:]) for each in (lost, other)]


def test_an_unreadable_history_stops_neither_a_restore_nor_a_new_cluster(world, monkeypatch):
    old, reading = ended(world, "old"), Directory.reading

    def archived(self, name):
        if old.state.history in name:
            raise PermissionError(errno.EACCES, "the file is archived")
        return reading(self, name)

    monkeypatch.setattr(Directory, "reading", archived)
    new = ended(world, "new")
    assert new.content() == world.restored(new.state.history)
    with pytest.raises(Unreachable, match="cannot be read: the file is archived"):
        world.restore(old.state.history)


def test_a_damaged_piece_after_the_point_is_not_needed(world, node):
    at, state = next(iter(write(world, node, 12).items()))
    world.files()[-2].write_bytes(b"damaged")
    assert state == world.restored(time_ms=at) == world.restored(revision=state[0])


@pytest.mark.parametrize("changes_a_user", [False, True])
def test_a_restore_into_a_takeover_names_both_times_if_users_changed(world, changes_a_user):
    first = world.node("m1")
    world.node("m2", following=first)
    write(world, first, 4)
    first.runs = False
    if changes_a_user:
        first.member.apply(Op.USER_ADD, rpc_pb2.AuthUserAddRequest(name="late", hashedPassword="eA=="))
    at = next(iter(write(world, first, 12)))
    reached, _ = restored(world, "between", Point(time_ms=at))
    assert changes_a_user == bool(reached.doubt)
    for time_ms in reached.doubt or ():
        assert restored(world, str(time_ms), Point(time_ms=time_ms))[0].doubt is None


def test_a_whole_second_has_the_changes_that_were_recorded_in_it(world):
    node, second = world.node("m1"), world.now_ms // 1000 + 3
    world.run(3.75)
    for number, unix_s in enumerate((second, second, second + 1)):  # all are seen in the next second
        put = pack_command(Op.PUT, rpc_pb2.PutRequest(key=b"k").SerializeToString())
        node.apply(pack_chunk(Origin(1, 1, 0), number, [stamp(unix_s) + put]))
    world.run(15)
    assert [1, 3, 4] == [world.restored(time_ms=second * 1000 + ms)[0] for ms in (998, 999, 1999)]


@pytest.mark.parametrize("key", ["none", "another"])
@pytest.mark.parametrize("has_note", [True, False], ids=["restarted", "healed"])
def test_a_member_that_cannot_read_the_history_ships_nothing(world, key, has_note):
    world.keys = Keyring(key_file(world.directory))
    first = world.node("m1")
    second = world.node("m2", following=first)
    write(world, first, 4)
    first.runs, second.leads, before = False, True, world.files("*.*")
    second.keys = Keyring(key_file(world.directory, "other") if key == "another" else None)
    if not has_note:
        (second.config.member_path / note.FILE).unlink()
    second.restart_shipper()
    request = second.shipper.request_full()
    write(world, first, 40)
    assert before == world.files("*.*")
    assert request.exception(0) is not None
    assert second.state.problem.startswith("this member ships nothing, because v1/")


def test_a_member_with_a_key_replaces_a_shipper_without_one(world):
    plain = world.node("m1")
    world.node("m2", following=plain, keys=(keys := Keyring(key_file(world.directory))))
    write(world, plain, 15)
    before = set(world.files("*.*"))
    write(world, plain, 15)
    assert {True} == {path.read_bytes().startswith(MAGIC) for path in set(world.files("*.*")) - before}
    world.keys = keys
    assert "ships nothing" in plain.state.problem
    assert 1 == len(world.histories())


@pytest.mark.parametrize("away_s", [1, 3, 5, 30])
def test_an_absent_volume_leaves_no_hole_and_is_reported_while_it_lasts(world, node, away_s):
    states = write(world, node, 4)
    world.place.rename(away := world.directory / "away")
    states |= write(world, node, away_s)
    assert away_s < 3 or node.state.has_lost_files or "is the volume mounted?" in node.state.problem
    shutil.rmtree(world.place, ignore_errors=True)
    away.rename(world.place)
    write(world, node, 10)
    world.run(3)
    assert (node.content(), "", False) == (world.restored(), node.state.problem, node.state.has_lost_files)
    assert all(state == world.restored(revision=state[0]) for state in list(states.values())[::4])


def test_lost_files_are_reported_by_all_members_until_a_full_backup_is_requested(world):
    first = world.node("m1")
    second = world.node("m2", following=first)
    write(world, first, 4)
    shutil.rmtree(world.place)
    write(world, first, 20)
    assert [True, True] == [node.state.has_lost_files for node in (first, second)]
    second.shipper.request_full()
    write(world, first, 12)
    assert [False, False] == [node.state.has_lost_files for node in (first, second)]


def test_a_failed_deletion_is_reported_until_one_succeeds(world):
    node = world.node("m1", backup_full_interval=2000, backup_retention=0, backup_keep=1)
    node.target.error, node.target.only = OSError(errno.EIO, "Refused"), "delete"
    write(world, node, 8)
    assert "refused" == node.state.retention_problem
    node.target.error = None
    write(world, node, 8)
    assert ("", 1) == (node.state.retention_problem, len(world.files("full.db")))


def test_an_empty_cluster_reports_the_backup_beside_it_until_that_is_moved(world):
    lost = ended(world, "lost")
    empty = world.node("empty")
    follower = world.node("follower", following=empty)
    write(world, empty, 8)
    assert {(lost.state.history, 4)} == {
        (node.state.abandoned_history, node.state.abandoned_revision) for node in (empty, follower)
    }
    shutil.rmtree(world.place / "v1" / lost.state.history)
    world.run(80)
    assert ["", ""] == [node.state.abandoned_history for node in (empty, follower)]


def test_a_member_without_a_majority_reports_the_revision_of_the_backup(world):
    first = world.node("m1")
    survivor = world.node("m2", following=first)
    write(world, first, 4)
    del world.followers[survivor]
    survivor.runs = survivor.has_quorum = False
    write(world, first, 6)
    world.run(3)
    first.runs, survivor.runs, survivor.shipper = False, True, None
    survivor.restart_shipper()
    world.run(1)
    assert (5, 11) == (survivor.content()[0], survivor.state.revision)
    assert 11 == note.Note.load(survivor.config.member_path).end(CLUSTER_ID).position.revision


def test_the_history_to_continue_is_the_last_restored_one_whatever_clocks_and_tokens_say(world):
    assert restoring.NOTHING == continued(world)
    node = ended(world, "first")
    for name, cluster_id in (("second", CLUSTER_ID), ("with a new token", 7), ("fourth", CLUSTER_ID)):
        world.clock.now -= 1000
        node = successor(world, name, node, cluster_id=cluster_id)
        assert (node.state.history, "") == (continued(world), node.state.abandoned_history)
    assert [node.state.history, None] == [continued(world, 9, urls) for urls in (PEERS, PEERS[:1])]
    with pytest.raises(OperatorError, match="none of the cluster 9 or its members"):
        continued(world, 9, ("http://elsewhere:2380",))


@pytest.mark.parametrize("cluster_id", [CLUSTER_ID, 7], ids=["same id", "same members"])
@pytest.mark.parametrize("writes", [0, 2])
def test_an_empty_cluster_names_the_last_history_and_its_restore_ends_the_finding(world, cluster_id, writes):
    node = ended(world, "first")
    for name in ("second", "third", "fourth"):
        node = successor(world, name, node)
    empty = ended(world, "empty", writes, cluster_id=cluster_id)
    assert node.state.history == empty.state.abandoned_history
    cured = successor(world, "cured", node, cluster_id=cluster_id)
    cured.runs, cured.shipper = True, None
    (cured.config.member_path / note.FILE).unlink()
    cured.restart_shipper()
    history = continued(world, cluster_id)
    write(world, cured, 8)
    assert (history, "", 6) == (cured.state.history, cured.state.abandoned_history, len(world.histories()))


def test_a_cluster_that_began_in_the_mount_point_replaces_nothing(world):
    lost = ended(world, "lost")
    world.place.rename(away := world.directory / "away")
    empty = world.node("empty")
    write(world, empty, 3)
    shutil.rmtree(world.place)
    away.rename(world.place)
    write(world, empty, 20)
    assert lost.state.history == empty.state.abandoned_history
    with pytest.raises(OperatorError, match="both fit"):
        continued(world)


def test_a_replaced_history_needs_no_key(world):
    world.keys = Keyring(old := key_file(world.directory, "old"))
    first = ended(world, "first")
    world.keys = Keyring(new := key_file(world.directory, "new", old.read_text()))
    second = successor(world, "second", first)
    new.write_text("\n".join(new.read_text().splitlines()[:2]))
    world.keys = Keyring(new)
    third = successor(world, "third", second)
    assert ("", third.state.history) == (third.state.problem, continued(world))


def test_a_history_without_its_first_full_backup_replaces_nothing(world):
    first = ended(world, "first")
    restoration.renew(database := world.restore(), 1, 1)
    second = world.node("second", database=database)
    second.target.error, second.target.only = OSError(errno.EIO, "Broken"), "full.db"
    world.run(3)
    assert (2, first.state.history) == (len(world.histories()), continued(world))


@pytest.mark.parametrize("rival", ["began empty", "went on after its copy", "is damaged"])
def test_a_history_to_continue_is_never_guessed(world, rival):
    first = ended(world, "first")
    second = ended(world, "empty") if rival == "began empty" else successor(world, "copy", first)
    if rival == "went on after its copy":
        first.runs = True
        write(world, first, 3)
    if rival == "is damaged":
        max(Path(world.place, "v1", second.state.history).rglob("*.changes")).write_bytes(b"")
    with pytest.raises(OperatorError, match="both fit"):
        continued(world)


def test_a_full_backup_that_was_cut_is_replaced(world, node):
    write(world, node, 3)
    (full,) = world.files("full.db")
    full.write_bytes(full.read_bytes()[:-100])
    write(world, node, 15)
    world.run(3)
    assert node.content() == world.restored()
