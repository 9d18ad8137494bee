"""The calls of the asynchronous client for callers without an event loop.

Generated from requests.py and aio.py by `python -m harness.generators.blocking_calls`; do not edit.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, TypeVar, overload

from quorate.client import history as past
from quorate.client.aio import AsyncClient
from quorate.client.blocking.handles import View, Watch
from quorate.client.blocking.portal import Portal
from quorate.client.history import Version
from quorate.client.methods import A, Method, Q
from quorate.client.ranges import HasLease, Key
from quorate.client.requests import PAGE
from quorate.client.txn import Txn
from quorate.client.watching import AsyncWatch as AsyncWatch
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.kv_pb2 import KeyValue
from quorate.proto.rpc_pb2 import RangeRequest, WatchCreateRequest

D = TypeVar("D")


class Calls:
    """Every call of AsyncClient that needs nothing but a wait."""

    _client: AsyncClient
    _portal: Portal

    def call(self, method: Method[Q, A], request: Q, timeout_s: float | None = None) -> A:
        """Send any call of etcd's API, from `quorate.client.methods`."""
        return self._portal.run(self._client.call(method, request, timeout_s))

    def get(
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
        return self._portal.run(
            self._client.get(
                key,
                range_end,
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
        )

    def get_prefix(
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
        return self._portal.run(
            self._client.get_prefix(
                prefix,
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
        )

    def put(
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
        return self._portal.run(
            self._client.put(
                key,
                value,
                lease=lease,
                prev_kv=prev_kv,
                ignore_value=ignore_value,
                ignore_lease=ignore_lease,
                timeout_s=timeout_s,
            )
        )

    def delete(
        self, key: Key, range_end: Key = b"", prev_kv: bool = False, *, timeout_s: float | None = None
    ) -> rpc.DeleteRangeResponse:
        """Delete a key or a range; the answer has the number of deleted keys. `prev_kv`: return the deleted pairs."""
        return self._portal.run(self._client.delete(key, range_end, prev_kv, timeout_s=timeout_s))

    def delete_prefix(
        self, prefix: Key, prev_kv: bool = False, *, timeout_s: float | None = None
    ) -> rpc.DeleteRangeResponse:
        """Delete all keys that start with the prefix. ValueError for an empty prefix, which would delete every key."""
        return self._portal.run(self._client.delete_prefix(prefix, prev_kv, timeout_s=timeout_s))

    def commit(self, txn: Txn, *, timeout_s: float | None = None) -> rpc.TxnResponse:
        """Run a transaction; `succeeded` in the answer says whether its conditions were true."""
        return self._portal.run(self._client.commit(txn, timeout_s=timeout_s))

    def compact(
        self, revision: int, physical: bool = False, *, timeout_s: float | None = None
    ) -> rpc.CompactionResponse:
        """Compact history before a revision; `physical` waits until it is removed from the disk."""
        return self._portal.run(self._client.compact(revision, physical, timeout_s=timeout_s))

    def grant(self, ttl_s: int, lease_id: int = 0, *, timeout_s: float | None = None) -> rpc.LeaseGrantResponse:
        """Grant a lease that is not renewed automatically; `lease_id` 0 lets the server choose."""
        return self._portal.run(self._client.grant(ttl_s, lease_id, timeout_s=timeout_s))

    def renew(self, lease_id: int | HasLease, *, timeout_s: float | None = None) -> rpc.LeaseKeepAliveResponse:
        """Renew a lease once; LeaseExpiredError if it has expired."""
        return self._portal.run(self._client.renew(lease_id, timeout_s=timeout_s))

    def revoke(self, lease_id: int | HasLease, *, timeout_s: float | None = None) -> rpc.LeaseRevokeResponse:
        """Delete a lease and its keys."""
        return self._portal.run(self._client.revoke(lease_id, timeout_s=timeout_s))

    def time_to_live(
        self, lease_id: int | HasLease, keys: bool = False, *, timeout_s: float | None = None
    ) -> rpc.LeaseTimeToLiveResponse:
        """Remaining seconds of a lease, -1 if it has expired, and with `keys` its keys."""
        return self._portal.run(self._client.time_to_live(lease_id, keys, timeout_s=timeout_s))

    @overload
    def value(self, key: Key, *, revision: int = 0, timeout_s: float | None = None) -> bytes | None: ...

    @overload
    def value(self, key: Key, default: D, *, revision: int = 0, timeout_s: float | None = None) -> bytes | D: ...

    def value(self, key: Key, default: object = None, *, revision: int = 0, timeout_s: float | None = None) -> object:
        """The key's value, or `default` if the key does not exist. `revision`: read the store at this revision."""
        return self._portal.run(self._client.value(key, default, revision=revision, timeout_s=timeout_s))

    def values(self, prefix: Key, *, revision: int = 0, timeout_s: float | None = None) -> dict[str, bytes]:
        """All values below a prefix at one revision. The dictionary's keys lack the prefix."""
        return self._portal.run(self._client.values(prefix, revision=revision, timeout_s=timeout_s))

    def scan(self, prefix: Key, *, page: int = PAGE, revision: int = 0, keys_only: bool = False) -> Iterator[KeyValue]:
        """Iterate over any number of keys below a prefix, in key order and at one revision.

        `page` keys are read at a time, when they are needed. CompactedError if the revision is compacted meanwhile.
        """
        return self._portal.iterate(self._client.scan(prefix, page=page, revision=revision, keys_only=keys_only))

    def json(self, key: Key, default: Any = None, *, revision: int = 0, timeout_s: float | None = None) -> Any:
        """The key's value, decoded from JSON, or `default` if the key does not exist; ValueError if it is not valid
        JSON.
        """
        return self._portal.run(self._client.json(key, default, revision=revision, timeout_s=timeout_s))

    def put_json(self, key: Key, value: Any, *, lease: int | HasLease = 0, timeout_s: float | None = None) -> None:
        """Store a value as JSON; TypeError if it cannot be encoded."""
        self._portal.run(self._client.put_json(key, value, lease=lease, timeout_s=timeout_s))

    def put_if_absent(self, key: Key, value: Key, *, lease: int | HasLease = 0, timeout_s: float | None = None) -> bool:
        """Store a value if the key does not exist. Returns whether it was stored."""
        return self._portal.run(self._client.put_if_absent(key, value, lease=lease, timeout_s=timeout_s))

    def replace(
        self, key: Key, old: Key, new: Key, *, lease: int | HasLease = 0, timeout_s: float | None = None
    ) -> bool:
        """Replace exactly this old value by a new one. Returns False if the key had another value."""
        return self._portal.run(self._client.replace(key, old, new, lease=lease, timeout_s=timeout_s))

    def increment(self, key: Key, by: int = 1, *, timeout_s: float | None = None) -> int:
        """Add to a counter, which begins at 0. Returns the new value. ValueError if the key holds no number."""
        return self._portal.run(self._client.increment(key, by, timeout_s=timeout_s))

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
    ) -> Watch:
        """Watch a key or a range; the watcher starts when it is iterated.

        `start_revision`: the first revision to report, 0 for changes from now on. `prev_kv`: include the pair before
        each change. `progress_notify`: send a response at intervals even without changes. `filters`: events to omit,
        NOPUT or NODELETE. `timeout_s`: LateError if nothing arrives for so long.
        """
        return Watch(
            self._portal,
            self._client.watch(
                key,
                range_end,
                start_revision=start_revision,
                prev_kv=prev_kv,
                progress_notify=progress_notify,
                filters=filters,
                timeout_s=timeout_s,
            ),
        )

    def watch_prefix(
        self,
        prefix: Key,
        *,
        start_revision: int = 0,
        prev_kv: bool = False,
        progress_notify: bool = False,
        filters: Sequence[WatchCreateRequest.FilterType.ValueType] = (),
        timeout_s: float | None = None,
    ) -> Watch:
        """Watch all keys that start with the prefix, with the options of `watch`."""
        return Watch(
            self._portal,
            self._client.watch_prefix(
                prefix,
                start_revision=start_revision,
                prev_kv=prev_kv,
                progress_notify=progress_notify,
                filters=filters,
                timeout_s=timeout_s,
            ),
        )

    def view(self, prefix: Key) -> View:
        """A live copy of everything below a prefix: `with client.view("services/") as view`."""
        return View(self._portal, self._client.view(prefix))

    def leader(self, name: Key, *, timeout_s: float | None = None) -> KeyValue | None:
        """The key and value of the leader of an election; None if there is no leader."""
        return self._portal.run(self._client.leader(name, timeout_s=timeout_s))

    def observe(self, name: Key) -> Iterator[KeyValue]:
        """Every leader of an election from now on."""
        return self._portal.iterate(self._client.observe(name))

    def history(self, key: Key, *, limit: int = past.LIMIT, timeout_s: float | None = None) -> list[Version]:
        """The last versions of a key that are not compacted, oldest first; deletions have the value None."""
        return self._portal.run(self._client.history(key, limit=limit, timeout_s=timeout_s))

    def undo(self, key: Key, *, timeout_s: float | None = None) -> bytes | None:
        """Restore the value that a key had before its last change. Returns that value, None if the key was absent.

        A deleted key returns on its lease. If that has ended, the call fails with "requested lease not found".
        """
        return self._portal.run(self._client.undo(key, timeout_s=timeout_s))

    def restore(self, prefix: Key, revision: int, *, timeout_s: float | None = None) -> int:
        """Restore the keys below a prefix to their state at a revision, in one transaction. Returns the revision of the
        change. Keys that are or were on a lease, such as those of locks, stay as they are.

        CompactedError if the revision was compacted. A cluster accepts 128 changes at once, or the number in
        --max-txn-ops.
        """
        return self._portal.run(self._client.restore(prefix, revision, timeout_s=timeout_s))
