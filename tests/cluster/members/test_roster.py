"""`--roster` on real nodes, which are started and stopped as a StatefulSet does it."""

import shutil
from contextlib import suppress
from datetime import UTC, datetime
from http import HTTPStatus
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.nodes.roster import Roster
from quorate.client.errors import EtcdError
from quorate.discovery.restoring import BUMP
from quorate.discovery.roster import volume
from quorate.testing.members import marked
from tests.cluster.operations.test_continuous_backup import backup_pid, state

PASSWORD = "a b:$c"


def put(roster, value, position=0):
    with roster.client(position) as client:
        return client.put("k", value).header.revision


def get(roster, position=0):
    with roster.client(position) as client:
        return [kv.value for kv in client.get("k").kvs]


def founded(roster, size, value=b"v"):
    roster.start(*range(size))
    members = roster.wait_for(size)
    put(roster, value)
    return members


def knowing_the_password(pod):
    """The processes that have it in their environment."""
    pids = set()
    for pid in marked(pod.mark):
        with suppress(FileNotFoundError, ProcessLookupError):  # the promotion ends by itself
            if PASSWORD.encode() in Path(f"/proc/{pid}/environ").read_bytes():
                pids.add(pid)
    return pids


def backup_flags(place):
    return f"--backup-to={place}", "--restore-from-backup", "--backup-verify-interval=0", "--backup-interval=500ms"


def shipped(roster, value):
    revision = put(roster, value)
    wait_until(lambda: state(roster.pods[0]).revision >= revision, "the change is shipped")
    return revision


def confirm(roster, place, chosen):
    """Start position 0 with this time, and again with the value that it advises."""
    first = roster.pods[0]
    roster.set_flags(*backup_flags(place), f"--restore-at={chosen}")
    roster.start(0)
    assert 1 == first.process.wait(90)
    first.kill()
    roster.set_flags(*backup_flags(place), f"--restore-at={first.log.rpartition('or write ')[2].split()[0]}")
    roster.start(0)


def test_the_life_of_a_cluster_with_users(tmp_path):
    (tmp_path / "password").write_text(f"{PASSWORD}\n")
    flags = f"--root-password-file={tmp_path}/password", "--bcrypt-cost=4"
    with Roster(3, *flags, user="root", password=PASSWORD) as roster:
        first = roster.pods[0]
        roster.start(0, 1)
        first.wait_for_log("the positions 2 do not answer, and may have data")
        members = founded(roster, 3)
        with first.client() as anonymous, pytest.raises(EtcdError, match="user name is empty"):
            anonymous.get("k")
        assert set() == knowing_the_password(first)
        assert PASSWORD not in first.log_path.read_text() + (first.data_dir / "run/config.json").read_text()

        roster.stop(2)
        roster.start(2)
        assert members == roster.wait_for(3)

        first.lose_disk()
        roster.start(0)
        healed = roster.wait_for(3)
        assert ({"q-0"}, [b"v"]) == ({name for name in members if members[name] != healed[name]}, get(roster))

        (tmp_path / "password").write_text("unknown to the cluster")
        roster.scale.size = 1
        roster.stop(1, 2)
        assert {"q-0": healed["q-0"]} == roster.wait_for(1)
        put(roster, b"new")
        (tmp_path / "password").write_text(PASSWORD)

        roster.scale.size = 2
        roster.start(1)
        assert members["q-1"] != roster.wait_for(2)["q-1"]
        assert [b"new"] == get(roster, 1)


def test_a_chosen_time_is_restored_once_and_then_the_newest_state(tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", PASSWORD)
    with Roster(1, *backup_flags(tmp_path)) as roster:
        first = roster.pods[0]
        founded(roster, 1)
        revision = shipped(roster, b"good")
        assert {first.process.pid, backup_pid(first)} == knowing_the_password(first)
        chosen = datetime.now(UTC).isoformat()
        shipped(roster, b"bad")
        first.lose_disk()
        confirm(roster, tmp_path, chosen)
        roster.wait_for(1)
        assert [b"good"] == get(roster)
        assert revision + BUMP + 1 == shipped(roster, b"later")

        first.lose_disk()
        roster.start(0)
        assert 1 == first.process.wait(90)
        assert "is not confirmed" in first.log_path.read_text().rpartition('"starting"')[2]

        first.kill()
        roster.set_flags(*backup_flags(tmp_path))
        roster.start(0)
        roster.wait_for(1)
        assert [b"later"] == get(roster)


def test_the_volumes_of_an_earlier_cluster_stay_out_though_they_are_its_majority():
    with Roster(3) as roster:
        first, *old = roster.pods[:3]
        founded(roster, 3, b"old")
        for pod in old:
            pod.kill()
        first.lose_disk()
        roster.scale.size = 1
        founded(roster, 1, b"new")
        roster.scale.size = 3
        roster.start(1, 2)
        for pod in old:
            pod.wait_for_log("empty this data directory to join")
        assert [b"new"] == get(roster)

        first.kill()
        for pod in old:
            pod.kill()
            pod.log_path.unlink()
        roster.start(1, 2)
        for pod in old:
            pod.wait_for_log("empty this data directory to join")
            assert not pod.is_settled


@pytest.mark.thorough
def test_only_a_chosen_time_is_restored_if_the_newest_state_is_damaged(tmp_path):
    with Roster(1, *backup_flags(tmp_path)) as roster:
        first = roster.pods[0]
        founded(roster, 1)
        shipped(roster, b"good")
        chosen = datetime.now(UTC).isoformat()
        for value in (b"bad", b"worse", b"worst"):
            shipped(roster, value)
        first.lose_disk()
        max(tmp_path.glob("v1/*/*/*.changes")).write_bytes(b"damaged")
        roster.start(0)
        assert 1 == first.process.wait(90)
        first.kill()
        confirm(roster, tmp_path, chosen)
        roster.wait_for(1)
        assert [b"good"] == get(roster)

        shipped(roster, b"later")
        first.lose_disk()
        max(tmp_path.glob("v1/*/*/*.changes"), key=lambda path: path.stat().st_mtime_ns).write_bytes(b"damaged")
        roster.set_flags(*backup_flags(tmp_path))
        roster.start(0)
        assert 1 == first.process.wait(90)
        assert "may both be the newest" in first.log


@pytest.mark.thorough
def test_the_advice_for_a_time_before_the_last_restore_works_once(tmp_path):
    with Roster(1, *backup_flags(tmp_path)) as roster:
        first = roster.pods[0]
        founded(roster, 1)
        shipped(roster, b"good")
        value = datetime.now(UTC).isoformat()
        shipped(roster, b"bad")
        for flags, expected in (((), [b"bad"]), (("at",), None), (("at",), [b"good"]), (("at",), None)):
            first.lose_disk()
            roster.set_flags(*backup_flags(tmp_path), *(f"--restore-at={value}" for _ in flags))
            roster.start(0)
            if expected is None:
                assert 1 == first.process.wait(90)
                value = first.log.rpartition("or write ")[2].split()[0]
            else:
                roster.wait_for(1)
                assert expected == get(roster)
                shipped(roster, b"later")


@pytest.mark.thorough
@pytest.mark.parametrize("dead", [(), (4,), (3, 4), (1,)], ids=str)
def test_five_become_three_also_with_dead_members(dead):
    with Roster(5) as roster:
        members = founded(roster, 5)
        for position in dead:
            roster.pods[position].kill()
        roster.scale.size = 3
        roster.stop(3, 4)
        roster.start(1)
        assert {name: members[name] for name in ("q-0", "q-1", "q-2")} == roster.wait_for(3)
        put(roster, b"new")
        roster.scale.size = 5
        roster.start(3, 4)
        assert {members["q-3"], members["q-4"]}.isdisjoint(roster.wait_for(5).values())
        assert [[b"new"]] * 2 == [get(roster, 3), get(roster, 4)]


@pytest.mark.thorough
@pytest.mark.parametrize("dead", [0, 1, 2])
def test_three_become_one_while_a_member_is_down(dead):
    with Roster(3) as roster:
        members = founded(roster, 3)
        roster.pods[dead].kill()
        roster.scale.size = 1
        roster.start(0)
        roster.stop(1, 2)
        assert ({"q-0": members["q-0"]}, [b"v"]) == (roster.wait_for(1), get(roster))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("size", "status"), [(0, HTTPStatus.OK), (1, HTTPStatus.NOT_FOUND), (1, HTTPStatus.BAD_GATEWAY)]
)
def test_nobody_leaves_at_a_pause_or_without_a_size(size, status):
    with Roster(3) as roster:
        members = founded(roster, 3)
        roster.scale.status, roster.scale.size = status, size
        roster.stop(0, 1, 2)
        roster.start(0, 1, 2)
        assert (members, [b"v"]) == (roster.wait_for(3), get(roster))


@pytest.mark.thorough
def test_a_founder_does_not_overlook_surplus_members_with_data():
    with Roster(3) as roster:
        founded(roster, 3)
        roster.pods[0].lose_disk()
        roster.scale.size = 1
        roster.start(0)
        roster.wait_for(1)
        assert [b"v"] == get(roster)


@pytest.mark.thorough
def test_the_last_member_with_data_is_not_overruled_and_can_be_recovered(tmp_path):
    with Roster(3, *backup_flags(tmp_path)) as roster:
        founded(roster, 3)
        assert [b"v"] == get(roster, 2)
        for pod in roster.pods[:2]:
            pod.lose_disk()
        roster.start(0, 1)
        roster.pods[0].wait_for_log("have data, but no leader")
        shutil.rmtree(tmp_path / "v1")
        roster.stop(0, 1, 2)
        roster.set_flags("--force-new-cluster")
        roster.start(0, 1, 2)
        roster.wait_for(3)
        assert [b"v"] == get(roster)


@pytest.mark.thorough
def test_members_follow_a_file(tmp_path):
    (size := tmp_path / "size").write_text("3\n")
    with Roster(0) as roster:
        roster.set_flags(size=str(size))
        founded(roster, 3)
        size.write_text("1\n")
        roster.wait_for(1)
        for pod in roster.pods[1:3]:
            pod.process.wait(120)
            assert (pod.data_dir / "member" / volume.REMOVED).exists()
        roster.pods[1].kill()
        roster.start(1)
        roster.pods[1].wait_for_log("position 1 is surplus")
        size.write_text("2\n")
        roster.wait_for(2)
