"""Alarms and quota: when writes are refused, and which member raised the alarm.

The set of active alarms is replicated state. Each member detects by itself that it is out of space. It then raises the
alarm with a command, and from that log entry on all members refuse writes alike.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.proto import rpc_pb2
from quorate.storage.machine import audit
from quorate.wire import errors
from quorate.wire.errors import CallFailed

Alarm = tuple[int, int]  # AlarmType, member id


class Alarms:
    """The active alarms. `changes` collects (alarm, is active) pairs to be written."""

    def __init__(self, active: Iterable[Alarm] = ()) -> None:
        self.active: set[Alarm] = set(active)
        self.changes: list[tuple[Alarm, bool]] = []
        self.is_out_of_space = False
        self.is_corrupt = False
        self._judge()

    def get(self, kind: int) -> list[Alarm]:
        """Alarms of one kind, or all alarms for NONE, ordered by kind and member."""
        return sorted(alarm for alarm in self.active if kind in (rpc_pb2.NONE, alarm[0]))

    def activate(self, member_id: int, kind: int) -> list[Alarm]:
        """Activate an alarm. Returns the alarms that are active afterwards, none for the kind NONE.

        CallFailed for an unknown kind, which makes etcd's members panic.
        """
        if kind == rpc_pb2.NONE:
            return []
        if kind not in (rpc_pb2.NOSPACE, rpc_pb2.CORRUPT):
            raise CallFailed(errors.UNKNOWN_ALARM)
        alarm = (kind, member_id)
        if alarm not in self.active:
            self.active.add(alarm)
            self.changes.append((alarm, True))
            audit.alarm_changed(kind, member_id, is_active=True)
            self._judge()
        return [alarm]

    def deactivate(self, member_id: int, kind: int) -> list[Alarm]:
        """Deactivate an alarm. Returns the alarm if it was active."""
        alarm = (kind, member_id)
        if alarm not in self.active:
            return []
        self.active.remove(alarm)
        self.changes.append((alarm, False))
        audit.alarm_changed(kind, member_id, is_active=False)
        self._judge()
        return [alarm]

    def check_write(self, cost: int) -> None:
        """CallFailed if an active alarm forbids a change that would add `cost` bytes."""
        if self.is_corrupt:
            raise CallFailed(errors.CORRUPT)
        if cost and self.is_out_of_space:
            raise CallFailed(errors.NO_SPACE)

    def _judge(self) -> None:
        kinds = {kind for kind, _ in self.active}
        self.is_out_of_space = rpc_pb2.NOSPACE in kinds
        self.is_corrupt = rpc_pb2.CORRUPT in kinds
