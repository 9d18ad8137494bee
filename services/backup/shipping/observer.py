"""Watches the member: how far its database has come, and whether a majority confirms that. Never waits for the target,
so the age of the backup grows also while the shipper hangs.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Any, Final

from quorate.backup.shipping.duty import IndexTimes
from quorate.backup.shipping.timestamps import Timestamps
from quorate.node.places import TIMESTAMPS_FILE
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2
from quorate.storage.backup.changes import ChangeSource, Unreadable
from quorate.wire import system

CONFIRM_S: Final = 1.0  # between two linearizable reads
LEADS_S: Final = 3.0  # after the last read that showed this member as the leader

Confirmation = tuple[rpc_pb2.StatusResponse, rpc_pb2.MemberListResponse]
Confirm = Callable[[], Confirmation | None]  # the status and the members after a linearizable read; None without quorum


class Observer:
    """One thread calls `look`, any thread the rest. The member counts as having had its present data at `since`."""

    def __init__(self, config: Config, confirm: Confirm, since: float, clock: Any = system.clock) -> None:
        self.clock = clock
        self.timestamps = Timestamps(config.run_path / TIMESTAMPS_FILE, clock)
        self.latest: Confirmation | None = None  # until the first, the database may be one that storage rejects
        self._confirm = confirm
        self._source = ChangeSource(config.database_path)
        self._backlog = IndexTimes(since)
        self._lock = system.threads.Lock()
        self._applied_index = 0  # may be ahead of the database, whose rows wait for a checkpoint or for room
        self._led_at = -inf

    @property
    def is_leader(self) -> bool:
        return bool(self.clock.monotonic() - self._led_at < LEADS_S)

    def look(self) -> None:
        with suppress(Unreadable):  # the shipper reports it
            now, marks = self.clock.monotonic(), self._source.marks()
            self.timestamps.note(marks)
            with self._lock:
                self._backlog.note(max(marks.applied_index, self._applied_index), now)

    def confirm(self) -> Confirmation | None:
        began = self.timestamps.now()
        if (confirmed := self._confirm()) is not None:
            status, _ = self.latest = confirmed
            self._applied_index = status.raftAppliedIndex
            self._led_at = self.clock.monotonic() if status.leader == status.header.member_id else -inf
            self.timestamps.note_read(began, status.raftAppliedIndex)
        return confirmed

    def covered_at(self, index: int) -> float:
        """The monotonic time up to which a backup of this index has all changes of the member."""
        with self._lock:
            return self._backlog.covered_at(index)

    def close(self) -> None:
        self._source.close()
