"""The messages about watchers between api, watch and storage: the bodies of WATCH, DELIVER, HISTORY_READ, HISTORY and
WATCH_NEEDS.

`watch` knows no single watchers, only *groups*: the watchers of one stream that want the same changes in the same form.
An api worker creates a group of one for each watcher that a client creates. Once the group is synced, it is joined to
the existing synced group. So an event is sent to an api worker once, with the handles of the groups that want it, and
the worker writes it to all their watchers. The api worker chooses handles and stream numbers; they are valid for one
incarnation of it. 0 is no group.

A message never ends inside a revision: no transaction is split over two EVENTS, HISTORY or DELIVER messages. If a
client wants fragments, its api worker makes them.
"""

from __future__ import annotations

from enum import IntEnum, IntFlag
from struct import Struct
from typing import Final, NamedTuple

from quorate.wire.messages import EVENT

# Messages between api and watch


class WatchOp(IntEnum):
    """First byte of WATCH, from an api worker."""

    OPEN = 1  # a new group; answered by SYNCED when it has reached the current revision
    JOIN = 2  # merge a group into another of the same stream and form; answered by JOINED
    CLOSE = 3  # handles of groups without watchers; not answered
    HOLD = 4  # the stream accepts no data: its groups fall back to history at the next change that concerns them
    RESUME = 5  # the stream accepts data again
    PROGRESS = 6  # answered by PROGRESS after all earlier events
    FORGET = 7  # the stream is closed, and its groups were closed before


class Delivery(IntEnum):
    """First byte of DELIVER, to an api worker."""

    EVENTS = 1
    SYNCED = 2  # the group has all events up to the revision; later ones are sent as they happen
    BEHIND = 3  # the group is catching up from the revision on
    JOINED = 4  # the first group was merged into the second; 0: it was not merged
    COMPACTED = 5  # the group is closed: the next revision it needs was compacted
    PROGRESS = 6  # synced groups have all events up to the revision
    MARK = 7  # as PROGRESS, unrequested: the revision from which to register again if watch restarts


class Form(IntFlag):
    """The form in which a group receives its changes."""

    NOPUT = 1
    NODELETE = 2
    PREVIOUS = 4
    FRAGMENTS = 8  # only separates groups that api writes differently


OPEN: Final = Struct("<BQQQBI")  # op, handle, stream, first revision, Form, length of key; key, range end
JOIN: Final = Struct("<BQQ")  # op, handle, handle of the group to join
STREAM: Final = Struct("<BQ")  # HOLD, RESUME, FORGET: stream
PROGRESS_REQUEST: Final = Struct("<BQ")  # op, token
HANDLE_BYTES: Final = 8  # handles of CLOSE and EVENTS are packed one after the other, little endian

DELIVER_EVENTS: Final = Struct("<BQQII")
"""Op, revision for the response's header, first revision that is neither in this message nor in an earlier one, events,
handles. The handles follow, then the events as the `events` fields of a WatchResponse. The worker adds the rest of the
response.
"""

SYNCED: Final = Struct("<BQQQ")  # handle, revision, handle of a synced group of the same stream and form (or 0)
BEHIND: Final = Struct("<BQQ")  # handle, first revision that the group lacks
JOINED: Final = Struct("<BQQ")  # handle, handle of the group it was merged into (or 0)
COMPACTED: Final = Struct("<BQQ")  # handle, compact revision
PROGRESS: Final = Struct("<BQQ")  # token, revision
MARK: Final = Struct("<BQ")  # revision


def pack_open(handle: int, stream: int, first_revision: int, form: int, key: bytes, range_end: bytes) -> bytes:
    """`key` is never empty; `range_end` as in etcd: empty for one key, a zero byte for everything from `key` on."""
    return OPEN.pack(WatchOp.OPEN, handle, stream, first_revision, form, len(key)) + key + range_end


# Messages between watch and storage

STORAGE_TO_WATCH_HELLO: Final = Struct("<Q")  # revision of the store: earlier changes are available only as history

# WATCH_NEEDS: watch says what EVENTS must carry. Storage answers with the same message and its revision, and every
# later change in EVENTS carries it. Until the first request EVENTS carries only the changes themselves.
WATCH_NEEDS: Final = Struct("<BQ")  # 1: with the KeyValue before each change, 0: without; revision (0 in the request)

HISTORY_READ: Final = Struct("<QQQIIBI")
"""Request id, first and last revision wanted, most revisions and about how many bytes to answer, whether with the
KeyValue before each change, length of the key; the key and range end follow."""

HISTORY: Final = Struct("<QQQI")
"""Request id, compact revision, last revision that is complete in this answer, number of changes. The changes follow as
in EVENTS.

The compact revision is 0, unless the first requested revision is below it; then nothing follows. The answer contains
every matching change from the first requested revision up to the complete one, in order and in whole revisions. It may
therefore exceed the requested size by one transaction. The complete revision increases even without a match. It is
below the first one only if the store has not reached that revision, because it is replaying its log; watch then repeats
the request later.
"""


class HistoryRead(NamedTuple):
    """A decoded request for history."""

    request_id: int
    first_revision: int
    last_revision: int
    revisions_max: int
    bytes_max: int
    with_previous: bool
    key: bytes
    range_end: bytes


def pack_history_read(read: HistoryRead) -> bytes:
    request_id, first, last, revisions_max, bytes_max, with_previous, key, range_end = read
    head = HISTORY_READ.pack(request_id, first, last, revisions_max, bytes_max, with_previous, len(key))
    return head + key + range_end


def unpack_history_read(body: bytes) -> HistoryRead:
    request_id, first, last, revisions_max, bytes_max, with_previous, length = HISTORY_READ.unpack_from(body)
    at = HISTORY_READ.size
    key, range_end = body[at : at + length], body[at + length :]
    return HistoryRead(request_id, first, last, revisions_max, bytes_max, bool(with_previous), key, range_end)


def pack_history(request_id: int, complete_revision: int, events: list[bytes]) -> bytes:
    """Pack an answer; `messages.pack_event` makes the `events`."""
    return HISTORY.pack(request_id, 0, complete_revision, len(events)) + b"".join(events)


def pack_history_compacted(request_id: int, compact_revision: int) -> bytes:
    return HISTORY.pack(request_id, compact_revision, 0, 0)


Change = tuple[int, bytes, bytes, bytes]
"""One change as EVENTS and HISTORY carry it: record id, key, KeyValue, and the KeyValue before (empty: there was none,
it was compacted, or it was not asked for)."""


def changes_of(body: bytes, position: int, count: int) -> list[Change]:
    """Decode `count` changes in `body`, from `position` on."""
    changes = []
    unpack, size = EVENT.unpack_from, EVENT.size
    for _ in range(count):
        record, key_length, value_length, previous_length, key_start = unpack(body, position)
        position += size
        middle = position + value_length
        end = middle + previous_length
        key_start += position
        changes.append((record, body[key_start : key_start + key_length], body[position:middle], body[middle:end]))
        position = end
    return changes
