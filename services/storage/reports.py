"""Reports about storage to its neighbours: its position to consensus, auth and space to api, changes to watch."""

from __future__ import annotations

from math import inf
from typing import Final

from quorate.storage.machine.state import State
from quorate.storage.mvcc.events import pack_events
from quorate.wire.identity import AuthState
from quorate.wire.messages import APPLIED_AGAIN_S, EVENTS, SPACE, YES, Kind, Part
from quorate.wire.sockets import Address, Channel, Endpoint
from quorate.wire.watching import WATCH_NEEDS

REPORT_ENTRIES: Final = 64  # a report is due after so many entries
REPORT_BYTES: Final = 1 << 20  # or so many bytes, an eighth of what consensus sends without a report
REPORT_S: Final = 0.05  # or after this time and the slack
SLACK_SHARE: Final = 0.1  # of an election timeout, after which consensus takes silence for a standstill
SLACK_S_MAX: Final = 0.1
IDLE_PUBLISH_S: Final = 0.05  # interval of revision updates while no watcher waits; changes are not sent then


class PositionReports:
    """Decides when the connected consensus process learns the applied and the durable index. Pure.

    No client waits for a report, and it wakes two processes. So it waits for a pause that is longer by a slack than
    that for a commit. A busy storage must report too, and an idle one repeats its report: consensus takes silence for a
    standstill, and then gives up the leadership.
    """

    def __init__(self, election_timeout_s: float) -> None:
        self.applied_index = 0
        self.durable_index = 0
        self.entry_bytes = 0  # applied since the last report
        self.slack_s = min(SLACK_S_MAX, SLACK_SHARE * election_timeout_s)
        self._due_at = -inf

    def is_due(self, applied_index: int, durable_index: int, now: float, is_quiet: bool) -> bool:
        """Whether to report this position now. If so, it counts as reported."""
        if durable_index == self.durable_index and now < self._due_at:
            if applied_index == self.applied_index:
                return False
            is_little = applied_index - self.applied_index < REPORT_ENTRIES and self.entry_bytes < REPORT_BYTES
            if is_little and not is_quiet:
                self._due_at = min(self._due_at, now + REPORT_S + self.slack_s)
                return False
        self.applied_index, self.durable_index, self._due_at = applied_index, durable_index, now + APPLIED_AGAIN_S
        self.entry_bytes = 0
        return True


class WorkerReports:
    """The connections with the api workers, and the facts that these keep about storage."""

    def __init__(self, state: State, endpoint: Endpoint, api_workers: int) -> None:
        self.auth_epoch = state.auth.epoch  # as the workers know it
        self._state = state
        self._endpoint = endpoint
        self._size_bytes = 0  # of the database at the last report
        endpoint.accept(lambda address: self._auth_state if address.part is Part.API else None)
        for number in range(api_workers):  # they connect by themselves, but not again after a restart of storage
            endpoint.connect(Address(Part.API, number), self._auth_state)

    def on_connected(self, worker: Channel, has_direct_reads: bool) -> None:
        """Report everything to a worker."""
        self._size_bytes = 0
        worker.send(Kind.AUTH, self._auth_state())  # auth may have changed since the hello was sent
        if has_direct_reads:
            worker.send(Kind.DIRECT, YES)

    def report_auth(self) -> None:
        """Make the workers drop their cached callers, before any of them receives the answer to the change."""
        self.auth_epoch = self._state.auth.epoch
        self.broadcast(Kind.AUTH, self._auth_state())

    def report_space(self) -> None:
        """Report the space left, if the size has changed."""
        space = self._state.space
        size_bytes = -1 if space.disk_is_full else self._state.database.size_bytes
        if size_bytes != self._size_bytes:
            self._size_bytes = size_bytes
            for channel in self._endpoint.channels.values():
                if channel.peer.part is Part.API and channel.opened:
                    channel.send(Kind.SPACE, SPACE.pack(0 if space.disk_is_full else space.left_bytes))

    def broadcast(self, kind: Kind, body: bytes) -> None:
        """Send a message to all workers."""
        for channel in self._endpoint.channels.values():
            if channel.peer.part is Part.API:
                channel.send(kind, body)

    def _auth_state(self) -> bytes:
        return AuthState(self._state.auth.enabled, self._state.auth.revision).pack()


class EventPublisher:
    """Sends changes to watch: each change once, in the turn that made it and before its rows are written."""

    def __init__(self, state: State, watch: Channel) -> None:
        self._store = state.store
        self._database = state.database
        self._watch = watch
        self._published = state.store.revision
        self._published_rows = 0  # number of pending rows that were published
        self._needs_previous = False
        self._is_idle = False
        self._idle_sent_at = 0.0

    def on_connected(self) -> None:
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
            if now - self._idle_sent_at >= IDLE_PUBLISH_S:
                self._send_revision(now)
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
        self._send_revision(now)
        self._watch.send(Kind.WATCH_IDLE, body)

    def set_needs(self, body: bytes, now: float) -> None:
        """WATCH_NEEDS: what later changes have to carry. The answer marks the point in the stream."""
        self.publish(now)
        self._needs_previous = bool(WATCH_NEEDS.unpack(body)[0])
        self._watch.send(Kind.WATCH_NEEDS, WATCH_NEEDS.pack(self._needs_previous, self._store.revision))

    def _send_revision(self, now: float) -> None:
        """Send the revision without the changes. Watchers that need them read them from history."""
        self._idle_sent_at = now
        self._watch.send(Kind.EVENTS, EVENTS.pack(self._store.revision, self._store.revision, 0))
