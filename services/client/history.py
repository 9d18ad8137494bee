"""Earlier versions of keys, and how to restore them. Uses reads and watches at older revisions."""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import dataclass
from typing import Final

from quorate.client import txn
from quorate.client.errors import CompactedError, LateError
from quorate.client.ranges import Key, as_bytes, prefix_range
from quorate.client.requests import AsyncRequests
from quorate.client.txn import Txn
from quorate.proto.kv_pb2 import Event

LIMIT: Final = 100
POLL_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class Version:
    """The value of a key from this revision on; None: it was deleted."""

    revision: int
    value: bytes | None


async def history(client: AsyncRequests, key: Key, limit: int) -> list[Version]:
    """The last versions of a key that are not compacted, oldest first."""
    now = await client.get(key)
    last_revision = now.kvs[0].mod_revision if now.kvs else 0
    versions: deque[Version] = deque(maxlen=limit)
    start = 1
    while True:
        try:
            await _follow(client, key, start, last_revision, now.header.revision, versions)
            return list(versions)
        except CompactedError as gone:
            oldest = await client.get(key, revision=gone.compact_revision)
            versions.clear()
            versions.extend(Version(kv.mod_revision, kv.value) for kv in oldest.kvs)
            if versions and versions[-1].revision == last_revision:
                return list(versions)
            start = gone.compact_revision + 1


async def _follow(
    client: AsyncRequests, key: Key, start: int, last_revision: int, until: int, versions: deque[Version]
) -> None:
    """Add the versions from `start` on: up to the last one, or up to revision `until` for a key that was deleted.

    Only a progress notification shows where a key's history ends. etcd before 3.4.25 and 3.5.8 may send one ahead of
    events (etcd #15220), so a second one must confirm it.
    """
    if start > until:
        return
    quiet = 0
    async with client.watch(key, start_revision=start, timeout_s=POLL_S) as watch:
        while quiet < 2:
            try:
                response = await anext(watch)
            except LateError:
                await watch.request_progress()
                continue
            for event in response.events:
                quiet = 0
                kv = event.kv
                if kv.mod_revision > until:
                    return
                versions.append(Version(kv.mod_revision, None if event.type == Event.DELETE else kv.value))
                if kv.mod_revision == last_revision:
                    return
            if not response.events and response.header.revision >= until and not last_revision:
                quiet += 1
                await asyncio.sleep(POLL_S)
                await watch.request_progress()


async def undo(client: AsyncRequests, key: Key) -> bytes | None:
    """Restore a key's value from before its last change, unless another client changes it meanwhile. Returns that
    value.
    """
    while True:
        versions = await history(client, key, 2)
        if not versions:
            raise CompactedError
        before = versions[0].value if len(versions) == 2 else await client.value(key, revision=versions[0].revision - 1)
        found = await client.get(key)
        seen = found.kvs[0].mod_revision if found.kvs else 0
        if seen != (versions[-1].revision if versions[-1].value is not None else 0):
            continue
        if before is None:
            write = txn.delete(key)
        else:  # without its lease, the key of a released lock would block the lock for good
            last = found.kvs or (await client.get(key, revision=versions[-1].revision - 1)).kvs
            write = txn.put(key, before, last[0].lease)
        if (await client.commit(Txn().when(txn.mod_revision(key).equals(seen)).then(write))).succeeded:
            return before


async def restore(client: AsyncRequests, prefix: Key, revision: int) -> int:
    """Restore all keys below a prefix to their state at a revision, in one transaction. Returns its revision.

    A key that is or was on a lease stays as it is: without its lease, a lock's key would block the lock for good.
    """
    key, range_end = prefix_range(as_bytes(prefix))
    while True:
        earlier = await client.get(key, range_end, revision=revision)
        found = await client.get(key, range_end)
        leased = {kv.key for kv in (*earlier.kvs, *found.kvs) if kv.lease}
        then, now = ({kv.key: kv.value for kv in each.kvs if kv.key not in leased} for each in (earlier, found))
        # A condition on a range does not notice deletions, so each existing key has a condition of its own as well.
        unchanged = [txn.mod_revision(key, range_end).less(found.header.revision + 1)]
        unchanged += [txn.mod_revision(kv.key).equals(kv.mod_revision) for kv in found.kvs if kv.key in now]
        writes = [txn.delete(name) for name in now if name not in then]
        writes += [txn.put(name, value) for name, value in then.items() if now.get(name) != value]
        answer = await client.commit(Txn().when(*unchanged).then(*writes))
        if answer.succeeded:
            return answer.header.revision
