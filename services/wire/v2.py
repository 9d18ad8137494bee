"""The v2 API between api and storage: the requests, the events and the errors of etcd's store of directories.

Paths begin with a namespace of one letter, as in etcd: `/1/greeting` is the key `/greeting` of a client, `/2/…` holds
the users and roles of the v2 API. Answers do not contain the namespace.

api stamps each request with its time. Storage computes expiries from it and never reads a clock, so that all members
make the same change.
"""

from __future__ import annotations

import json
from enum import IntEnum, IntFlag
from struct import Struct
from typing import Any, Final, NamedTuple

KEYS: Final = b"/1"  # namespace of the keys of clients
SECURITY: Final = b"/2"  # namespace of the users and roles of the v2 API


class V2Method(IntEnum):
    """What a request does."""

    GET = 1  # reads what this member has applied
    QGET = 2  # reads behind everything that was acknowledged before
    PUT = 3
    POST = 4  # creates a key with a number for a name
    DELETE = 5
    SYNC = 6  # proposed by storage: removes all keys that expire up to the time of the request


class _Flag(IntFlag):
    DIR = 1
    RECURSIVE = 2
    SORTED = 4
    REFRESH = 8
    HAS_TTL = 16
    HAS_PREV_EXIST = 32
    PREV_EXIST = 64


_REQUEST: Final = Struct("<BBqQQIII")  # method, flags, time, ttl, prev_index, lengths of path, value and prev_value


class V2Request(NamedTuple):
    """A request to the store."""

    method: V2Method
    path: bytes
    value: bytes = b""
    is_dir: bool = False
    ttl: int | None = None  # seconds, 0 to 2**64 - 1; None: the key stays
    prev_exist: bool | None = None  # None: either
    prev_value: bytes = b""  # empty: any
    prev_index: int = 0  # 0: any
    refresh: bool = False  # sets a new TTL without telling the watchers
    recursive: bool = False
    is_sorted: bool = False
    time_ns: int = 0  # since 1970; set when the request is sent

    def pack(self) -> bytes:
        flags = _Flag.DIR * self.is_dir | _Flag.RECURSIVE * self.recursive | _Flag.SORTED * self.is_sorted
        flags |= _Flag.REFRESH * self.refresh | _Flag.HAS_TTL * (self.ttl is not None)
        flags |= _Flag.HAS_PREV_EXIST * (self.prev_exist is not None) | _Flag.PREV_EXIST * bool(self.prev_exist)
        lengths = (len(self.path), len(self.value), len(self.prev_value))
        head = _REQUEST.pack(self.method, flags, self.time_ns, self.ttl or 0, self.prev_index, *lengths)
        return b"".join((head, self.path, self.value, self.prev_value))

    @classmethod
    def unpack(cls, body: bytes) -> V2Request:
        """Raises ValueError or struct.error for malformed bytes."""
        method, flags, time_ns, ttl, prev_index, path_bytes, value_bytes, prev_bytes = _REQUEST.unpack_from(body)
        value_at = _REQUEST.size + path_bytes
        prev_at = value_at + value_bytes
        if prev_at + prev_bytes != len(body):
            raise ValueError("a v2 request is not the sum of its fields")
        return cls(
            V2Method(method),
            body[_REQUEST.size : value_at],
            body[value_at:prev_at],
            is_dir=bool(flags & _Flag.DIR),
            ttl=ttl if flags & _Flag.HAS_TTL else None,
            prev_exist=bool(flags & _Flag.PREV_EXIST) if flags & _Flag.HAS_PREV_EXIST else None,
            prev_value=body[prev_at:],
            prev_index=prev_index,
            refresh=bool(flags & _Flag.REFRESH),
            recursive=bool(flags & _Flag.RECURSIVE),
            is_sorted=bool(flags & _Flag.SORTED),
            time_ns=time_ns,
        )


_WAIT: Final = Struct("<BQQ")  # whether recursive, since_index, start_index; the path follows


class Wait(NamedTuple):
    """A request for the first event at a path, answered when there is one.

    The first request of a client has no `start_index`. It is answered at once, with the index of the store.
    """

    path: bytes
    recursive: bool
    since_index: int  # of the first event that counts; 0: the next one
    start_index: int = 0

    def pack(self) -> bytes:
        return _WAIT.pack(self.recursive, self.since_index, self.start_index) + self.path

    @classmethod
    def unpack(cls, body: bytes) -> Wait:
        recursive, since_index, start_index = _WAIT.unpack_from(body)
        return cls(body[_WAIT.size :], bool(recursive), since_index, start_index)


# --- answers ---------------------------------------------------------------------------------------------------------

NOTHING: Final = ""
ACTIONS: Final = (
    *(NOTHING, "get", "create", "set", "update", "delete"),
    *("compareAndSwap", "compareAndDelete", "expire"),
)
_EVENT: Final = Struct("<BBQQQ")  # 1 + position in ACTIONS, whether a key was created, indexes, term; JSON follows
_ERROR: Final = Struct("<BHQ")  # 0, code, index; the cause follows


class Event(NamedTuple):
    """The result of a read or a change. NOTHING is the answer to a Wait: no event that counts up to `etcd_index`."""

    action: str  # one of ACTIONS
    is_created: bool
    etcd_index: int  # of the store; to a Wait, of the event
    raft_index: int
    raft_term: int
    body: bytes  # etcd's JSON: {"action": …, "node": …, "prevNode": …}, without a line end

    @property
    def node(self) -> dict[str, Any]:
        """The key or directory: `key`, `value`, `dir`, `nodes`, … Each field is there only if it has a value."""
        node: dict[str, Any] = json.loads(self.body)["node"]
        return node

    def pack(self) -> bytes:
        number = 1 + ACTIONS.index(self.action)
        return _EVENT.pack(number, self.is_created, self.etcd_index, self.raft_index, self.raft_term) + self.body


class Ecode(IntEnum):
    """The error codes of the v2 API that a server of etcd 3.4 sends."""

    KEY_NOT_FOUND = 100
    TEST_FAILED = 101
    NOT_FILE = 102
    NOT_DIR = 104
    NODE_EXIST = 105
    ROOT_READ_ONLY = 107
    DIR_NOT_EMPTY = 108
    UNAUTHORIZED = 110
    PREV_VALUE_REQUIRED = 201
    TTL_NAN = 202
    INDEX_NAN = 203
    INVALID_FIELD = 209
    INVALID_FORM = 210
    REFRESH_VALUE = 211
    REFRESH_TTL_REQUIRED = 212
    RAFT_INTERNAL = 300
    LEADER_ELECT = 301
    WATCHER_CLEARED = 400
    EVENT_INDEX_CLEARED = 401


MESSAGES: Final[dict[int, str]] = {
    Ecode.KEY_NOT_FOUND: "Key not found",
    Ecode.TEST_FAILED: "Compare failed",
    Ecode.NOT_FILE: "Not a file",
    Ecode.NOT_DIR: "Not a directory",
    Ecode.NODE_EXIST: "Key already exists",
    Ecode.ROOT_READ_ONLY: "Root is read only",
    Ecode.DIR_NOT_EMPTY: "Directory not empty",
    Ecode.UNAUTHORIZED: "The request requires user authentication",
    Ecode.PREV_VALUE_REQUIRED: "PrevValue is Required in POST form",
    Ecode.TTL_NAN: "The given TTL in POST form is not a number",
    Ecode.INDEX_NAN: "The given index in POST form is not a number",
    Ecode.INVALID_FIELD: "Invalid field",
    Ecode.INVALID_FORM: "Invalid POST form",
    Ecode.REFRESH_VALUE: "Value provided on refresh",
    Ecode.REFRESH_TTL_REQUIRED: "A TTL must be provided on refresh",
    Ecode.RAFT_INTERNAL: "Raft Internal Error",
    Ecode.LEADER_ELECT: "During Leader Election",
    Ecode.WATCHER_CLEARED: "watcher is cleared due to etcd recovery",
    Ecode.EVENT_INDEX_CLEARED: "The event in requested index is outdated and cleared",
}
_STATUS: Final[dict[int, int]] = {
    Ecode.KEY_NOT_FOUND: 404,
    Ecode.NOT_FILE: 403,
    Ecode.DIR_NOT_EMPTY: 403,
    Ecode.UNAUTHORIZED: 401,
    Ecode.TEST_FAILED: 412,
    Ecode.NODE_EXIST: 412,
    Ecode.RAFT_INTERNAL: 500,
    Ecode.LEADER_ELECT: 500,
}


class V2Error(Exception):
    """A request failed with an error of the v2 API."""

    def __init__(self, code: Ecode, cause: bytes = b"", index: int = 0) -> None:
        """`index` is the index of the store, 0 if the request did not reach it."""
        super().__init__(f"{MESSAGES[code]} ({cause.decode(errors='replace')})")
        self.code = code
        self.cause = cause
        self.index = index

    @property
    def message(self) -> str:
        return MESSAGES[self.code]

    @property
    def http_status(self) -> int:
        return _STATUS.get(self.code, 400)

    def pack(self) -> bytes:
        return _ERROR.pack(0, self.code, self.index) + self.cause


def unpack_answer(body: bytes) -> Event:
    """The event in an answer of storage. Raises the V2Error that is there instead."""
    if not body[0]:
        _, code, index = _ERROR.unpack_from(body)
        raise V2Error(Ecode(code), body[_ERROR.size :], index)
    number, is_created, etcd_index, raft_index, raft_term = _EVENT.unpack_from(body)
    return Event(ACTIONS[number - 1], bool(is_created), etcd_index, raft_index, raft_term, body[_EVENT.size :])
