"""/health, /livez and /readyz: whether this member can serve clients, and the reason if it cannot.

/health checks in etcd's order: alarms, leader, one read. The other two run named checks; each check also has its own
path. The checks that etcd does not have come first, and are shown only if they fail: the others would then wait for
seconds.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final

from quorate.api.calls.counters import Outcomes
from quorate.api.calls.node_view import NodeView
from quorate.proto import rpc_pb2
from quorate.wire import errors
from quorate.wire.errors import CallFailed

Check = Callable[[], Awaitable[str]]  # the failure; empty if the check passed

_ALARM_MARK: Final = "alarm:"
NOT_JOINED: Final = "quorate: this member has not joined its cluster yet"
PRECONDITIONS: Final = ("processes", "joined")


async def why_unhealthy(node: NodeView, exclude: Collection[str], serializable: bool) -> str:
    """The first reason that etcd would give. Empty for a healthy member."""
    if hangs := node.hangs():
        return hangs[0]
    try:
        status = await node.status()
    except CallFailed as failed:
        return f"RANGE ERROR:{failed.error.text}"
    for alarm in alarms(status):
        if alarm not in exclude:
            return f"ALARM {alarm if alarm in ('NOSPACE', 'CORRUPT') else 'UNKNOWN'}"
    if not serializable and status.leader == 0:
        return "RAFT NO LEADER"
    if not serializable and not node.has_joined():
        return NOT_JOINED
    try:
        await node.read(serializable)
    except CallFailed as failed:
        return f"RANGE ERROR:{failed.error.text}"
    return ""


def alarms(status: rpc_pb2.StatusResponse) -> list[str]:
    """Extract the alarms from the errors of a status, which have the form `memberID:<decimal> alarm:<name> `."""
    return [error.partition(_ALARM_MARK)[2].strip() for error in status.errors if _ALARM_MARK in error]


class Checks:
    """The named checks of etcd's /livez and /readyz."""

    def __init__(self, node: NodeView) -> None:
        self._node = node
        self.live: Mapping[str, Check] = {"processes": self._processes, "serializable_read": self._storage_answers}
        self.ready: Mapping[str, Check] = {
            "processes": self._processes,
            "joined": self._joined,
            "data_corruption": self._data_corruption,
            "serializable_read": self._serializable_read,
            "linearizable_read": self._linearizable_read,
            "non_learner": self._non_learner,
        }

    async def _processes(self) -> str:
        return "; ".join(self._node.hangs())

    async def _joined(self) -> str:
        return "" if self._node.has_joined() else NOT_JOINED

    async def _storage_answers(self) -> str:
        """A member that waits for its cluster is alive, and a restart does not help it."""
        failure = await self._serializable_read()
        return "" if failure == errors.NOT_CURRENT.text else failure

    async def _serializable_read(self) -> str:
        return await self._read(serializable=True)

    async def _linearizable_read(self) -> str:
        return await self._read(serializable=False)

    async def _read(self, serializable: bool) -> str:
        try:
            await self._node.read(serializable)
        except CallFailed as failed:
            return failed.error.text
        return ""

    async def _data_corruption(self) -> str:
        return await self._by_status(lambda status: "alarm activated: CORRUPT" if "CORRUPT" in alarms(status) else "")

    async def _non_learner(self) -> str:
        return await self._by_status(lambda status: "not supported for learner" if status.isLearner else "")

    async def _by_status(self, check: Callable[[rpc_pb2.StatusResponse], str]) -> str:
        try:
            return check(await self._node.status())
        except CallFailed as failed:
            return failed.error.text


async def run_checks(
    kind: str, checks: Mapping[str, Check], excluded: Collection[str], outcomes: Outcomes
) -> tuple[bool, list[str]]:
    """Run the checks of /livez or /readyz. Returns whether all passed, and a line for each."""
    lines = []
    passed = True
    for name, check in checks.items():
        if name in excluded:
            continue
        wrong = await check()
        if name in PRECONDITIONS and not wrong:
            continue
        outcomes.count_check(kind, name, passed=not wrong)
        passed = passed and not wrong
        lines.append(f"[-]{name} failed: {wrong}\n" if wrong else f"[+]{name} ok\n")
        if name in PRECONDITIONS:
            break
    return passed, lines + [f"[+]{name} excluded: ok\n" for name in checks if name in excluded]
