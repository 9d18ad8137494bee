"""The newest events, and the clients that wait for an event below a path or after an index."""

from __future__ import annotations

from typing import Final, Generic, NamedTuple, TypeVar

from quorate.storage.v2.nodes import HIDDEN
from quorate.wire.v2 import NOTHING, Ecode, Event, V2Error, Wait

EVENTS_MAX: Final = 1000  # etcd's
BYTES_MAX: Final = 64 * 1024 * 1024  # of the events; etcd has no such limit and may need gigabytes
HOLD_S: Final = 30.0  # then the api worker is asked whether its client still waits

Place = TypeVar("Place")  # where the answer goes


class V2Event(NamedTuple):
    """One event. Every change of the store has one, and its index follows that of the event before."""

    etcd_index: int
    action: str
    path: bytes
    is_refresh: bool  # only the time to live changed: nobody is told
    removes_dir: bool
    body: bytes  # JSON


class EventWindow:
    """The events after `cleared_index`, without a gap."""

    def __init__(self, cleared_index: int) -> None:
        self.cleared_index = cleared_index  # events up to it are gone
        self._changes: dict[int, V2Event] = {}
        self._bytes = 0

    def add(self, change: V2Event) -> None:
        self._changes[change.etcd_index] = change
        self._bytes += len(change.body)
        while len(self._changes) > EVENTS_MAX or self._bytes > BYTES_MAX:
            self.cleared_index = next(iter(self._changes))
            self._bytes -= len(self._changes.pop(self.cleared_index).body)

    def since(self, index: int) -> list[V2Event]:
        """The events from an index on."""
        if not self._changes:
            return []
        first, last = next(iter(self._changes)), next(reversed(self._changes))
        return [self._changes[each] for each in range(max(index, first), last + 1)]

    def check(self, wait: Wait, current_index: int) -> None:
        """V2Error if events that the client waits for are gone."""
        if wait.since_index <= self.cleared_index:
            cause = f"the requested history has been cleared [{self.cleared_index + 1}/{wait.since_index}]"
            raise V2Error(Ecode.EVENT_INDEX_CLEARED, cause.encode(), current_index)

    def find(self, wait: Wait) -> V2Event | None:
        """The first event that the client waits for."""
        return next((change for change in self.since(wait.since_index) if is_wanted(wait, change)), None)


def is_wanted(wait: Wait, change: V2Event) -> bool:
    """Whether a client that waits like this gets the event from history.

    As in etcd, that includes hidden keys if the event is older than the request.
    """
    if change.is_refresh:
        return False
    if change.path == wait.path or (change.removes_dir and is_below(wait.path, change.path)):
        return True
    is_seen = change.etcd_index <= wait.start_index or not is_hidden(wait.path, change.path)
    return wait.recursive and is_below(change.path, wait.path) and is_seen


def is_below(path: bytes, directory: bytes) -> bool:
    """Whether a path is inside a directory."""
    return path.startswith(directory + b"/")


def is_hidden(directory: bytes, path: bytes) -> bool:
    """Whether a part of the path below the directory has a hidden name."""
    return b"/" + HIDDEN in path[len(directory) :]


class Waits(Generic[Place]):
    """The waiting clients by path."""

    def __init__(self) -> None:
        self._waits: dict[bytes, dict[Place, Wait]] = {}
        self._ends: dict[Place, tuple[float, bytes]] = {}  # when the wait ends, and its path; in the order of time
        self._ready: list[tuple[Place, Event]] = []
        self._now = 0.0  # of the last call of `ready`
        self._index = 0  # of the last event

    def __len__(self) -> int:
        return len(self._ends)

    def add(self, place: Place, wait: Wait) -> None:
        """Let a client wait. The same request may come again, and then replaces the first one."""
        self._drop(place)
        self._waits.setdefault(wait.path, {})[place] = wait
        self._ends[place] = (self._now + HOLD_S, wait.path)

    def has(self, path: bytes) -> bool:
        """Whether a client waits for this path."""
        return path in self._waits

    def notify(self, change: V2Event, removed: list[bytes]) -> None:
        """Answer those who wait for the path of an event, for something in a directory above it, or for a removed path.

        `removed` are paths of nodes that the change removed with their directory.
        """
        self._index = change.etcd_index
        if change.is_refresh or not self._waits:
            return
        for path in removed:
            self._notify_at(path, change)
        self._notify_at(change.path, change)
        end = change.path.rfind(b"/")
        while end > 0:
            directory = change.path[:end]
            if directory in self._waits and not is_hidden(directory, change.path):
                self._notify_at(directory, change, recursive_only=True)
            end = change.path.rfind(b"/", 0, end)

    def ready(self, now: float) -> list[tuple[Place, Event]]:
        """The answers that are ready. Those who have waited for HOLD_S learn that there was nothing."""
        self._now = now
        while self._ends:
            place, (ends_at, _) = next(iter(self._ends.items()))
            if ends_at > now:
                break
            self._drop(place)
            self._ready.append((place, nothing_until(self._index)))
        ready, self._ready = self._ready, []
        return ready

    def _notify_at(self, path: bytes, change: V2Event, recursive_only: bool = False) -> None:
        for place, wait in list(self._waits.get(path, {}).items()):
            if change.etcd_index >= wait.since_index and (wait.recursive or not recursive_only):
                self._drop(place)
                self._ready.append((place, event_of(change)))

    def _drop(self, place: Place) -> None:
        if place in self._ends:
            _, path = self._ends.pop(place)
            del self._waits[path][place]
            if not self._waits[path]:
                del self._waits[path]


def event_of(change: V2Event) -> Event:
    """The answer to a client that waited for this event."""
    return Event(change.action, False, change.etcd_index, 0, 0, change.body)


def nothing_until(index: int) -> Event:
    """The answer to a client that has to wait for events after this index."""
    return Event(NOTHING, False, index, 0, 0, b"")
