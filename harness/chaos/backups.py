"""The continuous backup in a run: its faults, the members' reports, and restores compared with the history."""

from __future__ import annotations

import asyncio
import random
import re
import signal
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from http.client import HTTPException
from pathlib import Path
from typing import Final
from urllib.request import urlopen

from harness.chaos.cluster import ChaosCluster
from harness.checking.history import Change
from harness.nodes import processes
from quorate.backup import catalog
from quorate.backup.archive import Archive
from quorate.backup.catalog import Point
from quorate.backup.encryption import Keyring
from quorate.backup.restore.choice import Restoration, Unreachable
from quorate.backup.targets import Directory
from quorate.node.backup_state import BackupState
from quorate.storage.db import records, schema
from quorate.testing.members import marked, send_signal
from quorate.wire.messages import MAIN_SHIFT

PLACE: Final = "backup"  # in the directory of the run
LINK: Final = "target"  # by which the members reach it
EMPTY: Final = "mount-point"  # in the place of a volume that is not mounted
REPORT_S: Final = (1.0, 5.0)  # between two reports that are checked
REPORTED_WITHIN_S: Final = 12.0  # a shorter lag is not kept over a restart
PAUSE_S: Final = (3.0, 20.0)
AWAY_S: Final = (1.0, 10.0)
UNMOUNTED_S: Final = 5.0  # later the members would begin anew in the mount point
SHIPPED_WITHIN_S: Final = 90.0
MOMENTS: Final = 4  # random ones, half by time and half by revision
_FIGURES: Final = ("quorate_backup_revision", "quorate_backup_age_seconds", "etcd_debugging_mvcc_current_revision")
_LIVE: Final = "SELECT key, max(id), kv FROM history GROUP BY key"


def prepare(seed: int, directory: Path) -> tuple[str, ...]:
    """Create the target. Returns the flags of the members."""
    (directory / PLACE).mkdir()
    (directory / EMPTY).mkdir()
    _link(directory, PLACE)
    interval = random.Random(f"backups {seed}").choice(("15s", "24h"))
    return f"--backup-to={directory / LINK}", f"--backup-full-interval={interval}", "--backup-verify-interval=0"


async def disturb(cluster: ChaosCluster) -> None:
    """Kill the shipping process or take the target away now and then, and check the reports. Never returns."""
    await asyncio.gather(_disturb(cluster), _check_reports(cluster))


async def _check_reports(cluster: ChaosCluster) -> None:
    """A member's revision can be restored, and so can all that it had before its reported age."""
    dice = random.Random(f"reports {cluster.seed}")
    archive = Archive(Directory(cluster.directory / PLACE), Keyring())
    had: dict[int, list[tuple[float, float]]] = {}  # by the pid of a node: a time, and its revision then
    while True:
        await asyncio.sleep(dice.uniform(*REPORT_S))
        node, asked_at = dice.choice(cluster.nodes), time.monotonic()
        process, figures = node.process, await asyncio.to_thread(_figures, node.endpoint)
        if process is None or process is not node.process or len(figures) < len(_FIGURES):
            continue
        claimed, age_s, own = (figures[name] for name in _FIGURES)
        revisions = had.setdefault(process.pid, [])
        owed = max((revision for at, revision in revisions if at < asked_at - age_s - REPORTED_WITHIN_S), default=0)
        revisions.append((time.monotonic(), own))
        histories = await asyncio.to_thread(catalog.histories, archive, {})
        newest = max((last.position.revision for each in histories for _, last in each.spans()), default=0)
        cluster.note(f"backup: {node.name} reports revision {claimed:.0f} and {age_s} s; it ends at {newest}")
        if max(claimed, owed) > newest and not any((cluster.directory / EMPTY).iterdir()):
            cluster.finding(f"backup: {node.name} reports {figures} and had {owed:.0f} before, but it ends at {newest}")


def _figures(endpoint: str) -> dict[str, float]:
    with suppress(OSError, HTTPException), urlopen(f"http://{endpoint}/metrics", timeout=5) as answer:
        found = re.findall(rf"^({'|'.join(_FIGURES)}) (\S+)$", answer.read().decode(), re.MULTILINE)
        return {name: float(value) for name, value in found}
    return {}


async def _disturb(cluster: ChaosCluster) -> None:
    dice = random.Random(f"shippers {cluster.seed}")
    while True:
        await asyncio.sleep(dice.uniform(*PAUSE_S))
        if dice.random() < 0.5:
            cluster.note("the target of the backup is away")
            away_s = dice.uniform(*AWAY_S)
            is_unmounted = away_s < UNMOUNTED_S and any((cluster.directory / PLACE).iterdir())
            _link(cluster.directory, EMPTY if is_unmounted else cluster.nodes[0].log_path.name)  # or no directory
            try:
                await asyncio.sleep(away_s)
            finally:
                _link(cluster.directory, PLACE)
            continue
        for node in cluster.nodes:
            if BackupState.load(node.data_dir / "run").is_shipping:
                pids = [pid for pid in marked(node.mark) if "quorate.backup" in processes.command_line(pid)]
                cluster.note(f"kill backup of {node.name} {pids}")
                send_signal(pids, signal.SIGKILL)


def _link(directory: Path, name: str) -> None:
    (draft := directory / f"{LINK}.draft").symlink_to(name)
    draft.replace(directory / LINK)


async def check(cluster: ChaosCluster, log: Sequence[Change]) -> None:
    """Wait until the backup has the end of the log, then restore and compare. Findings go to the cluster."""
    archive = Archive(Directory(cluster.directory / PLACE), Keyring())
    last = log[-1].revision if log else 1
    try:
        async with asyncio.timeout(SHIPPED_WITHIN_S):
            while not any(each.segment_for(Point(revision=last)) for each in catalog.histories(archive, {})):  # noqa: ASYNC110 - files of other processes
                await asyncio.sleep(0.2)
    except TimeoutError:
        cluster.late(f"the backup did not reach revision {last} in {SHIPPED_WITHIN_S:g} s")
    dice = random.Random(f"moments {cluster.seed}")
    for finding in await asyncio.to_thread(lambda: list(violations(archive, log, dice, cluster.note))):
        cluster.finding(finding)


def violations(
    archive: Archive, log: Sequence[Change], dice: random.Random, note: Callable[[str], None]
) -> Iterator[str]:
    """Faults of the archive, and restores that differ from the log."""
    histories = catalog.histories(archive, {})
    yield from (f"backup: {fault}" for history in histories for fault in history.faults)
    spans = [(history.name, first, last) for history in histories for first, last in history.spans()]
    note(
        f"backup: {len(histories)} histories, {len(spans)} periods, {sum(len(h.segments) for h in histories)} segments"
    )
    known = log[-1].revision if log else 1
    for number in range(MOMENTS + 1 if spans else 0):
        history, first, last = dice.choice(spans) if number else max(spans, key=lambda span: span[2].position.revision)
        if not number:
            point = Point(revision=max(first.position.revision, min(known, last.position.revision)))
        elif number % 2:
            point = Point(revision=dice.randint(first.position.revision, last.position.revision))
        else:
            point = Point(time_ms=dice.randint(*sorted((first.time_ms, last.time_ms))))
        try:
            revision, found = _restored(Restoration(archive, point, history))
        except Unreachable as refusal:
            if point.time_ms is None or not re.search("not known exactly|clocks disagree", str(refusal)):
                yield f"backup: a restore of {point} is refused: {refusal}"
            continue
        if point.revision not in (None, revision):
            yield f"backup: a restore of {point} has revision {revision}"
        elif revision <= known and found != (expected := _replayed(log, revision)):
            keys = sorted({key for key, _ in found.items() ^ expected.items()})
            yield f"backup: a restore of {point} differs from the history at revision {revision} in {keys[:5]}"


def _restored(restoration: Restoration) -> tuple[int, dict[bytes, tuple[int, bytes]]]:
    """The revision, and the mod revision and value of each key."""
    with tempfile.TemporaryDirectory(prefix="quorate-restored-") as directory:
        restoration.write_database(path := Path(directory) / "db")
        with closing(schema.open_reader(path)) as connection:
            live = [row for row in connection.execute(_LIVE) if not row[1] & 1]
            revision = schema.marks(connection)[2]
    return revision, {key: (record >> MAIN_SHIFT, records.parsed(blob).value) for key, record, blob in live}


def _replayed(log: Sequence[Change], revision: int) -> dict[bytes, tuple[int, bytes]]:
    newest = {change.key: change for change in log if change.revision <= revision}
    return {key: (change.revision, change.value) for key, change in newest.items() if change.value is not None}
