"""A restore gives the state that the member had."""

import random

import pytest

from harness import seeds
from harness.random_log import RandomLog
from quorate.backup.restore.choice import Unreachable
from quorate.backup.restore.replay import UNKNOWN_TTL_S
from quorate.backup.shipping import writer
from quorate.proto import rpc_pb2
from quorate.storage.backup import changes, restoration
from quorate.wire.messages import Op
from tests.backup.world import content_of
from tests.storage.member import Member


@pytest.mark.parametrize("seed", seeds.series(range(3, 5)))
def test_random_commands_are_restored_to_any_moment_over_takeovers_and_full_backups(world, seed):
    dice = random.Random(seed)
    first = world.node("m1", backup_full_interval=9000)
    world.node("m2", following=first, backup_full_interval=9000)
    world.run()
    states = {}
    for entry in RandomLog(seed, 1, lambda _op, identity: (identity,)).entries(500):
        first.apply(entry)
        if dice.random() < 0.2:
            while first.member.compaction.is_due and dice.random() < 0.7:  # the other member never finishes one
                first.member.compaction.advance(5)
            world.run()
            states[world.now_ms] = first.content()
        if dice.random() < 0.01:
            dice.choice(world.nodes).restart_shipper()
    world.run(15)
    assert first.content() == world.restored()
    (history,) = world.histories()
    assert [] == history.faults
    assert len(history.segments) > 2
    for time_ms in dice.sample(covered(history, states), 12):
        revision, compact_revision, hashed, *_ = states[time_ms]
        restored = world.restore(time_ms=time_ms)
        assert revision == content_of(restored)[0]
        assert hashed == restoration.hash_of(restored, revision, compact_revision)


def covered(history, times):
    return [at for at in times if any(first.time_ms <= at <= last.time_ms for first, last in history.spans())]


def test_every_state_of_one_shipper_is_restored_exactly(world):
    node = world.node("m1", backup_full_interval=3000)
    world.run()
    states = {}
    for number, entry in enumerate(RandomLog(seeds.fixed(5), 1, lambda _op, identity: (identity,)).entries(400)):
        node.apply(entry)
        if number % 20 == 0:
            world.run()
            states[world.now_ms] = node.content()
    world.run(3)
    (history,) = world.histories()
    assert len(times := covered(history, states)) > 10
    assert [states[at] for at in times] == [world.restored(time_ms=at) for at in times]


@pytest.mark.parametrize("slice_bytes", [1, changes.SLICE_BYTES])
def test_every_revision_between_two_reads_is_restored(world, monkeypatch, slice_bytes):
    monkeypatch.setattr(changes, "SLICE_BYTES", slice_bytes)
    monkeypatch.setattr(writer, "PIECE_BYTES", 100)
    node = world.node("m1")
    world.run()
    hashes = {}
    for number in range(8):
        node.member.put(b"k%d" % (number % 3), b"v%d" % number) if number % 4 != 3 else node.member.delete(b"k", b"l")
        revision, _, hashes[revision], *_ = node.content()
    world.run(5)
    assert hashes == {revision: world.restored(revision=revision)[2] for revision in hashes}


def test_keys_between_two_reads_keep_their_leases(world, node):
    world.run()
    for lease in (1, 2):
        node.member.grant(lease, 500)
        revision = node.member.put(b"k%d" % lease, lease=lease).header.revision
    node.member.apply(Op.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=2))
    world.run(3)
    restored = Member(world.restore(revision=revision))
    leases = {number: (lease.granted_ttl, lease.keys) for number, lease in restored.state.lessor.leases.items()}
    restored.close()
    assert {1: (500, {b"k1"}), 2: (UNKNOWN_TTL_S, {b"k2"})} == leases


def test_a_restore_holds_no_compacted_records(world, node):
    world.run()
    for _ in range(50):
        revision = node.member.put(b"k", bytes(20_000)).header.revision
    world.run()
    node.member.compact(revision)
    world.run(3)
    restored = world.restore()
    assert restored.stat().st_size < 200_000
    assert node.content()[2] == restoration.hash_of(restored, revision, revision)


def test_a_moment_outside_the_backup_is_refused_with_the_periods(world, node):
    node.member.put(b"k")
    world.run(3)
    for point in ({"time_ms": world.now_ms + 1}, {"time_ms": world.now_ms - 4000}, {"revision": 1}, {"revision": 3}):
        with pytest.raises(Unreachable, match=r"(?s)does not have.*from 2027-01-15T08:00:00.250Z \(revision 2\) to"):
            world.restore(**point)


def test_the_backup_of_an_idle_cluster_keeps_reaching_the_present(world, node):
    world.run(5)
    written, idle_ms = len(world.files()), world.now_ms
    world.run(10)
    assert written + 1 == len(world.files())
    assert node.content() == world.restored(time_ms=idle_ms)
    assert 0 == node.age_s
