"""Proxies of one cluster register under a key prefix, each with a lease. MemberList lists them as members."""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from dataclasses import dataclass
from typing import Final

from quorate.client.methods import LEASE_GRANT, LEASE_KEEP_ALIVE, PUT, RANGE
from quorate.client.ranges import prefix_range
from quorate.node import logs
from quorate.proto import rpc_pb2 as rpc
from quorate.proxy.grpc.upstream import OWN_CALL_S, Upstream
from quorate.wire.errors import CallFailed

log = logs.named("registration")

RETRY_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class Registration:
    """The registration of this proxy: its `address`, the prefix, and the TTL after which it expires."""

    address: str
    prefix: str
    ttl_s: int
    namespace: bytes = b""

    @property
    def key(self) -> bytes:
        return self.namespace + f"{self.prefix}/{self.address}".encode()

    @property
    def value(self) -> bytes:
        """The value in the format of etcd's naming resolver."""
        facts = json.dumps({"name": socket.gethostname()}, separators=(",", ":"))
        return json.dumps({"Op": 0, "Addr": self.address, "Metadata": facts}, separators=(",", ":")).encode()


async def stay_registered(upstream: Upstream, registration: Registration) -> None:
    """Keep the key registered, for ever."""
    while True:
        try:
            await _register(upstream, registration)
            log.warn("lost the registration; registering again", address=registration.address)
        except CallFailed as error:
            log.warn("failed to register", address=registration.address, error=str(error))
        await asyncio.sleep(RETRY_S)


async def _register(upstream: Upstream, registration: Registration) -> None:
    """Register and renew the lease. Returns when the lease has expired."""
    lease = await upstream.call(LEASE_GRANT, rpc.LeaseGrantRequest(TTL=registration.ttl_s))
    await upstream.call(PUT, rpc.PutRequest(key=registration.key, value=registration.value, lease=lease.ID))
    log.info("registered", key=registration.key.decode(errors="replace"), ttl=registration.ttl_s)

    async def renewals() -> AsyncIterator[bytes]:
        while True:
            yield rpc.LeaseKeepAliveRequest(ID=lease.ID).SerializeToString()
            await asyncio.sleep(lease.TTL / 3)

    with suppress(TimeoutError, StopAsyncIteration):
        async with aclosing(upstream.stream(LEASE_KEEP_ALIVE.path, renewals(), ())) as answers:
            while True:
                async with asyncio.timeout(lease.TTL / 3 + OWN_CALL_S):
                    if LEASE_KEEP_ALIVE.decode(await anext(answers)).TTL <= 0:
                        return


async def listed(upstream: Upstream, registration: Registration) -> bytes:
    """The answer to MemberList: all registered proxies, or only this one, so that clients never bypass the proxies."""
    members = []
    if registration.prefix:
        key, range_end = prefix_range(registration.namespace + f"{registration.prefix}/".encode())
        for kv in (await upstream.call(RANGE, rpc.RangeRequest(key=key, range_end=range_end))).kvs:
            endpoint = json.loads(kv.value)
            name = json.loads(endpoint.get("Metadata") or "{}").get("name", "")
            members.append(rpc.Member(name=name, clientURLs=[endpoint["Addr"]]))
    if not members:
        members = [rpc.Member(name=socket.gethostname(), clientURLs=[registration.address])]
    return rpc.MemberListResponse(members=members).SerializeToString()
