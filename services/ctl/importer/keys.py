"""Copy the keys of an import: first all of them at one revision, then every later change.

A transaction writes many changes together with the mark (`progress_mark`) that records them. The changes of one
revision stay in one transaction if its limits permit. If the source has compacted a revision that is still needed, all
keys are listed again. Then only differences are written, and keys that the source no longer has are deleted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Final, NamedTuple

from quorate.client import methods
from quorate.client.errors import CompactedError, EtcdError
from quorate.client.paging import next_limit
from quorate.client.ranges import FROM_KEY
from quorate.client.txn import delete, put
from quorate.client.watching import AsyncWatch
from quorate.ctl.failures import Failure
from quorate.ctl.importer import progress_mark
from quorate.ctl.importer.progress_mark import Destination, Mark, Phase, Side
from quorate.keyfiles import bulk
from quorate.proto.kv_pb2 import Event, KeyValue
from quorate.proto.rpc_pb2 import RangeRequest, RequestOp

BATCH_BYTES: Final = 1 << 20  # of keys and values in a transaction, below the 1.5 MiB that members accept
PAGE_KEYS: Final = 1000
FIRST_KEY: Final = b"\0"  # no key is smaller


class WantedKey(NamedTuple):
    """The wanted state of one key; None: deleted."""

    key: bytes
    value: bytes | None

    def operation(self) -> RequestOp:
        """The operation that writes the change. Keys get their leases only at the end, so that none expires during the
        import.
        """
        return delete(self.key) if self.value is None else put(self.key, self.value)

    @property
    def size(self) -> int:
        """The approximate size in a request."""
        return len(self.key) + len(self.value or b"") + 16


def differences(in_source: Iterable[KeyValue], in_destination: Iterable[KeyValue]) -> list[WantedKey]:
    """The changes that make the destination's pairs of an interval equal to the source's, in key order."""
    had = {pair.key: pair for pair in in_destination if pair.key != progress_mark.KEY}
    changes = []
    for pair in in_source:
        there = had.pop(pair.key, None)
        if there is None or there.value != pair.value or there.lease:
            changes.append(WantedKey(pair.key, pair.value))
    changes += [WantedKey(key, None) for key in had]
    return sorted(changes)


def slices(changes: Sequence[WantedKey], operations_max: int) -> Iterator[list[WantedKey]]:
    """Split changes to fit the transaction limits, with at least one change each."""
    return bulk.batches(changes, lambda change: change.size, operations_max, BATCH_BYTES)


class KeyCopier:
    """Copies keys from one cluster to another, starting at the destination's mark."""

    def __init__(self, source: Side, destination: Destination, operations_max: int) -> None:
        self._source = source
        self._destination = destination
        self._operations_max = operations_max - 1  # one operation is needed for the mark
        self._page_keys = PAGE_KEYS
        self._batch: dict[bytes, WantedKey] = {}  # changes of whole revisions, up to `_batch_revision`
        self._batch_bytes = 0
        self._batch_revision = 0
        self._until: int | None = None
        self.left = 0  # number of keys still to copy, as reported by the source

    @property
    def mark(self) -> Mark:
        """The progress of the import."""
        mark = self._destination.mark
        assert mark is not None
        return mark

    async def head(self) -> int:
        """The current revision of the source."""
        answer = await self._source.call_with_retries(methods.RANGE, RangeRequest(key=progress_mark.KEY))
        return answer.header.revision

    # --- all keys ---

    async def copy(self) -> None:
        """Copy all keys at the revision of the mark; CompactedError if that revision was compacted."""
        while self.mark.phase is Phase.COPYING:
            await self._copy_page()

    async def _copy_page(self) -> None:
        mark = self.mark
        start = mark.after + b"\0" if mark.after else FIRST_KEY
        request = RangeRequest(key=start, range_end=FROM_KEY, limit=self._page_keys, revision=mark.revision)
        page = await self._source.call_with_retries(methods.RANGE, request)
        pairs = list(page.kvs)
        if any(pair.key == progress_mark.KEY for pair in pairs):
            raise Failure("the source is the destination of an import that has not ended")
        self._page_keys = next_limit(self._page_keys, page, PAGE_KEYS)
        end = pairs[-1].key + b"\0" if page.more else FROM_KEY
        in_destination: list[KeyValue] = []
        if mark.compares:
            found = await self._destination.call_with_retries(
                methods.RANGE, RangeRequest(key=start, range_end=end, limit=PAGE_KEYS + len(pairs))
            )
            in_destination = list(found.kvs)
            if found.more:
                end = in_destination[-1].key + b"\0"
                pairs = [pair for pair in pairs if pair.key < end]
        await self._write_page(differences(pairs, in_destination), len(pairs), end)
        self.left = max(page.count - len(pairs), 0)

    async def _write_page(self, changes: list[WantedKey], keys: int, end: bytes) -> None:
        begun = self.mark
        done = replace(begun, after=end[:-1], keys=begun.keys + keys)
        if end == FROM_KEY:
            done = replace(done, phase=Phase.FOLLOWING, after=b"")
        cut = list(slices(changes, self._operations_max)) or [[]]
        written = 0
        for some in cut[:-1]:
            written += len(some)
            await self._write(some, replace(begun, after=some[-1].key, keys=begun.keys + min(written, keys)))
        await self._write(cut[-1], done)

    # --- every change ---

    async def follow(self, ending: asyncio.Event) -> None:
        """Copy every change after the mark's revision until `ending` is set, then up to the source's revision at that
        moment. CompactedError if changes that are needed were compacted.
        """
        self._until = None
        watch = self._source.client.watch(FIRST_KEY, FROM_KEY, start_revision=self.mark.revision + 1)
        closing = asyncio.create_task(self._close(watch, ending))
        try:
            async with watch:
                async for response in watch:
                    await self.apply(response.events)
                    if self._until is not None and self.mark.revision >= self._until:
                        break
            await closing
        except CompactedError:
            raise
        except EtcdError as error:
            raise self._source.failed(error) from error
        finally:
            closing.cancel()

    async def _close(self, watch: AsyncWatch, ending: asyncio.Event) -> None:
        await ending.wait()
        try:
            self._until = await self.head()
        except Failure:
            await watch.close()
            raise
        if self.mark.revision >= self._until:
            await watch.close()

    async def apply(self, events: Iterable[Event]) -> None:
        """Write changes in a watcher's order. Skips those that are already applied according to the mark."""
        for revision, group in groupby(events, key=lambda event: event.kv.mod_revision):
            changes = [_change(event) for event in group]
            if self.mark.part and not self._batch:
                await self._apply_parts(changes, revision)
            elif not self._fits(changes):
                await self._flush()
                if self._fits(changes):
                    self._add(changes, revision)
                else:
                    await self._apply_parts(changes, revision)
            else:
                self._add(changes, revision)
        await self._flush()

    def _fits(self, changes: Sequence[WantedKey]) -> bool:
        return (
            len(self._batch) + len(changes) <= self._operations_max
            and self._batch_bytes + sum(change.size for change in changes) <= BATCH_BYTES
            and not any(change.key in self._batch for change in changes)
        )

    def _add(self, changes: Sequence[WantedKey], revision: int) -> None:
        self._batch |= {change.key: change for change in changes}
        self._batch_bytes += sum(change.size for change in changes)
        self._batch_revision = revision

    async def _flush(self) -> None:
        if self._batch:
            some = list(self._batch.values())
            self._batch, self._batch_bytes = {}, 0
            await self._write(some, replace(self.mark, revision=self._batch_revision, part=0))

    async def _apply_parts(self, changes: Sequence[WantedKey], revision: int) -> None:
        """Write the changes of one revision in several transactions, or the remaining ones after an interruption."""
        before = self.mark
        left = changes[before.part :]
        part = before.part
        for some in slices(left, self._operations_max):
            part += len(some)
            await self._write(some, replace(before, part=part))
        await self._write([], replace(before, revision=revision, part=0))

    async def _write(self, changes: Sequence[WantedKey], mark: Mark) -> None:
        await self._destination.write([change.operation() for change in changes], mark)


def _change(event: Event) -> WantedKey:
    if event.kv.key == progress_mark.KEY:
        raise Failure("the source is the destination of an import")
    return WantedKey(event.kv.key, None if event.type == Event.DELETE else event.kv.value)
