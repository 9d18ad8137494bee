"""Consensus' requests for snapshots, in the loop with its neighbours."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.storage import snapshots
from quorate.storage.db import snapshot
from quorate.storage.db.database import Database
from quorate.wire.messages import SNAPSHOT_POSITION, Kind
from tests.storage.ring import Ring, put


def test_orders_to_take_and_to_install_a_snapshot_run_in_turn(ring: Ring) -> None:
    ring.entry(put(b"a", b"1"))
    ring.consensus.channel.send(Kind.SNAPSHOT_REQUEST)
    ring.until(lambda: ring.consensus.of(Kind.SNAPSHOT_READY))
    (body,) = ring.consensus.of(Kind.SNAPSHOT_READY)
    assert (1, 5) == SNAPSHOT_POSITION.unpack_from(body)
    path = Path(body[SNAPSHOT_POSITION.size :].decode())
    ring.consensus.channel.send(Kind.SNAPSHOT_INSTALL, body)
    ring.until(lambda: ring.service.is_stopping)
    assert path == ring.service.snapshots.to_install


def test_a_snapshot_without_disk_space_is_taken_later(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    attempts: list[Database] = []
    take = snapshot.create

    def full_at_first(database: Database) -> snapshot.Snapshot:
        attempts.append(database)
        if len(attempts) == 1:
            raise OSError("no space left on device")
        return take(database)

    monkeypatch.setattr(snapshot, "create", full_at_first)
    monkeypatch.setattr(snapshots, "RETRY_S", 0.05)
    ring.entry(put(b"a", b"1"))
    ring.consensus.channel.send(Kind.SNAPSHOT_REQUEST)
    ring.until(lambda: ring.consensus.of(Kind.SNAPSHOT_READY))
    assert 2 == len(attempts)
