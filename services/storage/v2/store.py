"""etcd's store of directories. Every change has the next index, and an event in the history.

Nothing here reads a clock: a request carries its time. So all members make the same change. Where a rule looks odd, it
is that of etcd 3.4 (etcdserver/api/v2store), and clients can see it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, Generic

from quorate.storage.v2.events import EventWindow, Place, V2Event, Waits, event_of, nothing_until
from quorate.storage.v2.nodes import NAMESPACE_BYTES, SECOND_NS, ExpiryHeap, V2Node
from quorate.wire.v2 import KEYS, Ecode, Event, V2Error, V2Method, V2Request, Wait

FIRST_INDEX: Final = 3  # etcd's members have recorded themselves by then; clients take an index of 0 for none
ROOT: Final = 0  # numbers of the two directories that are always there
KEYS_ROOT: Final = 1
READ_ONLY: Final = (b"/", KEYS)
EARLIEST_NS: Final = 946_684_800 * SECOND_NS  # the year 2000: a new key that expires before it stays forever
_FIELDS: Final = {
    "get": "gets",
    "set": "sets",
    "delete": "delete",
    "update": "update",
    "create": "create",
    "compareAndSwap": "compareAndSwap",
    "compareAndDelete": "compareAndDelete",
}
EXPIRED: Final = "expireCount"
_COUNTED_AS_SUCCESS: Final = {  # refusals that etcd counts so
    "delete": (Ecode.ROOT_READ_ONLY,),
    "update": (Ecode.ROOT_READ_ONLY, Ecode.NOT_FILE),
    "compareAndSwap": (Ecode.ROOT_READ_ONLY,),
    "compareAndDelete": (Ecode.NOT_FILE, Ecode.TEST_FAILED),
}


class V2Tree(Generic[Place]):
    """The tree, its index and its history. A request that raises V2Error has changed nothing."""

    def __init__(self, index: int = FIRST_INDEX, cleared_index: int = 0) -> None:
        """`cleared_index` is that of the last event that is no longer in the history."""
        self.index = index
        self.history = EventWindow(cleared_index)
        self.expiry = ExpiryHeap()
        self.waits: Waits[Place] = Waits()
        self.statistics = Statistics()
        self.changed_nodes: dict[int, V2Node | None] = {}  # to be written; None: removed
        self.new_changes: list[V2Event] = []  # to be written
        self.root = V2Node(ROOT, None, b"", None, 0)
        self._newest_number = ROOT
        self.keys_root = V2Node(KEYS_ROOT, self.root, KEYS[1:], None, 0)
        self.add(self.keys_root)
        self._methods: dict[V2Method, Callable[[V2Request], Event]] = {
            V2Method.GET: self._get,
            V2Method.QGET: self._get,
            V2Method.PUT: self._put,
            V2Method.POST: self._post,
            V2Method.DELETE: self._delete,
        }

    def add(self, node: V2Node) -> None:
        """Put a node into its parent, in place of one with the same name."""
        node.siblings[node.name] = node
        self._newest_number = max(self._newest_number, node.number)
        self.expiry.note(node)

    def do(self, request: V2Request) -> Event:
        """Carry out a request other than SYNC."""
        return self._methods[request.method](request)

    def expire(self, time_ns: int) -> None:
        """Remove what expires up to this time."""
        while (node := self.expiry.first(time_ns)) is not None:
            self.statistics.counts[EXPIRED] += 1
            self._remove("expire", node, time_ns)

    def wait(self, wait: Wait) -> Event | None:
        """The first event that counts, or None if the client has to wait. Its first request is answered at once."""
        if wait.since_index:
            self.history.check(wait, self.index)
        if not wait.start_index:
            return nothing_until(self.index)
        change = self.history.find(wait)
        return None if change is None else event_of(change)

    # --- requests ----------------------------------------------------------------------------------------------------

    def _get(self, request: V2Request) -> Event:
        with self.statistics.counted("get"):
            node = self._found(request.path)
            text = node.listing(request.time_ns, request.recursive, request.is_sorted)
            return Event("get", False, self.index, 0, 0, _json("get", text))

    def _post(self, request: V2Request) -> Event:
        with self.statistics.counted("create"):
            return self._create("create", request, request.path + b"/%020d" % (self.index + 1))

    def _put(self, request: V2Request) -> Event:
        if request.prev_exist is False:
            with self.statistics.counted("create"):
                return self._create("create", request, request.path)
        if request.prev_index or request.prev_value:
            with self.statistics.counted("compareAndSwap"):
                self._check_writable(request.path)
                node = self._found(request.path)
                self._compare(node, request)
                return self._write("compareAndSwap", node, request)
        if request.prev_exist:
            with self.statistics.counted("update"):
                self._check_writable(request.path)
                node = self._found(request.path)
                if node.is_dir and request.value:
                    raise self._error(Ecode.NOT_FILE, request.path)
                return self._write("update", node, request)
        with self.statistics.counted("set"):
            return self._set(request)

    def _delete(self, request: V2Request) -> Event:
        if request.prev_index or request.prev_value:
            with self.statistics.counted("compareAndDelete"):
                node = self._found(request.path)
                self._compare(node, request)
                return self._remove("compareAndDelete", node, request.time_ns)
        with self.statistics.counted("delete"):
            self._check_writable(request.path)
            node = self._found(request.path)
            if node.is_dir and not (request.is_dir or request.recursive):
                raise self._error(Ecode.NOT_FILE, request.path)
            if node.children and not request.recursive:
                raise self._error(Ecode.DIR_NOT_EMPTY, request.path)
            return self._remove("delete", node, request.time_ns)

    # --- checks ------------------------------------------------------------------------------------------------------

    def _found(self, path: bytes) -> V2Node:
        node = self.root
        for name in _names(path):
            if node.children is None:
                raise self._error(Ecode.NOT_DIR, node.path)
            child = node.children.get(name)
            if child is None:
                raise self._error(Ecode.KEY_NOT_FOUND, node.path.rstrip(b"/") + b"/" + name)
            node = child
        return node

    def _check_writable(self, path: bytes) -> None:
        if path in READ_ONLY:
            raise V2Error(Ecode.ROOT_READ_ONLY, b"/", self.index)

    def _compare(self, node: V2Node, request: V2Request) -> None:
        if node.is_dir:
            raise self._error(Ecode.NOT_FILE, request.path)
        differences = []
        if request.prev_value and request.prev_value != node.value:
            differences.append(b"[%b != %b]" % (request.prev_value, node.value))
        if request.prev_index and request.prev_index != node.modified_index:
            differences.append(b"[%d != %d]" % (request.prev_index, node.modified_index))
        if differences:
            raise V2Error(Ecode.TEST_FAILED, b" ".join(differences), self.index)

    def _error(self, code: Ecode, path: bytes) -> V2Error:
        return V2Error(code, path[NAMESPACE_BYTES:], self.index)

    # --- changes -----------------------------------------------------------------------------------------------------

    def _set(self, request: V2Request) -> Event:
        """Replace a key, or create a key or directory."""
        try:
            node = self._found(request.path)
        except V2Error as error:
            if error.code != Ecode.KEY_NOT_FOUND or request.refresh:
                raise
            return self._create("set", request, request.path)
        self._check_writable(request.path)
        if node.is_dir:
            raise self._error(Ecode.NOT_FILE, request.path)
        previous = node.text(request.time_ns)
        assert node.parent is not None, "only the root has none"
        self.expiry.forget(node)
        value = node.value if request.refresh else request.value
        return self._place("set", request, (node.number, node.parent, node.name), value, previous)

    def _create(self, action: str, request: V2Request, path: bytes) -> Event:
        """Create a key or directory, and the directories above it."""
        self._check_writable(path)
        *above, name = _names(path)
        node = self.root
        for position, part in enumerate(above):
            if node.children is None:
                break
            child = node.children.get(part)
            if child is None:
                node = self._make_directories(node, above[position:])
                break
            node = child
        if node.children is None:
            raise self._error(Ecode.NOT_DIR, node.path)
        if name in node.children:
            raise self._error(Ecode.NODE_EXIST, path)
        return self._place(action, request, (self._newest_number + 1, node, name), request.value, "")

    def _make_directories(self, node: V2Node, names: list[bytes]) -> V2Node:
        for name in names:
            node = V2Node(self._newest_number + 1, node, name, None, self.index + 1)
            self.add(node)
            self.changed_nodes[node.number] = node
        return node

    def _place(
        self, action: str, request: V2Request, place: tuple[int, V2Node, bytes], value: bytes, previous: str
    ) -> Event:
        """Put a new node to its place. `previous` is the JSON of the one that was there."""
        expires_ns = expiry_of(request)
        node = V2Node(*place, None if request.is_dir else value, self.index + 1)
        node.expires_ns = expires_ns if expires_ns >= EARLIEST_NS else 0
        self.add(node)
        self.changed_nodes[node.number] = node
        is_refresh = request.refresh and bool(previous)
        return self._changed(action, node.path, node.text(request.time_ns), previous, is_refresh=is_refresh)

    def _write(self, action: str, node: V2Node, request: V2Request) -> Event:
        """Change the value and the time to live of a node. A directory keeps its index."""
        previous = node.text(request.time_ns)
        before = node.modified_index
        node.remembered = ""
        node.modified_index = self.index + 1
        node.expires_ns = expiry_of(request)
        if not node.is_dir and not request.refresh:
            node.value = request.value
        text = node.text(request.time_ns)
        if node.is_dir:
            node.modified_index = before
        self.expiry.note(node)
        self.changed_nodes[node.number] = node
        return self._changed(action, node.path, text, previous, is_refresh=request.refresh)

    def _remove(self, action: str, node: V2Node, time_ns: int) -> Event:
        """Remove a node with everything in it."""
        path, previous, text = node.path, node.text(time_ns), node.tombstone(self.index + 1)
        del node.siblings[node.name]
        paths = self._forget(node, path)
        return self._changed(action, path, text, previous, removed=paths, removes_dir=node.is_dir)

    def _forget(self, top: V2Node, path: bytes) -> list[bytes]:
        """Forget a removed node with everything in it. Returns the paths that clients wait for."""
        found = []
        left = [(top, path)]
        while left:
            node, path = left.pop()
            if self.waits.has(path):
                found.append(path)
            self.expiry.forget(node)
            self.changed_nodes[node.number] = None
            node.parent = None  # so that memory is free at once
            left += ((child, path + b"/" + child.name) for child in (node.children or {}).values())
        return found

    def _changed(
        self,
        action: str,
        path: bytes,
        text: str,
        previous: str,
        *,
        is_refresh: bool = False,
        removes_dir: bool = False,
        removed: list[bytes] | None = None,
    ) -> Event:
        """Count and record a change, and tell those who wait for it."""
        self.index += 1
        change = V2Event(self.index, action, path, is_refresh, removes_dir, _json(action, text, previous))
        self.history.add(change)
        self.new_changes.append(change)
        self.waits.notify(change, removed or [])
        return event_of(change)._replace(is_created=action == "create" or (action == "set" and not previous))


def expiry_of(request: V2Request) -> int:
    """When the key of a request expires, in nanoseconds since 1970; 0: never. A huge TTL overflows as in Go."""
    return 0 if request.ttl is None else _as_int64(request.time_ns + request.ttl * SECOND_NS)


def _as_int64(number: int) -> int:
    return (number + (1 << 63)) % (1 << 64) - (1 << 63)


def _names(path: bytes) -> list[bytes]:
    return [name for name in path.split(b"/") if name]


def _json(action: str, node: str, previous: str = "") -> bytes:
    end = f',"prevNode":{previous}' if previous else ""
    return f'{{"action":"{action}","node":{node}{end}}}'.encode()


class Statistics:
    """Counters by the names that etcd gives them."""

    def __init__(self) -> None:
        self.counts = {f"{field}{end}": 0 for field in _FIELDS.values() for end in ("Success", "Fail")} | {EXPIRED: 0}

    @contextmanager
    def counted(self, action: str) -> Iterator[None]:
        """Count the request that is carried out in this block, as failed if it raises V2Error."""
        outcome = "Success"
        try:
            yield
        except V2Error as error:
            if error.code not in _COUNTED_AS_SUCCESS.get(action, ()):
                outcome = "Fail"
            if action == "create" and error.code == Ecode.NOT_DIR:
                self.counts["setsFail"] += 1  # as etcd does
            raise
        finally:
            self.counts[f"{_FIELDS[action]}{outcome}"] += 1

    def load(self, text: str) -> None:
        """Go on from stored counters."""
        stored = json.loads(text)
        self.counts = {name: int(stored[name]) for name in self.counts}

    def text(self, watchers: int = 0) -> str:
        """The counters as JSON, with the number of clients that wait now."""
        return json.dumps(self.counts | {"watchers": watchers}, separators=(",", ":"))
