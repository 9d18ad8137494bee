"""One Watch stream of a client, with all of its watchers.

All watchers of a stream with the same range and form are one group, and so one interest of this worker's `Watches`. A
change arrives once for the whole group. The messages to the client differ only in the watch id. Fields of a protobuf
message may come in any order, so the id is put last, and the messages of a group are composed by joining the ids with
the common part.

Answers to requests need the store's current revision, and storage has to check whether the caller may read the range.
So each request asks storage one question. Requests are carried out in order, once their answers have arrived.

While the client does not read, events wait in a queue, in order and not yet composed. When the queue exceeds
QUEUE_BYTES_MAX, the watch process is asked to hold the stream, which later catches up from history.

The queued events of a group are merged into few responses, because a client's cost depends on the number of messages.
For the same reason, the events of a crowded group wait in the queue if the stream has served such a group just before.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache, partial
from itertools import pairwise
from typing import Final, Protocol

from quorate.api.calls.watches import MESSAGE_PREFIX, PLACES_MAX, Interest, Response, WatcherCounts, Watches
from quorate.proto import rpc_pb2
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.ranges import OPEN_END
from quorate.wire.varints import read_varint
from quorate.wire.watching import Form

QUEUE_BYTES_MAX: Final = 1024 * 1024
WRITE_BYTES_MAX: Final = 256 * 1024  # composed at once; messages for many watchers multiply the size of a value
MERGED_BYTES_MAX: Final = 128 * 1024  # of the events in one response that is made of several
CROWD_MIN: Final = 32  # watchers of a crowded group
CROWD_PAUSE_S: Final = 0.02
CHECKS_MAX: Final = 512  # unanswered questions of one stream, so that other streams get their turn
RESTS_KEPT: Final = 4096  # cached; ids are counted from 0 on each stream, so most streams share them
INVALID_WATCH_ID: Final = -1
FRAGMENT_OVERHEAD_BYTES: Final = 512 * 1024  # etcd's grpcOverheadBytes, on top of max-request-bytes

_FRAGMENTED: Final = int(Form.FRAGMENTS)  # an int, as operations on an enum's flags cost a microsecond each
_FRAGMENT: Final = b"\x38\x01"  # WatchResponse.fragment = 7: true


class StreamClient(Protocol):
    """The client's end of a stream."""

    def write(self, messages: bytes) -> bool:
        """Send gRPC messages, each with its prefix. False: send no more until `WatchCall.writable` is called."""

    def after(self, delay_s: float, step: Callable[[], None]) -> None:
        """Call `step` after this time."""


Answered = Callable[[str, bytes], None]
CheckAccess = Callable[[bytes, bytes, Answered], None]
"""`check_access(key, range_end, answered)` checks the caller's right to read. `answered` is called later, with the
reason of a refusal (empty if allowed) and the header field of a response at the current revision (empty if unknown).
"""


class WatcherGroup(Interest):
    """The watchers of one stream with the same range and form.

    `rests` holds each watcher's own part of a message. Most groups have a single watcher, which is kept in `lone`
    without a list.
    """

    __slots__ = ("had_events", "is_synced", "joins", "lone", "rests")

    def __init__(self, owner: WatchCall, key: bytes, range_end: bytes, form: int, first_revision: int) -> None:
        super().__init__(owner, key, range_end, form, first_revision)
        self.lone: bytes | None = None
        self.rests: dict[int, list[bytes]] | None = None  # by length; each list begins with an empty part, for `join`
        self.is_synced = False  # as reported to the client
        self.had_events = False  # since the last progress notification was due
        self.joins = 0  # groups that are about to be merged into this one

    def add(self, rest: bytes) -> None:
        if self.rests is None:
            if self.lone is None:
                self.lone = rest
                return
            lone, self.lone, self.rests = self.lone, None, {}
            self.rests[len(lone)] = [b"", lone]
        self.rests.setdefault(len(rest), [b""]).append(rest)

    def remove(self, rest: bytes) -> None:
        if self.rests is None:
            assert self.lone == rest, "a watcher is in its group"
            self.lone = None
            return
        parts = self.rests[len(rest)]
        parts.remove(rest) if rest else parts.pop()
        if len(parts) == 1:
            del self.rests[len(rest)]

    def __bool__(self) -> bool:
        """Whether the group has watchers."""
        return self.lone is not None or bool(self.rests)

    def __len__(self) -> int:
        """The number of watchers."""
        if self.rests is None:
            return self.lone is not None
        return sum(len(parts) - 1 for parts in self.rests.values())

    def all(self) -> list[bytes]:
        if self.rests is None:
            return [] if self.lone is None else [self.lone]
        return [rest for parts in self.rests.values() for rest in parts[1:]]


class Backlog:
    """Consecutive responses of one group that leave as one."""

    __slots__ = ("_responses", "size")

    def __init__(self) -> None:
        self.size = 0  # of the events
        self._responses: list[Response] = []

    def add(self, response: Response) -> None:
        self._responses.append(response)
        self.size += len(response.events)

    def merged(self) -> Response:
        responses = self._responses
        if len(responses) == 1:
            return responses[0]
        events = b"".join([response.events for response in responses])
        return Response(responses[-1].header, events, sum(response.count for response in responses))


@dataclass(slots=True)
class PendingRequest:
    """A client's request that waits for storage's answer. The message is kept in encoded form: a parsed one takes ten
    times the memory, and thousands may wait.
    """

    message: bytes
    is_answered: bool = False
    refusal: str = ""
    header: bytes = b""


class WatchCall:
    """One Watch call."""

    def __init__(
        self, watches: Watches, check_access: CheckAccess, client: StreamClient, request_bytes_max: int
    ) -> None:
        self.stream = 0
        self.is_held = False
        self.is_blocked = False  # the client accepts no data now
        self._watches = watches
        self._check_access = check_access
        self._client = client
        self._response_bytes_max = request_bytes_max + FRAGMENT_OVERHEAD_BYTES
        self._watchers: dict[int, WatcherGroup | None] = {}  # None: compacted, and not yet cancelled by the client
        self._next_id = 0
        self._emptied: set[WatcherGroup] = set()  # groups without watchers into which others are about to be merged
        self._behind: set[WatcherGroup] = set()
        self._lost = 0  # watchers that are None
        self._starts: dict[int, int] = {}  # start revisions that were in the future
        self._notified: dict[int, None] = {}  # watchers with progress_notify
        self._requests: deque[PendingRequest] = deque()
        self._checks_running = 0  # requests with a question at storage
        self._unasked: deque[PendingRequest] = deque()  # requests whose question is not sent yet
        self._queue: deque[Callable[[], None]] = deque()
        self._queue_bytes = 0
        self._backlogs: dict[WatcherGroup, Backlog] = {}  # queued events that only events of other groups follow
        self._is_pausing = False  # events of crowded groups are queued
        self._unread = 0  # queued answers to requests; each occupies a place, as its request did
        watches.enter(self)

    # --- the client ----------------------------------------------------------------------------------------

    def receive(self, message: bytes) -> None:
        """Handle a message of the client. Raises DecodeError for an invalid one, and CallFailed when the worker has no
        place left.
        """
        wanted = rpc_pb2.WatchRequest.FromString(message)
        kind = wanted.WhichOneof("request_union")
        if kind is None:
            return
        if self._watches.places >= PLACES_MAX:
            raise CallFailed(errors.TOO_MANY_REQUESTS)
        self._watches.places += 1
        request = PendingRequest(message)
        self._requests.append(request)
        if kind == "progress_request":
            request.is_answered = True
            self._process_answered()
        elif self._checks_running < CHECKS_MAX:
            self._check_request(request, wanted)
        else:
            self._unasked.append(request)

    def writable(self) -> None:
        """The client accepts data again. Send what is queued."""
        self.is_blocked = False
        queue = self._queue
        while queue and not self.is_blocked:
            queue.popleft()()
        if not queue:
            self._queue_bytes = 0
            if self.is_held and not self.is_blocked:
                self._watches.resume(self)

    def close(self) -> None:
        """Release everything, as the client disconnected or the call has ended."""
        groups = {group: None for group in self._watchers.values() if group is not None}
        self._watches.leave(self, [*groups, *self._emptied])
        self._watches.places -= len(self._watchers) + len(self._requests) + self._unread
        self._unread = 0
        for kept in (self._watchers, self._emptied, self._behind, self._queue, self._requests, self._unasked):
            kept.clear()
        self._backlogs.clear()
        self.is_blocked = True

    def census(self) -> WatcherCounts:
        return WatcherCounts(len(self._watchers), self._lost + sum(map(len, self._behind)), len(self._queue))

    def tick(self) -> None:
        """A progress notification is due."""
        if self._notified and not self.is_blocked:
            self._watches.request_progress(self, by_client=False)

    # --- requests ------------------------------------------------------------------------------------------

    def _check_request(self, request: PendingRequest, wanted: rpc_pb2.WatchRequest) -> None:
        """Ask storage about a request to create or cancel a watcher."""

        def answered(refusal: str, header: bytes) -> None:
            self._checks_running -= 1
            request.is_answered = True
            request.refusal = refusal
            request.header = header or self._watches.header(self._watches.revision)
            self._process_answered()
            if self._unasked:
                next_one = self._unasked.popleft()
                self._check_request(next_one, rpc_pb2.WatchRequest.FromString(next_one.message))

        self._checks_running += 1
        create = wanted.create_request  # empty for a cancel request
        self._check_access(create.key or b"\0", create.range_end, answered)

    def _process_answered(self) -> None:
        """Carry out the requests whose answers have arrived, in the order of the requests."""
        requests = self._requests
        while requests and requests[0].is_answered:
            request = requests.popleft()
            self._watches.places -= 1
            wanted = rpc_pb2.WatchRequest.FromString(request.message)
            match wanted.WhichOneof("request_union"):
                case "create_request":
                    self._create(wanted.create_request, request.refusal, request.header)
                case "cancel_request":
                    self._cancel(wanted.cancel_request.watch_id, request.header)
                case "progress_request":
                    if self._watchers:
                        self._watches.request_progress(self, by_client=True)

    def _create(self, create: rpc_pb2.WatchCreateRequest, refusal: str, header: bytes) -> None:
        revision = rpc_pb2.WatchResponse.FromString(header).header.revision
        create.key = create.key or b"\0"
        refusal = refusal or self._refusal(create)
        if refusal:
            self._send_response(
                header
                + rpc_pb2.WatchResponse(
                    watch_id=INVALID_WATCH_ID, created=True, canceled=True, cancel_reason=refusal
                ).SerializeToString()
            )
            return
        watch_id = create.watch_id or self._free_id()
        range_end = create.range_end
        form = (
            (Form.NOPUT if rpc_pb2.WatchCreateRequest.NOPUT in create.filters else 0)
            | (Form.NODELETE if rpc_pb2.WatchCreateRequest.NODELETE in create.filters else 0)
            | (Form.PREVIOUS if create.prev_kv else 0)
            | (Form.FRAGMENTS if create.fragment else 0)
        )
        first_revision = create.start_revision or revision + 1
        group = WatcherGroup(self, create.key, range_end, form, first_revision)
        group.add(_rest(watch_id))
        self._watchers[watch_id] = group
        self._watches.places += 1
        self._behind.add(group)
        if create.start_revision > revision:
            self._starts[watch_id] = create.start_revision
        if create.progress_notify:
            self._notified[watch_id] = None
        self._send_response(header + rpc_pb2.WatchResponse(watch_id=watch_id, created=True).SerializeToString())
        self._watches.open(group)

    def _refusal(self, create: rpc_pb2.WatchCreateRequest) -> str:
        """The reason why the watcher cannot be created, in etcd's words. Empty if it can."""
        if create.start_revision < 0:
            return errors.COMPACTED.text
        if create.range_end and create.range_end != OPEN_END and create.key >= create.range_end:
            return errors.EMPTY_WATCHER_RANGE.text
        if create.watch_id in self._watchers and create.watch_id:
            return errors.DUPLICATE_WATCH_ID.text
        return ""

    def _free_id(self) -> int:
        """The lowest free id, searched from the end of the last search, as in etcd."""
        while self._next_id in self._watchers:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _cancel(self, watch_id: int, header: bytes) -> None:
        if watch_id not in self._watchers:
            return
        group = self._watchers.pop(watch_id)
        self._watches.places -= 1
        self._starts.pop(watch_id, None)
        self._notified.pop(watch_id, None)
        if group is None:
            self._lost -= 1
        else:
            group.remove(_rest(watch_id))
            self._close_if_empty(group)
        self._send_response(header + rpc_pb2.WatchResponse(watch_id=watch_id, canceled=True).SerializeToString())

    def _close_if_empty(self, group: WatcherGroup) -> None:
        if group:
            return
        if group.joins:
            self._emptied.add(group)
            return
        self._emptied.discard(group)
        self._behind.discard(group)
        self._watches.close([group])

    # --- events from the watch process ------------------------------------------------------------------------

    def on_events(self, interest: Interest, response: Response) -> None:
        assert isinstance(interest, WatcherGroup)
        if self.is_blocked or self._queue or (self._is_pausing and len(interest) >= CROWD_MIN):
            self._defer_events(interest, response)
        else:
            self._write_events(interest, response)

    def on_synced(self, interest: Interest, revision: int, peer: Interest | None) -> None:
        assert isinstance(interest, WatcherGroup)
        if isinstance(peer, WatcherGroup):
            peer.joins += 1
            self._watches.join(interest, peer)
        self._in_order(lambda: self._set_synced(interest))

    def on_behind(self, interest: Interest) -> None:
        assert isinstance(interest, WatcherGroup)
        self._in_order(lambda: self._set_behind(interest))

    def on_joined(self, interest: Interest, into: Interest, is_joined: bool) -> None:
        assert isinstance(interest, WatcherGroup)
        assert isinstance(into, WatcherGroup)
        self._in_order(lambda: self._join(interest, into, is_joined))

    def on_compacted(self, interest: Interest, compact_revision: int) -> None:
        assert isinstance(interest, WatcherGroup)
        self._in_order(lambda: self._lose(interest, compact_revision))

    def on_progress(self, revision: int, by_client: bool) -> None:
        self._answer(lambda: self._progress(revision, by_client))

    # --- the queue -------------------------------------------------------------------------------------------

    def _in_order(self, step: Callable[[], None]) -> None:
        if self.is_blocked or self._queue:
            self._defer(step)
        else:
            step()

    def _defer(self, step: Callable[[], None]) -> None:
        """Queue a step that later events must not overtake."""
        self._backlogs.clear()
        self._queue.append(step)
        self._count_queued(0)

    def _defer_events(self, group: WatcherGroup, response: Response) -> None:
        backlog = self._backlogs.get(group)
        if backlog is None or backlog.size + len(response.events) > MERGED_BYTES_MAX:
            backlog = self._backlogs[group] = Backlog()
            self._queue.append(partial(self._write_backlog, group, backlog))
        backlog.add(response)
        self._count_queued(len(response.events))

    def _write_backlog(self, group: WatcherGroup, backlog: Backlog) -> None:
        if self._backlogs.get(group) is backlog:
            del self._backlogs[group]
        self._write_events(group, backlog.merged())

    def _end_pause(self) -> None:
        self._is_pausing = False
        if not self.is_blocked:
            self.writable()

    def _count_queued(self, size: int) -> None:
        self._queue_bytes += size + 200
        if self._queue_bytes > QUEUE_BYTES_MAX and not self.is_held:
            self._watches.hold(self)

    def _send_response(self, message: bytes) -> None:
        """Send a single message, in order."""
        self._answer(lambda: self._write_alone(message))

    def _answer(self, step: Callable[[], None]) -> None:
        """Send an answer to a request, in order. A queued answer occupies a place, so a client that does not read
        cannot send requests without limit.
        """

        def sent() -> None:
            self._unread -= 1
            self._watches.places -= 1
            step()

        if self.is_blocked or self._queue:
            self._unread += 1
            self._watches.places += 1
            self._defer(sent)
        else:
            step()

    def _write_alone(self, message: bytes) -> None:
        self._write(MESSAGE_PREFIX.pack(0, len(message)) + message)

    def _write(self, messages: bytes) -> None:
        if not self._client.write(messages):
            self.is_blocked = True

    def _set_synced(self, group: WatcherGroup) -> None:
        group.is_synced = True
        self._behind.discard(group)

    def _set_behind(self, group: WatcherGroup) -> None:
        group.is_synced = False
        if group:
            self._behind.add(group)

    def _join(self, group: WatcherGroup, into: WatcherGroup, is_joined: bool) -> None:
        into.joins -= 1
        if is_joined:
            for rest in group.all():
                into.add(rest)
                self._watchers[_id_of(rest)] = into
            group.lone = group.rests = None
            self._emptied.discard(group)
            self._behind.discard(group)
        self._close_if_empty(into)

    def _lose(self, group: WatcherGroup, compact_revision: int) -> None:
        """The next changes of the group were compacted. Its watchers are reported as cancelled, but count as behind
        until the client cancels them too.
        """
        header = self._watches.header(0)
        self._behind.discard(group)
        rests = group.all()
        group.lone = group.rests = None
        for rest in rests:
            watch_id = _id_of(rest)
            self._watchers[watch_id] = None
            self._lost += 1
            self._write_alone(
                header
                + rpc_pb2.WatchResponse(
                    watch_id=watch_id, canceled=True, compact_revision=compact_revision
                ).SerializeToString()
            )

    def _progress(self, revision: int, by_client: bool) -> None:
        if self._starts:
            self._starts = {watch_id: start for watch_id, start in self._starts.items() if start > revision}
        header = self._watches.header(revision)
        if by_client:
            if self._watchers and not self._behind and not self._lost and not self._starts and revision:
                self._write_alone(header + rpc_pb2.WatchResponse(watch_id=INVALID_WATCH_ID).SerializeToString())
            return
        quiet = []
        groups = [(watch_id, self._watchers[watch_id]) for watch_id in self._notified]
        for watch_id, group in groups:
            if group is not None and group.is_synced and not group.had_events and watch_id not in self._starts:
                quiet.append(watch_id)
        for _, group in groups:
            if group is not None:
                group.had_events = False
        for watch_id in quiet:
            self._write_alone(header + _rest(watch_id))

    def _write_events(self, group: WatcherGroup, response: Response) -> None:
        """Send changes to the current watchers of the group."""
        group.had_events = True
        if group.form & _FRAGMENTED and len(response.events) + len(response.header) >= self._response_bytes_max:
            self._write_fragments(group, response)
        elif group.lone is not None:
            self._watches.events_sent += response.count
            self._write(response.message(len(group.lone)) + group.lone)
        elif group.rests is not None:
            if not self._is_pausing and len(group) >= CROWD_MIN:
                self._is_pausing = True
                self._client.after(CROWD_PAUSE_S, self._end_pause)
            for length, parts in group.rests.items():
                self._watches.events_sent += response.count * (len(parts) - 1)
                message = response.message(length)
                if len(message) * len(parts) <= WRITE_BYTES_MAX:
                    self._write(message.join(parts))
                else:
                    step = max(1, WRITE_BYTES_MAX // len(message))
                    starts = range(1, len(parts), step)
                    self._write_each(deque((message, parts[start : start + step]) for start in starts))

    def _write_each(self, pieces: deque[tuple[bytes, list[bytes]]]) -> None:
        """Send large messages in pieces while the client accepts data. A piece is a common part and the rests that
        complete it.
        """
        while pieces:
            if self.is_blocked:
                self._queue.appendleft(lambda: self._write_each(pieces))
                return
            message, rests = pieces.popleft()
            self._write(message + message.join(rests))

    def _write_fragments(self, group: WatcherGroup, response: Response) -> None:
        """Send changes as fragments below the largest response size, cut between events."""
        self._watches.events_sent += response.count * len(group)
        cuts = _cuts(response.events, self._response_bytes_max - len(response.header))
        pieces: deque[tuple[bytes, list[bytes]]] = deque()
        for rest in group.all():
            for start, end in pairwise(cuts):
                more = _FRAGMENT if end < cuts[-1] else b""
                length = len(response.header) + end - start + len(more) + len(rest)
                head = MESSAGE_PREFIX.pack(0, length) + response.header
                pieces.append((head + response.events[start:end] + more, [rest]))
        self._write_each(pieces)


@lru_cache(RESTS_KEPT)
def _rest(watch_id: int) -> bytes:
    """The watcher's own part of a message: its id."""
    return rpc_pb2.WatchResponse(watch_id=watch_id).SerializeToString()


def _id_of(rest: bytes) -> int:
    return rpc_pb2.WatchResponse.FromString(rest).watch_id


def _cuts(events: bytes, bytes_max: int) -> list[int]:
    """Positions at which to cut packed `events` fields. Only a piece with a single event may reach `bytes_max`."""
    cuts = [0]
    position = 0
    while position < len(events):
        length, at = read_varint(events, position + 1)
        end = at + length
        if end - cuts[-1] >= bytes_max and position > cuts[-1]:
            cuts.append(position)
        position = end
    cuts.append(position)
    return cuts
