"""Copy leases: once all keys are copied, grant the leases under their old ids and attach the keys.

Until then the keys have no leases, so none of them expires at the destination while clients renew leases at the source.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from quorate.client import methods
from quorate.client.errors import EtcdError
from quorate.client.paging import pages
from quorate.client.ranges import FROM_KEY
from quorate.ctl.importer.keys import FIRST_KEY, PAGE_KEYS
from quorate.ctl.importer.progress_mark import Destination, Side
from quorate.proto import rpc_pb2 as rpc

AT_ONCE: Final = 64
RENEW_S: Final = 1.0
EXISTS: Final = "etcdserver: lease already exists"


class LeaseCopier:
    """Copies the leases from one cluster to another."""

    def __init__(self, source: Side, destination: Destination, operations_max: int, keep_remaining: bool) -> None:
        self._source = source
        self._destination = destination
        self._operations_max = operations_max - 1
        self._keep_remaining = keep_remaining
        self.granted: dict[int, int] = {}  # TTLs in seconds by id

    async def attach(self) -> None:
        """Grant all leases and attach the keys of the mark's revision; CompactedError if that was compacted."""
        mark = self._destination.mark
        assert mark is not None
        keys = await self._leased_keys(mark.revision)
        listed = await self._source.call_with_retries(methods.LEASE_LEASES, rpc.LeaseLeasesRequest())
        ids = sorted({lease.ID for lease in listed.leases} | keys.keys())
        renewing = asyncio.create_task(self._renew())
        try:
            for start in range(0, len(ids), AT_ONCE):
                await asyncio.gather(*(self._grant(lease_id) for lease_id in ids[start : start + AT_ONCE]))
            for lease_id in ids:
                await self._put_on(lease_id, keys.get(lease_id, []))
        finally:
            renewing.cancel()

    async def _leased_keys(self, revision: int) -> dict[int, list[bytes]]:
        found: dict[int, list[bytes]] = {}
        # With the values: etcd 3.7 omits the leases if only keys are read.
        request = rpc.RangeRequest(key=FIRST_KEY, range_end=FROM_KEY, limit=PAGE_KEYS, revision=revision)
        async for page in pages(partial(self._source.call_with_retries, methods.RANGE), request, PAGE_KEYS):
            for pair in page.kvs:
                if pair.lease:
                    found.setdefault(pair.lease, []).append(pair.key)
        return found

    async def _grant(self, lease_id: int) -> None:
        left = await self._source.call_with_retries(methods.LEASE_TIME_TO_LIVE, rpc.LeaseTimeToLiveRequest(ID=lease_id))
        # A lease that expired after the revision of the mark is revoked here, too, with the keys it had then.
        ttl_s = max(left.TTL if self._keep_remaining or left.TTL < 0 else left.grantedTTL, 1)
        request = rpc.LeaseGrantRequest(ID=lease_id, TTL=ttl_s)
        if await self._destination.call(methods.LEASE_GRANT, request, unless=(EXISTS,)) is None:
            with suppress(EtcdError):
                await self._destination.client.renew(lease_id)  # granted by a run that was interrupted
        self.granted[lease_id] = ttl_s

    async def _put_on(self, lease_id: int, keys: Sequence[bytes]) -> None:
        for start in range(0, len(keys), self._operations_max):
            puts = [
                rpc.RequestOp(request_put=rpc.PutRequest(key=key, lease=lease_id, ignore_value=True))
                for key in keys[start : start + self._operations_max]
            ]
            mark = self._destination.mark
            assert mark is not None
            await self._destination.write(puts, replace(mark, part=mark.part + 1))

    async def _renew(self) -> None:
        """Renew the granted leases, so that none expires before all keys are attached."""
        loop = asyncio.get_running_loop()
        due: dict[int, float] = {}
        while True:
            await asyncio.sleep(RENEW_S)
            for lease_id, ttl_s in list(self.granted.items()):
                if loop.time() >= due.setdefault(lease_id, loop.time() + ttl_s / 3):
                    due[lease_id] = loop.time() + ttl_s / 3
                    with suppress(EtcdError):
                        await self._destination.client.renew(lease_id)
