"""The cases of the continuous backup, each beside Quorate without it. etcd has no such backup."""

import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from bench.cases.basic import BIG_QUOTA, CALL_S_MAX, Case, Context, Figures, Goal, fill, generator
from harness.callers import blocking, messages
from harness.deadlines import wait_until
from harness.nodes import servers
from quorate.node.backup_state import BackupState

CHANGES_PER_MEGABYTE: Final = 100  # 100,000 after a gigabyte
CHANGES_IN_FLIGHT: Final = 100
GROWTH: Final = 10


def shipping(context: Context) -> Figures:
    """The puts of 100 clients at three members with a backup, as a share of those without one."""
    if context.product.name == "etcd":
        return {"kept": 1.0}
    with tempfile.TemporaryDirectory(dir=context.parent) as place:
        plain, shipped = _throughput(context), _throughput(context, *_flags(Path(place)))
    return {"kept": shipped / plain, "throughput": shipped}


def restore(context: Context) -> Figures:
    """A restore with later changes, as a multiple of that of its full backup, and of one with a tenth of both."""
    if context.product.name == "etcd":
        return {"of_plain": 1.0, "of_tenth": 1.0}
    small = max(1, context.megabytes // GROWTH)
    (_, small_s), (plain_s, took_s) = (_restores(context, megabytes) for megabytes in (small, context.megabytes))
    return {"of_plain": took_s / plain_s, "of_tenth": took_s / small_s, "took_s": took_s}


def _flags(place: Path) -> tuple[str, ...]:
    return f"--backup-to={place.absolute()}", "--backup-verify-interval=0"


def _wait_shipped(cluster: servers.Cluster) -> None:
    revision = cluster.leader().status()["revision"]

    def is_shipped() -> bool:
        return any(BackupState.load(node.data_dir / "run").revision >= revision for node in cluster.nodes)

    wait_until(is_shipped, "the backup does not catch up", CALL_S_MAX)


def _throughput(context: Context, *flags: str) -> float:
    with servers.running(context.product, 3, context.parent, flags) as cluster:
        if flags:
            _wait_shipped(cluster)
        figures = servers.load(generator(context, cluster.leader(), "put"))
        if flags:
            _wait_shipped(cluster)
    return figures["throughput"]


def _restores(context: Context, megabytes: int) -> tuple[float, float]:
    """The seconds of a plain restore of the full backup, and of the restore of the newest state."""
    with servers.running(context.product, 1, context.parent, BIG_QUOTA) as cluster:
        (node,), place = cluster.nodes, cluster.directory / "backup"
        fill(node, megabytes)
        cluster.stop()
        node.flags += _flags(place)
        cluster.start()
        _wait_shipped(cluster)
        changes = range(megabytes * CHANGES_PER_MEGABYTE)
        puts = (messages.put(b"changed/%08d" % number, bytes(256)) for number in changes)
        for _ in blocking.pipeline(node.endpoint, messages.KV_PUT, puts, CHANGES_IN_FLIGHT):
            pass
        _wait_shipped(cluster)
        cluster.stop()
        (full,) = place.rglob("full.db")
        return _seconds(cluster.directory, "snapshot", "restore", full), _seconds(cluster.directory, "restore", place)


def _seconds(parent: Path, *words: str | Path) -> float:
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        command = [sys.executable, "-m", "quorate.ctl.quorateutl", *words, "--data-dir", directory]
        began = time.perf_counter()
        subprocess.run(command, check=True, capture_output=True, timeout=CALL_S_MAX)
        return time.perf_counter() - began


BACKUP_CASES: Final = (
    Case(
        "backup-shipping",
        "puts of 100 clients at three members beside the continuous backup",
        shipping,
        (Goal("kept", at_least=0.9, own=True),),
    ),
    Case(
        "backup-restore",
        "restore of 1 GB and 100,000 later changes, as a multiple of a plain restore and of a tenth of the data",
        restore,
        (Goal("of_plain", at_most=2, own=True), Goal("of_tenth", at_most=1.2 * GROWTH, own=True)),
    ),
)
