"""/v2/stats: the traffic of this member, the followers of a leader, and the operations of the store."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta
from typing import Any, Final, Protocol

from quorate.api.http.v2.answers import JSON, Answer, V2HttpRequest, V2Refused, wrong_method
from quorate.node.settings.go_values import duration_text
from quorate.wire import go_json

MINUTE_S: Final = 60
STATE: Final = {True: "StateLeader", False: "StateFollower"}


class StatsSource(Protocol):
    """What this member knows of itself."""

    name: str
    started_at: datetime

    async def traffic(self) -> dict[str, Any]:
        """See `consensus.peers.traffic`. Raises CallFailed."""

    def member_id(self) -> int: ...

    def leader_id(self) -> int: ...

    def led_for_s(self) -> float:
        """How long this worker has known the leader."""


class Stats:
    """The three pages."""

    def __init__(self, figures: StatsSource, store: Callable[[], Awaitable[bytes]]) -> None:
        """`store` returns the counters of the store of the v2 API as JSON."""
        self._source = figures
        self._store = store

    async def self_(self, request: V2HttpRequest) -> Answer:
        """This member: its state, its leader, and how many messages with log entries it sent and received."""
        if request.method != "GET":
            return wrong_method(("GET",))
        figures = self._source
        traffic = await figures.traffic()
        leader_id, led_for_s = figures.leader_id(), figures.led_for_s()
        led_for_s = round(led_for_s, 0 if led_for_s >= MINUTE_S else 3)
        leader = {
            "leader": f"{leader_id:x}" if leader_id else "",
            "uptime": duration_text(round(led_for_s * 1000)),
            "startTime": moment(datetime.now(UTC) - timedelta(seconds=led_for_s)),
        }
        return _document(
            {
                "name": figures.name,
                "id": f"{figures.member_id():x}",
                "state": STATE[leader_id == figures.member_id()],
                "startTime": moment(figures.started_at),
                "leaderInfo": leader,
                "recvAppendRequestCnt": traffic["received"],
                "sendAppendRequestCnt": traffic["sent"],
            }
        )

    async def leader(self, request: V2HttpRequest) -> Answer:
        """The latency of each follower. Raises V2Refused on a member that does not lead."""
        if request.method != "GET":
            return wrong_method(("GET",))
        figures = self._source
        if figures.leader_id() != figures.member_id():
            raise V2Refused(403, "not current leader")
        return _document({"leader": f"{figures.member_id():x}", "followers": (await figures.traffic())["followers"]})

    async def store(self, request: V2HttpRequest) -> Answer:
        """How often each operation of the store succeeded and failed."""
        if request.method != "GET":
            return wrong_method(("GET",))
        return Answer(200, (JSON,), await self._store())


def _document(value: Any) -> Answer:
    return Answer(200, (JSON,), go_json.dumps(value).encode())


def moment(when: datetime) -> str:
    """A time as Go writes it in JSON."""
    return when.astimezone(UTC).isoformat().replace("+00:00", "Z")
