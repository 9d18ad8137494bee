"""The questions that the pages may ask about their node."""

from typing import NamedTuple, Protocol

from quorate.proto import rpc_pb2


class MetricsReport(NamedTuple):
    """The metrics of one process as Prometheus text."""

    text: str
    program: str = ""
    start: int = 0  # 1 for the first process of this program since the node started


class NodeView(Protocol):
    """Questions about this node. They run with the node's own rights, independent of authentication."""

    def has_joined(self) -> bool:
        """Whether the member has joined its cluster since the node started."""

    def hangs(self) -> list[str]:
        """A sentence for each other process of the node that hangs."""

    async def status(self) -> rpc_pb2.StatusResponse:
        """Maintenance.Status of this member. Needs no quorum. Raises CallFailed."""

    async def read(self, serializable: bool) -> None:
        """Read one key, from this member's own state or after asking a quorum, within etcd's time limit. May raise
        CallFailed.
        """

    async def cluster_version(self) -> str | None:
        """The version that the members have agreed on, such as "3.6.0". None until they have."""

    async def members(self) -> list[rpc_pb2.Member]:
        """The members that this one knows. Needs no quorum. Raises CallFailed."""

    async def leases(self) -> rpc_pb2.LeaseLeasesResponse:
        """All leases that this member knows. Raises CallFailed."""

    async def statistics(self) -> list[str]:
        """The metrics of the node's other processes as Prometheus text. Processes that do not answer in time are
        missing.
        """

    def raft_state(self) -> dict[str, object]:
        """The member's Raft state as this worker knows it: id, term, commit, lead, raftState."""
