"""The worker's side of the watch process. It keeps all interests, so that they can be opened again after a restart.

An *interest* is a group of the watch process (see `wire.watching`). Its owner is a client's stream or a caller that
waits for a lock. The owner gets every change from the interest's first revision on, once and in order, even if the
watch process restarts. A restarted watch process knows no interests, so each is opened again at the first revision that
its owner has not received. For interests without changes, the watch process regularly reports the revision up to which
everything was delivered.

Events reach an owner in the order of the messages, but the owner may queue them while its client does not read. So the
state needed to open an interest again (`next_revision`, `is_live`) is updated here, on arrival.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from typing import NamedTuple, Protocol

from quorate.wire.watching import (
    BEHIND,
    COMPACTED,
    DELIVER_EVENTS,
    HANDLE_BYTES,
    JOIN,
    JOINED,
    MARK,
    PROGRESS,
    PROGRESS_REQUEST,
    STREAM,
    SYNCED,
    Delivery,
    WatchOp,
    pack_open,
)

PLACES_MAX = 500_000  # watchers, requests and unread answers of one worker's clients; about a kilobyte each
MESSAGE_PREFIX = Struct(">BI")  # of a gRPC message: whether it is compressed, its length

_EVENTS_HEAD = DELIVER_EVENTS.size
_EVENTS = int(Delivery.EVENTS)


class WatcherCounts(NamedTuple):
    """Number of client watchers and of their pending responses."""

    watchers: int = 0
    behind: int = 0  # watchers behind the current revision
    pending: int = 0  # responses not read yet by their clients


class Owner(Protocol):
    """The receiver of changes. All of its interests are held and resumed together."""

    stream: int  # assigned by Watches
    is_held: bool  # accepts no changes now; set by Watches

    def on_events(self, interest: Interest, response: Response) -> None:
        """Deliver changes, in whole revisions."""

    def on_synced(self, interest: Interest, revision: int, peer: Interest | None) -> None:
        """The interest has reached the current revision. `peer` is a synced interest of the same range and form."""

    def on_behind(self, interest: Interest) -> None:
        """The interest is catching up."""

    def on_joined(self, interest: Interest, into: Interest, is_joined: bool) -> None:
        """The answer to `join`. If it succeeded, changes of `into` are for both interests from here on."""

    def on_compacted(self, interest: Interest, compact_revision: int) -> None:
        """The next changes were compacted, and the interest is closed."""

    def on_progress(self, revision: int, by_client: bool) -> None:
        """The answer to `request_progress`: synced interests have received every change up to `revision`."""

    def census(self) -> WatcherCounts:
        """Count the watchers and their pending responses."""


class Interest:
    """A range that an owner watches.

    Invariant: the owner has received or queued every change below `next_revision` and, while the interest is live,
    every change up to the revision of `Watches`.
    """

    __slots__ = ("form", "handle", "is_live", "key", "next_revision", "owner", "range_end")

    def __init__(self, owner: Owner, key: bytes, range_end: bytes, form: int, first_revision: int) -> None:
        self.owner = owner
        self.key = key
        self.range_end = range_end
        self.form = form
        self.next_revision = first_revision
        self.handle = 0  # until opened
        self.is_live = False  # synced, so that progress reports apply to it


class Response:
    """Changes for several interests: the `header` and `events` fields of a WatchResponse, and the number of events."""

    __slots__ = ("_messages", "count", "events", "header")

    def __init__(self, header: bytes, events: bytes, count: int) -> None:
        self.header = header
        self.events = events
        self.count = count
        self._messages: dict[int, bytes] = {}

    def message(self, rest_bytes: int) -> bytes:
        """The part of the gRPC message that is common to all watchers whose own part has this length."""
        message = self._messages.get(rest_bytes)
        if message is None:
            length = len(self.header) + len(self.events) + rest_bytes
            message = self._messages[rest_bytes] = MESSAGE_PREFIX.pack(0, length) + self.header + self.events
        return message


class Watches:
    """All interests of this worker. `header(revision)` builds the header field of responses."""

    def __init__(self, header: Callable[[int], bytes]) -> None:
        self.header = header
        self._send: Callable[..., None] = _drop
        self._interests: dict[int, Interest] = {}
        self._owners: dict[int, Owner] = {}
        self._progress: dict[int, tuple[Owner, bool]] = {}  # by token
        self._joins: dict[int, tuple[Interest, Interest]] = {}  # unanswered requests, by handle
        self._handle = 0
        self._stream = 0
        self._token = 0
        self.places = 0  # used by watchers, requests and unread answers of clients; requests are refused at PLACES_MAX
        self.revision = 0  # live interests have received every change up to this revision
        self.events_sent = 0  # delivered to watchers of clients

    # --- called by owners ----------------------------------------------------------------------------------

    def enter(self, owner: Owner) -> None:
        """Register a new owner and assign its number."""
        self._stream += 1
        owner.stream = self._stream
        owner.is_held = False
        self._owners[owner.stream] = owner

    def leave(self, owner: Owner, interests: list[Interest]) -> None:
        """Remove an owner with all of its interests."""
        self.close(interests)
        del self._owners[owner.stream]
        for token in [token for token, (requester, _) in self._progress.items() if requester is owner]:
            del self._progress[token]
        for handle in [handle for handle, (interest, _) in self._joins.items() if interest.owner is owner]:
            del self._joins[handle]
        self._send(STREAM.pack(WatchOp.FORGET, owner.stream))

    def open(self, interest: Interest) -> None:
        """Wait for changes from the interest's next revision on."""
        self._handle += 1
        interest.handle = self._handle
        self._interests[interest.handle] = interest
        self._register(interest)

    def close(self, interests: list[Interest]) -> None:
        """Close these interests. No more changes are delivered for them."""
        handles = []
        for interest in interests:
            if self._interests.pop(interest.handle, None) is not None:
                handles.append(interest.handle.to_bytes(HANDLE_BYTES, "little"))
        if handles:
            self._send(bytes((WatchOp.CLOSE,)) + b"".join(handles))

    def join(self, interest: Interest, into: Interest) -> None:
        """Merge two synced interests of one owner that have the same range and form. `into` must stay open until the
        answer.
        """
        self._joins[interest.handle] = interest, into
        self._send(JOIN.pack(WatchOp.JOIN, interest.handle, into.handle))

    def hold(self, owner: Owner) -> None:
        """Stop deliveries to the owner. Changes already in transit still arrive."""
        owner.is_held = True
        self._send(STREAM.pack(WatchOp.HOLD, owner.stream))

    def resume(self, owner: Owner) -> None:
        owner.is_held = False
        self._send(STREAM.pack(WatchOp.RESUME, owner.stream))

    def request_progress(self, owner: Owner, by_client: bool) -> None:
        """Request a progress report for the owner's synced interests. If the watch process restarts, there is none."""
        self._token += 1
        self._progress[self._token] = owner, by_client
        self._send(PROGRESS_REQUEST.pack(WatchOp.PROGRESS, self._token))

    def census(self) -> WatcherCounts:
        """The sum over all owners."""
        return WatcherCounts(
            *map(sum, zip(WatcherCounts(), *(owner.census() for owner in self._owners.values()), strict=True))
        )

    # --- called for messages of the watch process --------------------------------------------------------------

    def opened(self, send: Callable[..., None]) -> None:
        """A new watch process has connected and knows no interests. Open all of them again."""
        self._send = send
        self._progress.clear()
        for owner in self._owners.values():
            if owner.is_held:
                send(STREAM.pack(WatchOp.HOLD, owner.stream))
        joins, self._joins = self._joins, {}
        for interest, into in joins.values():
            interest.owner.on_joined(interest, into, is_joined=False)
        for interest in self._interests.values():
            if interest.is_live:
                interest.is_live = False
                interest.next_revision = max(interest.next_revision, self.revision + 1)
            interest.owner.on_behind(interest)
            self._register(interest)

    def deliver(self, body: bytes) -> None:
        """Handle DELIVER."""
        kind = body[0]
        if kind == _EVENTS:
            self._events(body)
            return
        match kind:
            case Delivery.SYNCED:
                _, handle, revision, peer = SYNCED.unpack(body)
                self._reach(revision)
                if (interest := self._interests.get(handle)) is not None:
                    interest.is_live = True
                    interest.next_revision = 0
                    interest.owner.on_synced(interest, revision, self._interests.get(peer))
            case Delivery.BEHIND:
                _, handle, revision = BEHIND.unpack(body)
                if (interest := self._interests.get(handle)) is not None:
                    interest.is_live = False
                    interest.next_revision = revision
                    interest.owner.on_behind(interest)
            case Delivery.JOINED:
                self._joined(*JOINED.unpack(body)[1:])
            case Delivery.COMPACTED:
                _, handle, compact_revision = COMPACTED.unpack(body)
                if (interest := self._interests.pop(handle, None)) is not None:
                    interest.owner.on_compacted(interest, compact_revision)
            case Delivery.PROGRESS:
                _, token, revision = PROGRESS.unpack(body)
                self._reach(revision)
                if (requested := self._progress.pop(token, None)) is not None:
                    requested[0].on_progress(revision, requested[1])
            case Delivery.MARK:
                self._reach(MARK.unpack(body)[1])
            case unknown:
                raise AssertionError(f"the watch process tells {unknown}")

    def _events(self, body: bytes) -> None:
        _, revision, following, events, count = DELIVER_EVENTS.unpack_from(body)
        middle = _EVENTS_HEAD + count * HANDLE_BYTES
        response = Response(self.header(revision), body[middle:], events)
        interests = self._interests
        for at in range(_EVENTS_HEAD, middle, HANDLE_BYTES):
            interest = interests.get(int.from_bytes(body[at : at + HANDLE_BYTES], "little"))
            if interest is not None:
                interest.next_revision = following
                interest.owner.on_events(interest, response)

    def _joined(self, handle: int, into: int) -> None:
        requested = self._joins.pop(handle, None)
        if requested is not None:
            if into:
                self._interests.pop(handle, None)
            interest, other = requested
            interest.owner.on_joined(interest, other, is_joined=bool(into))

    def _register(self, interest: Interest) -> None:
        self._send(
            pack_open(
                interest.handle,
                interest.owner.stream,
                interest.next_revision,
                interest.form,
                interest.key,
                interest.range_end,
            )
        )

    def _reach(self, revision: int) -> None:
        self.revision = max(self.revision, revision)


def _drop(*_parts: bytes) -> None:
    """Drop a message while no watch process is connected. All interests are opened again when one connects."""
