"""The reaction to a leader whose history contradicts an entry that is committed on this member.

Raft excludes this as long as no majority forgets its votes and acknowledgements. Two emptied disks of three are enough
to cause it, and then only the operator can tell which history is the right one. Both sides therefore stop: this member
refuses its clients and reports the reason in its status, and the CORRUPT alarm makes the other members refuse theirs.
"""

from __future__ import annotations

from quorate.node import logs
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.messages import STORAGE_WORKER, Op, Origin, pack_chunk, pack_command

log = logs.named("raft")


class Distrust:
    """The contradiction found in this run of the process; `finding` is empty if there is none."""

    def __init__(self, member_id: int, incarnation: int) -> None:
        self.finding = ""
        self._member_id = member_id
        self._incarnation = incarnation
        self._alarms = 0

    @property
    def ailment(self) -> str:
        """The text for the errors of the status."""
        return f"quorate: this member and its leader have different histories: {self.finding}" if self.finding else ""

    def note(self, finding: str, leader_id: int) -> None:
        """Record that the leader sent a message which contradicts a committed entry."""
        if not self.finding:
            log.error("the leader has another history than this member", leader_id=f"{leader_id:x}", finding=finding)
        self.finding = finding

    def alarm(self) -> bytes:
        """The log entry that raises the alarm."""
        request = rpc.AlarmRequest(
            action=rpc.AlarmRequest.ACTIVATE, memberID=self._member_id, alarm=rpc.AlarmType.CORRUPT
        )
        self._alarms += 1
        origin = Origin(self._member_id, self._incarnation, STORAGE_WORKER)  # the result is not needed
        return pack_chunk(origin, self._alarms, [pack_command(Op.ALARM, request.SerializeToString())])
