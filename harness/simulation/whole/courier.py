"""Snapshots between members: one delay in place of threads and sockets."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from harness.simulation.whole.system.world import MS, SECOND
from quorate.consensus.peers.snapshot_transfer import Snapshot, received_path
from quorate.consensus.raft import messages as raft

if TYPE_CHECKING:
    from harness.simulation.whole.node import SimNode

STALL = 5 * SECOND  # a stream without progress for this long is aborted


def send(node: SimNode, number: int, image: Snapshot, term: int, on_end: Callable[[bool], None]) -> None:
    """Send a snapshot as a whole: it arrives complete or not at all."""
    process = node.consensus.process
    process.soon(process.rng.randint(1, 300) * MS, _arrive, node, number, image, term, on_end)


def _arrive(node: SimNode, number: int, image: Snapshot, term: int, on_end: Callable[[bool], None]) -> None:
    """Deliver the last chunk if the link works."""
    network = node.cluster.network
    other = network.by_id.get(number)
    process = node.consensus.process
    is_lost = (
        other is None
        or other.member_id != number
        or not other.consensus.process.is_up
        or not image.path.exists()
        or network.is_cut(node.number, other.number)
        or process.rng.random() < 0.2
    )
    if is_lost:
        on_end(False)
        return
    assert other is not None
    data = image.path.read_bytes()
    snapshot = raft.SnapshotMeta(image.index, image.term, image.membership.conf)
    message = raft.InstallSnapshot(node.member_id, number, term, snapshot)
    is_told = False

    def finished(ok: bool) -> None:
        nonlocal is_told
        if not is_told:
            is_told = True
            on_end(ok)

    def took() -> None:
        process.soon(MS, finished, True)

    other.consensus.process.soon(MS, other.consensus.take_snapshot, message, image.membership, data, took)
    process.soon(STALL, finished, False)


def write_image(node: SimNode, index: int, data: bytes) -> None:
    """Write the durable file of an image that arrived."""
    directory = node.config.database_path.parent
    directory.mkdir(parents=True, exist_ok=True)
    received_path(directory, index).write_bytes(data)
