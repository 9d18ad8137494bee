"""Builds the v2 API from the settings."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any, Final

from quorate.api.calls.dispatch import CallLimits, NodeCalls
from quorate.api.calls.ring import Ring
from quorate.api.calls.this_node import ThisNode
from quorate.api.credentials.passwords import Passwords
from quorate.api.http.v2.access import V2Access
from quorate.api.http.v2.answers import GuardedPage, Page
from quorate.api.http.v2.auth import AuthPages
from quorate.api.http.v2.emulation import StoreOverV3
from quorate.api.http.v2.keys import KeysApp
from quorate.api.http.v2.members import MemberPages
from quorate.api.http.v2.paths import V2Api
from quorate.api.http.v2.stats import Stats
from quorate.api.http.v2.store_client import V2Store
from quorate.api.http.v2.users import Users
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import system
from quorate.wire.errors import CallFailed, Code
from quorate.wire.v2 import V2Error

BCRYPT_COST: Final = 10  # etcd's v2 API does not follow --bcrypt-cost


def make_v2(config: Config, ring: Ring, calls: NodeCalls, node: ThisNode) -> V2Api:
    """The application for /v2."""
    store = _store(config, ring, calls)
    calls.when_stopping.append(store.is_stopping.set)
    member = ThisMember(ring, node, config.name)
    users = Users(store.do, Passwords(BCRYPT_COST))
    access = V2Access(users)
    members = MemberPages(member, calls, access)
    auth = AuthPages(users, access)
    stats = Stats(member, store.stats)
    pages: dict[str, Page] = {
        "/v2/machines": members.machines,
        "/v2/stats/self": stats.self_,
        "/v2/stats/leader": stats.leader,
        "/v2/stats/store": stats.store,
    }
    guarded: dict[str, GuardedPage] = {
        "/v2/members": members,
        "/v2/members/": members,
        "/v2/auth/enable": auth,
        "/v2/auth/roles": auth,
        "/v2/auth/roles/": auth,
        "/v2/auth/users": auth,
        "/v2/auth/users/": auth,
    }
    keys = KeysApp(store, access, member.cluster_id)
    return V2Api(keys, pages, guarded, member.cluster_id, config.max_request_bytes)


async def is_open(config: Config, ring: Ring, calls: NodeCalls) -> bool:
    """Whether a client without a login may write keys at the top of /v2/keys. Raises CallFailed."""
    if config.v2v3_prefix:  # its calls go through the v3 API, which checks them
        return False
    users = Users(_store(config, ring, calls).do, Passwords(BCRYPT_COST))
    try:
        return await V2Access(users).may("PUT", "/key", False, "", "")
    except V2Error as error:
        raise CallFailed.of(Code.UNAVAILABLE, str(error)) from error


def _store(config: Config, ring: Ring, calls: NodeCalls) -> V2Store | StoreOverV3:
    if config.v2v3_prefix:
        return StoreOverV3(calls, config.v2v3_prefix)
    return V2Store(ring, CallLimits(config.max_request_bytes, config.max_txn_ops))


class ThisMember:
    """Implements `members.ClusterView` and `stats.Figures` of the v2 API."""

    def __init__(self, ring: Ring, node: ThisNode, name: str) -> None:
        self.name = name
        self.started_at = datetime.fromtimestamp(system.clock.time(), UTC)
        self._ring = ring
        self._node = node

    async def members(self) -> list[rpc.Member]:
        """All members by id, without asking a quorum. Raises CallFailed."""
        return await self._node.members()

    async def was_removed(self, member_id: int) -> bool:
        """Whether the cluster once had this member. Raises CallFailed."""
        return f"{member_id:x}" in (await self.traffic())["removed"]

    async def traffic(self) -> dict[str, Any]:
        """See `consensus.peers.traffic`. Raises CallFailed."""
        figures: dict[str, Any] = json.loads(await self._node.figures())
        return figures

    def cluster_id(self) -> int:
        return self._ring.role.cluster_id if self._ring.role else 0

    def member_id(self) -> int:
        return self._ring.role.member_id if self._ring.role else 0

    def leader_id(self) -> int:
        """0 while there is none."""
        return self._ring.role.leader_id if self._ring.role else 0

    def led_for_s(self) -> float:
        """How long this worker has known the leader."""
        return self._ring.now() - self._ring.leader_seen_at if self.leader_id() else 0.0
