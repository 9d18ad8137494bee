"""What the pages of the v2 API ask about this member and its cluster."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any

from quorate.api.calls.ring import Ring
from quorate.api.calls.this_node import ThisNode
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import system


class ThisMember:
    """Implements `members.Cluster` and `stats.Figures` of the v2 API."""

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
