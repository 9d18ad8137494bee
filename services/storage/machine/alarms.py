"""Alarms and quota: when writes are refused, and which member raised the alarm.

The set of active alarms is replicated state. Each member detects by itself that it is out of space. It then raises the
alarm with a command, and from that log entry on all members refuse writes alike.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from quorate.proto import rpc_pb2
from quorate.storage.db.database import Database
from quorate.storage.machine import audit
from quorate.storage.machine.headers import Headers
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.messages import UNBOUNDED

ALARM_RETRY_S: Final = 7.0

Alarm = tuple[int, int]  # AlarmType, member id


class Alarms:
    """The active alarms. `changes` collects (alarm, is active) pairs to be written."""

    def __init__(self, active: Iterable[Alarm] = ()) -> None:
        self.active: set[Alarm] = set(active)
        self.changes: list[tuple[Alarm, bool]] = []
        self.is_out_of_space = False
        self.is_corrupt = False
        self._update_flags()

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
            self._update_flags()
        return [alarm]

    def deactivate(self, member_id: int, kind: int) -> list[Alarm]:
        """Deactivate an alarm. Returns the alarm if it was active."""
        alarm = (kind, member_id)
        if alarm not in self.active:
            return []
        self.active.remove(alarm)
        self.changes.append((alarm, False))
        audit.alarm_changed(kind, member_id, is_active=False)
        self._update_flags()
        return [alarm]

    def check_write(self, cost: int) -> None:
        """CallFailed if an active alarm forbids a change that would add `cost` bytes."""
        if self.is_corrupt:
            raise CallFailed(errors.CORRUPT)
        if cost and self.is_out_of_space:
            raise CallFailed(errors.NO_SPACE)

    def _update_flags(self) -> None:
        kinds = {kind for kind, _ in self.active}
        self.is_out_of_space = rpc_pb2.NOSPACE in kinds
        self.is_corrupt = rpc_pb2.CORRUPT in kinds


def alarm_response(listed: Iterable[Alarm]) -> bytes:
    """An AlarmResponse without its header."""
    response = rpc_pb2.AlarmResponse()
    for kind, member_id in listed:
        response.alarms.add(memberID=member_id, alarm=rpc_pb2.AlarmType.ValueType(kind))
    return response.SerializeToString()


class Space:
    """This member's own space, under its quota and on its disk. Not replicated."""

    def __init__(self, quota_bytes: int | None, database: Database, alarms: Alarms, headers: Headers) -> None:
        self.quota_bytes = quota_bytes
        self.wants_alarm = False  # the quota was reached, and the alarm was not proposed since
        self.disk_is_full = False  # only this member refuses requests that need disk space
        self._database = database
        self._alarms = alarms
        self._headers = headers
        self._proposed_at = -ALARM_RETRY_S

    @property
    def left_bytes(self) -> int:
        """Bytes left under the quota; negative when it is exceeded."""
        if self.quota_bytes is None:
            return UNBOUNDED
        return self.quota_bytes - self._database.size_bytes - self._database.pending_bytes

    @property
    def alarm_is_on(self) -> bool:
        """Whether this member's own NOSPACE alarm is active."""
        return (rpc_pb2.NOSPACE, self._headers.member_id) in self._alarms.active

    def on_quota_reached(self) -> None:
        self.wants_alarm = True

    def on_disk_full(self) -> None:
        self.disk_is_full = True

    def on_disk_usable(self) -> None:
        self.disk_is_full = False

    def alarm_is_due(self, now: float) -> bool:
        """Whether to propose the alarm now. If so, it counts as proposed."""
        if self.alarm_is_on:
            self.wants_alarm = False
            self._proposed_at = -ALARM_RETRY_S  # it was not lost: the next may follow at once
        elif self.wants_alarm and now - self._proposed_at >= ALARM_RETRY_S:
            self.wants_alarm = False
            self._proposed_at = now
            return True
        return False
