"""Requests that etcd's API has no call for: trees, searches, histories and the use of space.

A request sees exactly the keys that its caller may read. Answers from memory have a limited size and are given at
once. api asks again for the rest, so that other work runs in between. Requests that need the disk run on a reader
thread, inside SQLite and with a time limit, so that they delay no writer.

A request changes nothing. So a fault in answering it ends only the request, unless the database is at fault.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from typing import Final, TypeVar

from google.protobuf.message import DecodeError

from quorate.node import logs
from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.auth.store import Rights
from quorate.storage.db.database import DiskFull
from quorate.storage.db.schema import DamagedDatabase
from quorate.storage.machine.state import State
from quorate.storage.reads.scans import Body, DeferredAnswer, Task
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.identity import NODE, UNCHECKED, Caller
from quorate.wire.ranges import OPEN_END

EVERYTHING: Final = IntervalSet([(b"", OPEN_END)])
_QUERY_FAULTS: Final = (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_TOOBIG, sqlite3.SQLITE_NOMEM, sqlite3.SQLITE_RANGE)

T = TypeVar("T")


class Explorer:
    """Answers EXPLORE. CallFailed for the same reasons as other reads."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._usage: dict[object, tuple[float, bytes]] = {}

    def read(self, identity: bytes, body: bytes) -> bytes | DeferredAnswer:
        """Answer one request of this caller."""
        request = explore.Question.FromString(body)
        answer = _contained(lambda: self._answer(identity, request))
        if not isinstance(answer, bytes):
            work = answer.work
            answer.work = (Task if isinstance(work, Task) else _Read)(work.revision, lambda: _contained(work.read))
        return answer

    def _answer(self, identity: bytes, request: explore.Question) -> bytes | DeferredAnswer:
        # Only members that are explored load these.
        from quorate.storage.explore import differences, key_history, revision_at, search, tree, usage, views

        if request.HasField("rights") and not identity and self._state.auth.enabled:
            return explore.Answer(grants=explore.Grants(enabled=True)).SerializeToString()  # no name, no permissions
        rights = self._rights(identity)
        readable = EVERYTHING if rights is None or rights.is_root else rights.readable
        store = self._state.store
        match request.WhichOneof("kind"):
            case "tree":
                return tree.answer(store, readable, request.tree)
            case "past_tree":
                return tree.past_answer(store, readable, request.past_tree)
            case "find":
                return search.answer(store, readable, request.find)
            case "find_values":
                return search.search_values(store, readable, request.find_values)
            case "history":
                return key_history.answer(store, readable, request.history)
            case "differences":
                return differences.answer(store, readable, request.differences)
            case "moments":
                return views.moments_of(store.moments, readable, request.moments)
            case "revision_at":
                return revision_at.answer(store, request.revision_at)
            case "usage":
                return usage.answer(store, readable, request.usage, self._usage, self._state.now)
            case "hot":
                return usage.hot(store, readable, request.hot)
            case "rights":
                return self._grants(identity, rights)
            case _:
                raise CallFailed(errors.UNKNOWN_METHOD)

    def _rights(self, identity: bytes) -> Rights | None:
        """The caller's permissions; None if callers are not checked."""
        auth = self._state.auth
        if not auth.enabled or identity == NODE:
            return None
        if identity == UNCHECKED:  # auth was enabled since
            raise CallFailed(errors.AUTH_OLD_REVISION)
        caller = self._state.authorizer.caller(identity)
        rights = auth.rights_of(caller)
        if rights is None:
            auth.check_keys(caller, False, b"\0")
            raise CallFailed(errors.PERMISSION_DENIED)
        return rights

    def _grants(self, identity: bytes, rights: Rights | None) -> bytes:
        grants = explore.Grants(enabled=self._state.auth.enabled, root=rights is None or rights.is_root)
        if rights is not None:
            grants.user = Caller.unpack(identity).name
            for intervals, granted in ((rights.readable, grants.readable), (rights.writable, grants.writable)):
                for first, end in intervals.within(b"", None):
                    granted.add(key=first, range_end=OPEN_END if end is None else end)
        store = self._state.store
        answer = explore.Answer(revision=store.revision, compact_revision=store.compact_revision, grants=grants)
        return answer.SerializeToString()


class _Read:
    """Work that does not wait for tasks."""

    def __init__(self, revision: int, read: Callable[[], Body]) -> None:
        self.revision = revision
        self.read = read


def _contained(work: Callable[[], T]) -> T | bytes:
    """The result of the work, or an Answer marked `failed`."""
    try:
        return work()
    except (CallFailed, DiskFull, DamagedDatabase, DecodeError, UnicodeDecodeError, OSError):
        raise
    except Exception as error:  # a user's request must not end the process that all writes depend on
        code = getattr(error, "sqlite_errorcode", None)
        if code is not None and code & 0xFF not in _QUERY_FAULTS:
            raise
        logs.named("storage").error("a question failed", error=repr(error))
        return explore.Answer(failed=True, interrupted=True).SerializeToString()
