"""Workers, their streams, and the groups of watchers on each stream.

A group is all watchers of one stream with the same range and form (see `wire.watching`). Synced groups of one worker
with the same range and form share a fan. An event goes to a fan once, so its cost does not depend on the number of
streams.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from typing import Final

from quorate.wire.varints import varint
from quorate.wire.watching import DELIVER_EVENTS, HANDLE_BYTES, Delivery, Form

RESPONSE_BYTES_MAX: Final = 512 * 1024  # events that wait are sent together up to this number of revisions
RESPONSE_REVISIONS_MAX: Final = 1_000  # as in etcd's catch-up

# plain numbers: members of an enum of flags cost a microsecond at each use
PREVIOUS: Final = int(Form.PREVIOUS)
NOPUT: Final = int(Form.NOPUT)
NODELETE: Final = int(Form.NODELETE)

Encoded = tuple[int, bytes]
"""A change for clients: its main revision and its `events` field of a WatchResponse."""
_EVENTS = b"\x5a"  # WatchResponse.events = 11
_DELETE = b"\x08\x01"  # Event.type = 1: DELETE
_KV = b"\x12"  # Event.kv = 2
_PREV_KV = b"\x1a"  # Event.prev_kv = 3

_KV_OF = [_KV + varint(size) for size in range(1024)]
_EVENTS_OF = [_EVENTS + varint(size) for size in range(1024)]


class GroupState(IntEnum):
    """The state of a group."""

    FUTURE = 0  # its first revision does not exist yet
    SYNCED = 1  # in a fan: has all events up to the current revision
    VICTIM = 2  # missed an event while its stream or worker accepted no data
    UNCONFIRMED = 3  # at the current revision, but events do not carry previous values yet
    WAITING = 4  # behind; waits for its turn to read history
    READING = 5  # behind; history was requested
    GONE = 6


class ClientStream:
    """One stream of a client."""

    __slots__ = ("held", "number", "victims")

    def __init__(self, number: int) -> None:
        self.number = number
        self.held = False  # the client accepts no data now
        self.victims: dict[Group, None] = {}


class Worker:
    """One api worker in one incarnation."""

    __slots__ = ("groups", "held_streams", "is_full", "marked_revision", "send", "streams", "victims")

    def __init__(self, send: Callable[..., None]) -> None:
        self.send = send  # one DELIVER message, in parts
        self.groups: dict[int, Group] = {}
        self.streams: dict[int, ClientStream] = {}
        self.held_streams = 0
        self.is_full = False  # the link to the worker is full
        self.victims: dict[Group, None] = {}
        self.marked_revision = 0

    def stream(self, number: int) -> ClientStream:
        stream = self.streams.get(number)
        if stream is None:
            stream = self.streams[number] = ClientStream(number)
        return stream

    def send_events(
        self, groups: tuple[Group, ...] | list[Group], events: list[Encoded], header_revision: int, next_revision: int
    ) -> None:
        """Send `groups` all of `events`, which are in order and consist of whole revisions, in as few responses as the
        limits allow. With `header_revision` 0 each response carries the revision of its last event.
        """
        handles = b"".join([group.handle.to_bytes(HANDLE_BYTES, "little") for group in groups])
        self.send_handles(handles, events, header_revision, next_revision)

    def send_handles(self, handles: bytes, events: list[Encoded], header_revision: int, next_revision: int) -> None:
        """The same as `send_events`, with packed handles."""
        count = len(handles) // HANDLE_BYTES
        for part in _responses(events) if len(events) > 1 else (events,):
            last = part[-1][0]
            following = next_revision if part[-1] is events[-1] else last + 1
            head = DELIVER_EVENTS.pack(Delivery.EVENTS, header_revision or last, following, len(part), count)
            self.send(head, handles, *[encoded for _, encoded in part])


NO_STREAMS: Final[dict[ClientStream, Group]] = {}  # of fans with one group; never filled


class Fan:
    """The synced groups of one worker with the same range and form. A group that is not synced has a fan of its own,
    outside the ranges that events are matched with.
    """

    __slots__ = ("_groups", "_handles", "_of_stream", "events", "form", "key", "range_end", "worker")

    def __init__(self, worker: Worker, key: bytes, range_end: bytes, form: int) -> None:
        self.worker = worker
        self.key = key
        self.range_end = range_end
        self.form = form
        self._groups: dict[Group, None] | Group | None = None  # most fans have one group, which needs no dictionary
        self._of_stream: dict[ClientStream, Group] = NO_STREAMS  # one group for each stream, if there are several
        self.events: list[Encoded] | None = None  # of the batch that is being matched
        self._handles = b""  # handles of the groups, packed at the first use

    @property
    def groups(self) -> tuple[Group, ...]:
        groups = self._groups
        return (groups,) if isinstance(groups, Group) else tuple(groups or ())

    @property
    def is_empty(self) -> bool:
        return self._groups is None

    @property
    def handles(self) -> bytes:
        groups = self._groups
        if isinstance(groups, Group):
            return groups.handle.to_bytes(HANDLE_BYTES, "little")
        if not self._handles:
            packed = [group.handle.to_bytes(HANDLE_BYTES, "little") for group in groups or ()]
            self._handles = b"".join(packed)
        return self._handles

    def of_stream(self, stream: ClientStream) -> Group | None:
        """A group of this stream."""
        groups = self._groups
        if isinstance(groups, Group):
            return groups if groups.stream is stream else None
        return self._of_stream.get(stream)

    def add(self, group: Group) -> None:
        groups = self._groups
        if groups is None:
            self._groups = group
        elif isinstance(groups, Group):
            self._groups = {groups: None, group: None}
            self._of_stream = {group.stream: group, groups.stream: groups}
        else:
            groups[group] = None
            self._of_stream.setdefault(group.stream, group)
        self._handles = b""
        group.fan = self

    def remove(self, leaving: tuple[Group, ...]) -> None:
        """Remove groups that are in the fan."""
        groups = self._groups
        self._handles = b""
        if not isinstance(groups, dict):
            self._groups = None
            return
        for group in leaving:
            del groups[group]
            if self._of_stream.get(group.stream) is group:
                del self._of_stream[group.stream]
        if len(groups) < 2:
            self._groups = next(iter(groups), None)
            self._of_stream = NO_STREAMS

    def wants(self, is_tombstone: int) -> bool:
        return not self.form & (NODELETE if is_tombstone else NOPUT)


class Group:
    """All watchers of one stream with the same range and form.

    Invariant: the group has all events below `next_revision` and, unless it is synced, none from there on. The field is
    not updated while the group is synced: the group then has all events up to the current revision.
    """

    __slots__ = ("fan", "handle", "next_revision", "state", "stream")

    def __init__(self, handle: int, stream: ClientStream, fan: Fan, next_revision: int) -> None:
        self.handle = handle
        self.stream = stream
        self.fan = fan
        self.next_revision = next_revision
        self.state = GroupState.FUTURE

    def __lt__(self, other: Group) -> bool:
        """Order of the heap of groups that wait for a future revision."""
        return self.next_revision < other.next_revision


def _responses(events: list[Encoded]) -> list[list[Encoded]]:
    """`events` in responses of whole revisions within the limits. A single revision may exceed them."""
    responses: list[list[Encoded]] = []
    response: list[Encoded] = []
    size = revisions = 0
    last = -1
    for event in events:
        main, encoded = event
        if main != last:
            if response and (size > RESPONSE_BYTES_MAX or revisions >= RESPONSE_REVISIONS_MAX):
                responses.append(response)
                response, size, revisions = [], 0, 0
            revisions += 1
            last = main
        response.append(event)
        size += len(encoded)
    responses.append(response)
    return responses


def encoded(is_tombstone: int, key_value: bytes, previous: bytes) -> bytes:
    """An event as one `events` field. `previous` is empty if there is no previous value or nobody asked for it."""
    size = len(key_value)
    event = (_KV_OF[size] if size < 1024 else _KV + varint(size)) + key_value
    if is_tombstone:
        event = _DELETE + event
    if previous:
        event += _PREV_KV + varint(len(previous)) + previous
    size = len(event)
    return (_EVENTS_OF[size] if size < 1024 else _EVENTS + varint(size)) + event
