"""Sends changes to watch: each change once, in the turn that made it and before its rows are written."""

from __future__ import annotations

from typing import Final

from quorate.storage.machine.state import State
from quorate.storage.mvcc.events import pack_events
from quorate.wire.messages import EVENTS, YES, Kind
from quorate.wire.sockets import Channel
from quorate.wire.watching import WATCH_NEEDS

IDLE_PUBLISH_SECONDS: Final = 0.05  # interval of revision updates while no watcher waits; changes are not sent then


class Publisher:
    """Sends the applied changes to the watch process. `now` is the time of the turn."""

    def __init__(self, state: State, watch: Channel) -> None:
        self._store = state.store
        self._database = state.database
        self._watch = watch
        self._published = state.store.revision
        self._published_rows = 0  # number of pending rows that were published
        self._needs_previous = False
        self._is_idle = False
        self._idle_told_at = 0.0

    def meet(self) -> None:
        """A new watch process has connected. The hello told it the current revision."""
        self._needs_previous = False
        self._is_idle = False
        self._published = self._store.revision

    def publish(self, now: float) -> None:
        """Publish the changes of this turn. If the channel is full, watch notices the gap and reads it from history."""
        rows = self._database.pending
        if self._published_rows == len(rows):
            return
        store, watch = self._store, self._watch
        if self._is_idle:
            if now - self._idle_told_at >= IDLE_PUBLISH_SECONDS:
                self._tell_revision(now)
        elif watch.opened and not watch.full:
            fresh = rows[self._published_rows :]
            watch.send(Kind.EVENTS, *pack_events(store, fresh, self._published, store.revision, self._needs_previous))
        self._published = store.revision
        self._published_rows = len(rows)

    def committed(self) -> None:
        """The pending rows were written. All of them had been published."""
        self._published_rows = 0

    def set_idle(self, body: bytes, now: float) -> None:
        """WATCH_IDLE: whether any watcher waits for changes. The answer follows all earlier changes."""
        self.publish(now)
        self._is_idle = body == YES
        self._tell_revision(now)
        self._watch.send(Kind.WATCH_IDLE, body)

    def set_needs(self, body: bytes, now: float) -> None:
        """WATCH_NEEDS: what later changes have to carry. The answer marks the point in the stream."""
        self.publish(now)
        self._needs_previous = bool(WATCH_NEEDS.unpack(body)[0])
        self._watch.send(Kind.WATCH_NEEDS, WATCH_NEEDS.pack(self._needs_previous, self._store.revision))

    def _tell_revision(self, now: float) -> None:
        """Send the revision without the changes. Watchers that need them read them from history."""
        self._idle_told_at = now
        self._watch.send(Kind.EVENTS, EVENTS.pack(self._store.revision, self._store.revision, 0))
