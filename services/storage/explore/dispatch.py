"""Questions that etcd's API has no call for: trees, searches, histories and the use of space.

A question sees exactly the keys that its caller may read. Answers from memory have a limited size and are given at
once. api asks again for the rest, so that other work runs in between. Questions that need the disk run on a reader
thread, inside SQLite and with a time limit, so that they delay no writer.

A question changes nothing. So a fault in answering it ends only the question, unless the database is at fault.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

from google.protobuf.message import DecodeError

from quorate.node import logs
from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.db.database import DiskFull
from quorate.storage.db.schema import DamagedDatabase
from quorate.storage.reads.scans import Body, Task
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.identity import NODE, UNJUDGED, Caller
from quorate.wire.ranges import OPEN_END, prefix_end

if TYPE_CHECKING:
    from quorate.storage.auth.store import Rights
    from quorate.storage.machine.apply import Applier
    from quorate.storage.reads.questions import Deferred

Interval = tuple[bytes, bytes | None]  # first key, first key beyond it or None
EVERYTHING: Final = IntervalSet([(b"", OPEN_END)])
ANSWER_BYTES: Final = 1024 * 1024  # of keys and values; the item that exceeds them is the last one of an answer
_QUERY_FAULTS: Final = (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_TOOBIG, sqlite3.SQLITE_NOMEM, sqlite3.SQLITE_RANGE)

T = TypeVar("T")


class Room:
    """The number of items and bytes that still fit into an answer."""

    def __init__(self, wanted: int, items_max: int) -> None:
        """`wanted` is the question's limit, 0 for none."""
        self.items = min(wanted, items_max) if wanted > 0 else items_max
        self._bytes = ANSWER_BYTES

    @property
    def is_used_up(self) -> bool:
        return self.items <= 0 or self._bytes <= 0

    def use(self, size: int) -> None:
        """Count an item of this many bytes."""
        self.items -= 1
        self._bytes -= size


class View(NamedTuple):
    """The parts of an interval that a caller may read. `is_partial` tells whether some of the interval is hidden."""

    parts: list[Interval]
    is_partial: bool

    @classmethod
    def of(cls, readable: IntervalSet, begin: bytes, end: bytes | None) -> View:
        """The view of an interval. PERMISSION_DENIED if the caller may read nothing of it."""
        parts = readable.within(begin, end)
        if not parts:
            raise CallFailed(errors.PERMISSION_DENIED)
        return cls(parts, parts != [(begin, end)])


class Explorer:
    """Answers EXPLORE. CallFailed for the same reasons as other reads."""

    def __init__(self, applier: Applier) -> None:
        self._applier = applier
        self._usage: dict[object, tuple[float, bytes]] = {}

    def ask(self, identity: bytes, body: bytes) -> bytes | Deferred:
        """Answer one question of this caller."""
        question = explore.Question.FromString(body)
        answer = _contained(lambda: self._answer(identity, question))
        if not isinstance(answer, bytes):
            work = answer.work
            answer.work = (Task if isinstance(work, Task) else _Read)(work.revision, lambda: _contained(work.read))
        return answer

    def _answer(self, identity: bytes, question: explore.Question) -> bytes | Deferred:
        # Only members that are explored load these.
        from quorate.storage.explore import differences, key_history, moment_answers, past_tree, search, tree, usage

        if question.HasField("rights") and not identity and self._applier.auth.enabled:
            return explore.Answer(grants=explore.Grants(enabled=True)).SerializeToString()  # no name, no permissions
        rights = self._rights(identity)
        readable = EVERYTHING if rights is None or rights.is_root else rights.readable
        store = self._applier.store
        match question.WhichOneof("kind"):
            case "tree":
                return tree.answer(store, readable, question.tree)
            case "past_tree":
                return past_tree.answer(store, readable, question.past_tree)
            case "find":
                return search.answer(store, readable, question.find)
            case "find_values":
                return search.search_values(store, readable, question.find_values)
            case "history":
                return key_history.answer(store, readable, question.history)
            case "differences":
                return differences.answer(store, readable, question.differences)
            case "moments":
                return moment_answers.answer(store.moments, readable, question.moments)
            case "usage":
                return usage.answer(store, readable, question.usage, self._usage, self._applier.now)
            case "hot":
                return usage.hot(store, readable, question.hot)
            case "rights":
                return self._grants(identity, rights)
            case _:
                raise CallFailed(errors.UNKNOWN_METHOD)

    def _rights(self, identity: bytes) -> Rights | None:
        """The caller's permissions; None if callers are not checked."""
        auth = self._applier.auth
        if not auth.enabled or identity == NODE:
            return None
        if identity == UNJUDGED:  # auth was enabled since
            raise CallFailed(errors.AUTH_OLD_REVISION)
        caller = self._applier.judge.caller(identity)
        rights = auth.rights_of(caller)
        if rights is None:
            auth.check_keys(caller, False, b"\0")
            raise CallFailed(errors.PERMISSION_DENIED)
        return rights

    def _grants(self, identity: bytes, rights: Rights | None) -> bytes:
        grants = explore.Grants(enabled=self._applier.auth.enabled, root=rights is None or rights.is_root)
        if rights is not None:
            grants.user = Caller.unpack(identity).name
            for intervals, granted in ((rights.readable, grants.readable), (rights.writable, grants.writable)):
                for first, end in intervals.within(b"", None):
                    granted.add(key=first, range_end=OPEN_END if end is None else end)
        store = self._applier.store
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
    except Exception as error:  # a user's question must not end the process that all writes depend on
        code = getattr(error, "sqlite_errorcode", None)
        if code is not None and code & 0xFF not in _QUERY_FAULTS:
            raise
        logs.named("storage").error("a question failed", error=repr(error))
        return explore.Answer(failed=True, interrupted=True).SerializeToString()


def end_of(prefix: bytes) -> bytes | None:
    """The first key after all keys with this prefix, None if there is none."""
    end = prefix_end(prefix)
    return None if end == OPEN_END else end
