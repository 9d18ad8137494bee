"""Decides when a starting member has joined its cluster, so that clients may use it.

etcd serves once it has applied a proposal of its own. The equivalent here needs no write: the member is published in
the log, and one linearizable read has succeeded. So a quorum was reached, and storage has applied everything that was
committed before. The fact is kept on the node's scoreboard: a member that later loses its quorum or restarts a process
continues to serve, as etcd does.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from math import inf
from typing import Final

from quorate.api.calls.ring import Ring
from quorate.node import logs
from quorate.node.process import scoreboard
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.identity import NODE, Need
from quorate.wire.messages import Op

log = logs.named()

START_CHECK_S: Final = 0.01  # until consensus and storage are connected, and for START_S after that
START_S: Final = 5.0
CHECK_S: Final = 0.1
RETRY_S: Final = 0.5  # a read may be lost with a leader; an earlier one still counts if it succeeds late
COMPLAIN_S: Final = 10.0  # between two log lines about the wait


async def wait_joined(ring: Ring, timeout_s: float = inf) -> None:
    """Return when consensus and storage are connected and the member has joined, or `timeout_s` after the former."""
    while not ring.is_ready:  # noqa: ASYNC110 - the ring has no event for it
        await asyncio.sleep(START_CHECK_S)
    began = complained_at = ring.now()
    sent_at = -inf
    answered = asyncio.Event()

    def done(error: EtcdError | None, _response: bytes) -> None:
        # A member with other data than its leader refuses every read. It has to serve, so that clients see why.
        if not error or error == errors.CORRUPT:
            answered.set()

    while not answered.is_set() and not scoreboard.has_joined():
        now = ring.now()
        if now - began >= timeout_s:
            log.warn("serving clients without having joined the cluster (--wait-cluster-ready-timeout)")
            break
        if now - complained_at >= COMPLAIN_S:
            complained_at = now
            log.warn("waiting to join the cluster; gRPC is not served yet", has_leader=ring.has_leader)
        if ring.has_leader and ring.role is not None and ring.role.is_published and now - sent_at >= RETRY_S:
            sent_at = now
            with suppress(CallFailed):  # too many requests; the next attempt follows
                ring.add(ring.reads, Op.PERMISSION, bytes((Need.ADMIN,)), done, identity=NODE)  # reads no key
        with suppress(TimeoutError):
            await asyncio.wait_for(answered.wait(), START_CHECK_S if now - began < START_S else CHECK_S)
    scoreboard.mark_joined()
