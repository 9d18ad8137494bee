"""etcd's own calls, with etcd's names for their options, and short forms for single values, JSON and counters."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any, Final, TypeVar, overload

from quorate.client import methods, txn
from quorate.client.connection import Connection
from quorate.client.errors import CompactedError
from quorate.client.lease import renew
from quorate.client.methods import A, Method, Q
from quorate.client.paging import pages
from quorate.client.ranges import HasLease, Key, as_bytes, as_text, prefix_range
from quorate.client.txn import Txn
from quorate.client.watching import AsyncWatch, compact_revision
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.kv_pb2 import KeyValue
from quorate.proto.rpc_pb2 import RangeRequest, WatchCreateRequest

D = TypeVar("D")

PAGE: Final = 1000  # keys of one answer of `scan`


class AsyncRequests:
    """Calls of etcd's API. `timeout_s` limits one call including its retries; None means the client's default."""

    connection: Connection

    async def call(self, method: Method[Q, A], request: Q, timeout_s: float | None = None) -> A:
        """Send any call of etcd's API, from `quorate.client.methods`."""
        return await self.connection.call(method, request, timeout_s)

    async def get(
        self,
        key: Key,
        range_end: Key = b"",
        *,
        limit: int = 0,
        revision: int = 0,
        sort_order: RangeRequest.SortOrder.ValueType = RangeRequest.NONE,
        sort_target: RangeRequest.SortTarget.ValueType = RangeRequest.KEY,
        serializable: bool = False,
        keys_only: bool = False,
        count_only: bool = False,
        min_mod_revision: int = 0,
        max_mod_revision: int = 0,
        min_create_revision: int = 0,
        max_create_revision: int = 0,
        timeout_s: float | None = None,
    ) -> rpc.RangeResponse:
        """A key, or the keys from `key` up to, not including, `range_end`.

        `limit`: the most keys to return, 0 for all. `revision`: read the store at this revision, 0 for the current one.
        `serializable`: read from the asked member alone, which works without a quorum but may return old data. The
        bounds on revisions exclude keys that were changed or created before or after. A missing key is no error: the
        answer's `kvs` is empty.
        """
        request = RangeRequest(
            key=as_bytes(key),
            range_end=as_bytes(range_end),
            limit=limit,
            revision=revision,
            sort_order=sort_order,
            sort_target=sort_target,
            serializable=serializable,
            keys_only=keys_only,
            count_only=count_only,
            min_mod_revision=min_mod_revision,
            max_mod_revision=max_mod_revision,
            min_create_revision=min_create_revision,
            max_create_revision=max_create_revision,
        )
        return await self._range(request, timeout_s)

    async def _range(self, request: RangeRequest, timeout_s: float | None = None) -> rpc.RangeResponse:
        try:
            return await self.call(methods.RANGE, request, timeout_s)
        except CompactedError as gone:
            gone.compact_revision = gone.compact_revision or await compact_revision(self.connection, request)
            raise

    async def get_prefix(
        self,
        prefix: Key,
        *,
        limit: int = 0,
        revision: int = 0,
        sort_order: RangeRequest.SortOrder.ValueType = RangeRequest.NONE,
        sort_target: RangeRequest.SortTarget.ValueType = RangeRequest.KEY,
        serializable: bool = False,
        keys_only: bool = False,
        count_only: bool = False,
        min_mod_revision: int = 0,
        max_mod_revision: int = 0,
        min_create_revision: int = 0,
        max_create_revision: int = 0,
        timeout_s: float | None = None,
    ) -> rpc.RangeResponse:
        """All keys that start with the prefix, with the options of `get`. `scan` reads many keys page by page."""
        return await self.get(
            *prefix_range(prefix),
            limit=limit,
            revision=revision,
            sort_order=sort_order,
            sort_target=sort_target,
            serializable=serializable,
            keys_only=keys_only,
            count_only=count_only,
            min_mod_revision=min_mod_revision,
            max_mod_revision=max_mod_revision,
            min_create_revision=min_create_revision,
            max_create_revision=max_create_revision,
            timeout_s=timeout_s,
        )

    async def put(
        self,
        key: Key,
        value: Key,
        *,
        lease: int | HasLease = 0,
        prev_kv: bool = False,
        ignore_value: bool = False,
        ignore_lease: bool = False,
        timeout_s: float | None = None,
    ) -> rpc.PutResponse:
        """Store a value.

        `lease`: the lease, or its id, with which the key expires. `prev_kv`: return the pair before the change.
        `ignore_value` and `ignore_lease` keep the key's present value or lease; the value must then be empty.
        """
        request = rpc.PutRequest(
            key=as_bytes(key),
            value=as_bytes(value),
            lease=_lease_id(lease),
            prev_kv=prev_kv,
            ignore_value=ignore_value,
            ignore_lease=ignore_lease,
        )
        return await self.call(methods.PUT, request, timeout_s)

    async def delete(
        self, key: Key, range_end: Key = b"", prev_kv: bool = False, *, timeout_s: float | None = None
    ) -> rpc.DeleteRangeResponse:
        """Delete a key or a range; the answer has the number of deleted keys. `prev_kv`: return the deleted pairs."""
        request = rpc.DeleteRangeRequest(key=as_bytes(key), range_end=as_bytes(range_end), prev_kv=prev_kv)
        return await self.call(methods.DELETE_RANGE, request, timeout_s)

    async def delete_prefix(
        self, prefix: Key, prev_kv: bool = False, *, timeout_s: float | None = None
    ) -> rpc.DeleteRangeResponse:
        """Delete all keys that start with the prefix. ValueError for an empty prefix, which would delete every key."""
        if not as_bytes(prefix):
            raise ValueError("an empty prefix would delete every key; if that is meant: delete(b'\\0', FROM_KEY)")
        return await self.delete(*prefix_range(prefix), prev_kv=prev_kv, timeout_s=timeout_s)

    async def commit(self, txn: Txn, *, timeout_s: float | None = None) -> rpc.TxnResponse:
        """Run a transaction; `succeeded` in the answer says whether its conditions were true."""
        return await self.call(methods.TXN, txn.request, timeout_s)

    async def compact(
        self, revision: int, physical: bool = False, *, timeout_s: float | None = None
    ) -> rpc.CompactionResponse:
        """Compact history before a revision; `physical` waits until it is removed from the disk."""
        request = rpc.CompactionRequest(revision=revision, physical=physical)
        return await self.call(methods.COMPACT, request, timeout_s)

    async def grant(self, ttl_s: int, lease_id: int = 0, *, timeout_s: float | None = None) -> rpc.LeaseGrantResponse:
        """Grant a lease that is not renewed automatically; `lease_id` 0 lets the server choose."""
        return await self.call(methods.LEASE_GRANT, rpc.LeaseGrantRequest(TTL=ttl_s, ID=lease_id), timeout_s)

    async def renew(self, lease_id: int | HasLease, *, timeout_s: float | None = None) -> rpc.LeaseKeepAliveResponse:
        """Renew a lease once; LeaseExpiredError if it has expired."""
        return await renew(self.connection, _lease_id(lease_id), timeout_s)

    async def revoke(self, lease_id: int | HasLease, *, timeout_s: float | None = None) -> rpc.LeaseRevokeResponse:
        """Delete a lease and its keys."""
        return await self.call(methods.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=_lease_id(lease_id)), timeout_s)

    async def time_to_live(
        self, lease_id: int | HasLease, keys: bool = False, *, timeout_s: float | None = None
    ) -> rpc.LeaseTimeToLiveResponse:
        """Remaining seconds of a lease, -1 if it has expired, and with `keys` its keys."""
        request = rpc.LeaseTimeToLiveRequest(ID=_lease_id(lease_id), keys=keys)
        return await self.call(methods.LEASE_TIME_TO_LIVE, request, timeout_s)

    @overload
    async def value(self, key: Key, *, revision: int = 0, timeout_s: float | None = None) -> bytes | None: ...

    @overload
    async def value(self, key: Key, default: D, *, revision: int = 0, timeout_s: float | None = None) -> bytes | D: ...

    async def value(
        self, key: Key, default: object = None, *, revision: int = 0, timeout_s: float | None = None
    ) -> object:
        """The key's value, or `default` if the key does not exist. `revision`: read the store at this revision."""
        found = await self.get(key, revision=revision, timeout_s=timeout_s)
        return found.kvs[0].value if found.kvs else default

    async def values(self, prefix: Key, *, revision: int = 0, timeout_s: float | None = None) -> dict[str, bytes]:
        """All values below a prefix at one revision. The dictionary's keys lack the prefix."""
        start = len(as_bytes(prefix))
        found = await self.get_prefix(prefix, revision=revision, timeout_s=timeout_s)
        return {as_text(kv.key[start:]): kv.value for kv in found.kvs}

    async def scan(
        self, prefix: Key, *, page: int = PAGE, revision: int = 0, keys_only: bool = False
    ) -> AsyncIterator[KeyValue]:
        """Iterate over any number of keys below a prefix, in key order and at one revision.

        `page` keys are read at a time, when they are needed. CompactedError if the revision is compacted meanwhile.
        """
        key, range_end = prefix_range(prefix)
        request = RangeRequest(key=key, range_end=range_end, limit=page, revision=revision, keys_only=keys_only)
        async for found in pages(self._range, request):
            for kv in found.kvs:
                yield kv

    async def json(self, key: Key, default: Any = None, *, revision: int = 0, timeout_s: float | None = None) -> Any:
        """The key's value, decoded from JSON, or `default` if the key does not exist; ValueError if it is not valid
        JSON.
        """
        found = await self.get(key, revision=revision, timeout_s=timeout_s)
        return json.loads(found.kvs[0].value) if found.kvs else default

    async def put_json(
        self, key: Key, value: Any, *, lease: int | HasLease = 0, timeout_s: float | None = None
    ) -> None:
        """Store a value as JSON; TypeError if it cannot be encoded."""
        await self.put(key, json.dumps(value, ensure_ascii=False), lease=lease, timeout_s=timeout_s)

    async def put_if_absent(
        self, key: Key, value: Key, *, lease: int | HasLease = 0, timeout_s: float | None = None
    ) -> bool:
        """Store a value if the key does not exist. Returns whether it was stored."""
        create = Txn().when(txn.version(key).equals(0)).then(txn.put(key, value, lease=lease))
        return (await self.commit(create, timeout_s=timeout_s)).succeeded

    async def replace(
        self, key: Key, old: Key, new: Key, *, lease: int | HasLease = 0, timeout_s: float | None = None
    ) -> bool:
        """Replace exactly this old value by a new one. Returns False if the key had another value."""
        swap = Txn().when(txn.value(key).equals(old)).then(txn.put(key, new, lease=lease))
        return (await self.commit(swap, timeout_s=timeout_s)).succeeded

    async def increment(self, key: Key, by: int = 1, *, timeout_s: float | None = None) -> int:
        """Add to a counter, which begins at 0. Returns the new value. ValueError if the key holds no number."""
        update = Update([key])
        answer = await self.commit(update.reading(), timeout_s=timeout_s)
        while True:
            update.load(answer)
            ((name, value),) = update.values.items()
            number = int(value or 0) + by
            answer = await self.commit(update.writing({name: str(number)}), timeout_s=timeout_s)
            if answer.succeeded:
                return number

    async def update(
        self,
        keys: Sequence[Key],
        change: Callable[[Mapping[str, bytes | None]], Mapping[str, Key | None]],
        *,
        timeout_s: float | None = None,
    ) -> int:
        """Change keys together, depending on their values. Returns the revision of the change.

        `change` gets the values, None for an absent key, and returns the new ones, None to delete. It is called again
        if another client has changed one of the keys meanwhile, so it should have no side effects.
        """
        update = Update([keys] if isinstance(keys, (str, bytes)) else keys)
        answer = await self.commit(update.reading(), timeout_s=timeout_s)
        while True:
            update.load(answer)
            answer = await self.commit(update.writing(change(update.values)), timeout_s=timeout_s)
            if answer.succeeded:
                return answer.header.revision

    def watch(
        self,
        key: Key,
        range_end: Key = b"",
        *,
        start_revision: int = 0,
        prev_kv: bool = False,
        progress_notify: bool = False,
        filters: Sequence[WatchCreateRequest.FilterType.ValueType] = (),
        timeout_s: float | None = None,
    ) -> AsyncWatch:
        """Watch a key or a range; the watcher starts when it is iterated.

        `start_revision`: the first revision to report, 0 for changes from now on. `prev_kv`: include the pair before
        each change. `progress_notify`: send a response at intervals even without changes. `filters`: events to omit,
        NOPUT or NODELETE. `timeout_s`: LateError if nothing arrives for so long.
        """
        create = WatchCreateRequest(
            key=as_bytes(key),
            range_end=as_bytes(range_end),
            start_revision=start_revision,
            prev_kv=prev_kv,
            progress_notify=progress_notify,
            filters=filters,
        )
        return AsyncWatch(self.connection, create, timeout_s=timeout_s)

    def watch_prefix(
        self,
        prefix: Key,
        *,
        start_revision: int = 0,
        prev_kv: bool = False,
        progress_notify: bool = False,
        filters: Sequence[WatchCreateRequest.FilterType.ValueType] = (),
        timeout_s: float | None = None,
    ) -> AsyncWatch:
        """Watch all keys that start with the prefix, with the options of `watch`."""
        return self.watch(
            *prefix_range(prefix),
            start_revision=start_revision,
            prev_kv=prev_kv,
            progress_notify=progress_notify,
            filters=filters,
            timeout_s=timeout_s,
        )


class Update:
    """One update of some keys. Commit `reading`, pass the answer to `load`, commit `writing`; repeat until that
    succeeds.
    """

    def __init__(self, keys: Sequence[Key]) -> None:
        self._keys = [as_bytes(key) for key in keys]
        self._seen: dict[bytes, int] = {}
        self.values: dict[str, bytes | None] = {}

    def reading(self) -> Txn:
        """A transaction that reads all keys at one revision."""
        return Txn().then(*(txn.get(key) for key in self._keys))

    def load(self, answer: rpc.TxnResponse) -> None:
        """Store the keys' values, None for an absent key."""
        for key, response in zip(self._keys, answer.responses, strict=True):
            kvs = response.response_range.kvs
            self._seen[key] = kvs[0].mod_revision if kvs else 0
            self.values[as_text(key)] = kvs[0].value if kvs else None

    def writing(self, changes: Mapping[str, Key | None]) -> Txn:
        """A transaction that writes the changes (None deletes) if no key has changed since; otherwise it reads the keys
        again.
        """
        unchanged = [txn.mod_revision(key).equals(revision) for key, revision in self._seen.items()]
        writes = [txn.delete(key) if value is None else txn.put(key, value) for key, value in changes.items()]
        return Txn().when(*unchanged).then(*writes).otherwise(*(txn.get(key) for key in self._keys))


def _lease_id(lease: int | HasLease) -> int:
    return lease if isinstance(lease, int) else lease.lease_id
