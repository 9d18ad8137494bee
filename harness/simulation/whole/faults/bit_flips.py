"""Flips bits on the disk of a member that is down."""

import random
from pathlib import Path

from harness.simulation.whole.node import SimNode

HISTORY_KEPT = 64  # a bit may also flip this far behind the last byte that is not zero


def flip_a_bit(node: SimNode, rng: random.Random) -> str:
    """Flip one bit of a member that is down: in the log, in both copies of the membership, or in the database. Returns
    the place, or an empty string if there is nothing to damage.
    """
    place = rng.choice(("log", "log", "membership", "database"))
    if place == "database":
        path = Path(node.config.database_path)
        if not path.exists():
            return ""
        data = bytearray(path.read_bytes())
        _turn(data, rng)
        path.write_bytes(data)
        return place
    directory = str(node.config.wal_path)
    names = [name for name in sorted(node.disk.files) if name.rpartition("/")[0] == directory]
    copies = [name for name in names if name.rpartition("/")[2] in ("meta.a", "meta.b")]
    segments = [name for name in names if name not in copies and any(node.disk.files[name].data)]
    for name in copies if place == "membership" else segments and [rng.choice(segments)]:
        file = node.disk.files[name]
        _turn(file.data, rng)
        file.durable = bytearray(file.data)
        file.unsynced = []
    return place


def _turn(data: bytearray, rng: random.Random) -> None:
    """Flip one bit in the part that is not blank."""
    written = len(data.rstrip(b"\0"))
    if written:
        data[rng.randrange(min(len(data), written + HISTORY_KEPT))] ^= 1 << rng.randrange(8)
