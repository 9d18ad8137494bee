"""Faults of stored data: flipped bits, truncated, lost or outdated files, on one member at a time, which heals itself.

Healing needs a majority of members with intact data. The next member is therefore damaged only when the last one votes
again and has verified all its files. The end of a log is lost only after all other members have its entries: else the
member could elect a leader without them before anybody notices the loss.
"""

from __future__ import annotations

import asyncio
import os
import random
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Final

from harness.chaos.cluster import ChaosCluster, ChaosNode, until_ready
from harness.chaos.faults.registry import NotNow, fault, renewing
from quorate.proto import rpc_pb2

Damage = Callable[[Path, random.Random], str]  # changes files of the directory `member` and describes the change

READ_OVER_S: Final = 3.0  # a started node verifies the database in the background
POLL_S: Final = 0.3
LOG_HEADER_BYTES: Final = 4096
BITS_MAX: Final = 20
OTHERS_S: Final = 10.0  # for a write at each other member; other faults may prevent it
COPY_BYTES: Final = 64 << 20  # free space that is enough for an old copy of the files


def flip_bits_of_log(member: Path, dice: random.Random) -> str:
    """Flip one bit in each of some segments, within the written part."""
    segments = _segments(member)
    if not segments:
        raise NotNow
    chosen = dice.sample(segments, dice.randrange(1, min(3, len(segments)) + 1))
    for path in chosen:
        _turn(path, dice.randrange(8 * max(LOG_HEADER_BYTES, len(path.read_bytes().rstrip(b"\0")))))
    return f"a bit of {' '.join(path.name for path in chosen)}"


def lose_segment(member: Path, dice: random.Random) -> str:
    """Delete a segment that is not the last."""
    segments = _segments(member)
    if len(segments) < 2:
        raise NotNow
    path = dice.choice(segments[:-1])
    if dice.random() < 0.3:
        path.unlink()
        return f"{path.name} is gone"
    size = dice.randrange(len(path.read_bytes().rstrip(b"\0")))
    os.truncate(path, size)
    return f"{path.name} cut to {size} bytes"


def lose_membership(member: Path, dice: random.Random) -> str:
    copies = sorted((member / "wal").glob("meta.*"))
    if not copies:
        raise NotNow
    for path in copies:
        _turn(path, dice.randrange(8 * path.stat().st_size))
    return "a bit of each copy of the membership"


def flip_bits_of_database(member: Path, dice: random.Random) -> str:
    path, bits = _database(member), dice.randrange(1, BITS_MAX)
    for _ in range(bits):
        _turn(path, dice.randrange(8 * path.stat().st_size))
    return f"{bits} bits of the database"


def cut_database(member: Path, dice: random.Random) -> str:
    path = _database(member)
    size = dice.randrange(path.stat().st_size)
    os.truncate(path, size)
    return f"the database cut to {size} bytes"


DAMAGES: Final[dict[str, Damage]] = {
    "bits of the log turn": flip_bits_of_log,
    "a segment of the log is lost": lose_segment,
    "the membership is lost": lose_membership,
    "bits of the database turn": flip_bits_of_database,
    "the database is cut": cut_database,
}


def _three(cluster: ChaosCluster) -> str:
    return "" if len(cluster.nodes) >= 3 else "fewer than three members do not heal"


async def damage_stopped(damage: Damage, cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Damage files while the node is down, then start it at once."""
    async with _healing(cluster, dice) as node, _switched_off(node, is_killed=dice.random() >= 0.5):
        what = await asyncio.to_thread(damage, node.data_dir / "member", dice)
        cluster.note(f"damage to {node.name}: {what}")


async def damage_running(damage: Damage, cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Damage files under the running node, which may or may not notice. Restart it after a while."""
    async with _healing(cluster, dice) as node, node.busy:
        try:
            what = await asyncio.to_thread(damage, node.data_dir / "member", dice)
            cluster.note(f"damage to {node.name}, which runs: {what}")
            await asyncio.sleep(seconds)
        finally:
            await asyncio.to_thread(node.kill)
            node.start()


async def go_back(folders: tuple[str, ...], cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Copy folders of a member, let it acknowledge further writes, and put the old copy back."""
    async with _healing(cluster, dice) as node:
        member, past = node.data_dir / "member", cluster.directory / "past"
        async with _switched_off(node):
            await asyncio.to_thread(replace_folders, member, past, folders)
        await until_ready(cluster, node)
        await asyncio.sleep(seconds)
        async with _switched_off(node):
            others = [until_ready(cluster, other, OTHERS_S) for other in cluster.others(node)]
            if not all(await asyncio.gather(*others)) or node.troubles or node.free_bytes() < COPY_BYTES:
                raise NotNow
            await asyncio.to_thread(replace_folders, past, member, folders)
            if node.disk is not None:
                await asyncio.to_thread(node.disk.sync)
            cluster.note(f"damage to {node.name}: an earlier state of {' and '.join(folders)}")


def replace_folders(source: Path, target: Path, folders: tuple[str, ...]) -> None:
    """Give these folders of `target` exactly the content that they have in `source`."""
    if not all((source / folder).is_dir() for folder in folders):
        raise NotNow
    for folder in folders:
        shutil.rmtree(target / folder, ignore_errors=True)
        shutil.copytree(source / folder, target / folder)


@asynccontextmanager
async def _switched_off(node: ChaosNode, is_killed: bool = True) -> AsyncIterator[None]:
    async with node.busy:
        await asyncio.to_thread(node.kill if is_killed else node.stop)
        try:
            yield
        finally:
            node.start()


fault("the log goes back in time", _three)(partial(go_back, ("wal",)))
fault("the database goes back in time", _three)(partial(go_back, ("snap",)))
fault("the machine goes back in time", _three)(partial(go_back, ("wal", "snap")))
for _name, _damage in DAMAGES.items():
    fault(_name, _three)(partial(damage_stopped, _damage))
fault("bits of the log turn under a running member", _three)(partial(damage_running, flip_bits_of_log))
fault("bits of the database turn under a running member", _three)(partial(damage_running, flip_bits_of_database))


@asynccontextmanager
async def _healing(cluster: ChaosCluster, dice: random.Random) -> AsyncIterator[ChaosNode]:
    """A victim that may end with an error. After the block, wait until it votes and reports no damage."""
    async with renewing(cluster, dice) as node:
        node.may_trace = True
        with node.may_end("damage"):
            yield node
            await asyncio.sleep(READ_OVER_S)
            began = asyncio.get_running_loop().time()
            while not await _is_healed(cluster, node):  # noqa: ASYNC110 - the state of another process
                await asyncio.sleep(POLL_S)
            cluster.note(f"{node.name} has healed, {asyncio.get_running_loop().time() - began:.1f} s later")


async def _is_healed(cluster: ChaosCluster, node: ChaosNode) -> bool:
    status = await cluster.status(node)
    if status is None or any(error.startswith("quorate:") for error in status.errors):
        return False
    members = await cluster.members(cluster.others(node))
    mine = next((member for member in members or () if member.ID == status.header.member_id), None)
    if mine is None or mine.isLearner:
        return False
    cluster.network.know(mine.ID, cluster.nodes.index(node))
    put = rpc_pb2.PutRequest(key=b"healed", value=node.name.encode())
    return await cluster.attempt(node, put, 3.0) is not None


def _segments(member: Path) -> list[Path]:
    return sorted((member / "wal").glob("*-*.wal"))


def _database(member: Path) -> Path:
    """The database file; a member that has just started may not have one yet."""
    path = member / "snap" / "db"
    if not path.exists() or not path.stat().st_size:
        raise NotNow
    return path


def _turn(path: Path, bit: int) -> None:
    with path.open("r+b") as file:
        file.seek(bit // 8)
        byte = file.read(1)[0]
        file.seek(bit // 8)
        file.write(bytes((byte ^ 1 << bit % 8,)))
