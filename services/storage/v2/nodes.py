"""The nodes of the tree: directories and keys.

A node knows its name and its parent, not its path. So a long path costs its length once, not once for each part.
"""

from __future__ import annotations

import time
from heapq import heapify, heappop, heappush
from itertools import count
from typing import Final

from quorate.wire.go_json import quoted

SECOND_NS: Final = 1_000_000_000
HIDDEN: Final = b"_"  # names that begin with it are left out of listings
NAMESPACE_BYTES: Final = 2  # `/1` at the beginning of a path, which answers leave out
REMEMBERED_MAX: Final = 1000  # length of a JSON text that is kept beside the value it contains
OUTDATED_MAX: Final = 1000  # outdated entries, beside as many as there are nodes, until they are dropped


class V2Node:
    """A key, or a directory if it has `children`."""

    __slots__ = (
        *("children", "created_index", "expires_ns", "modified_index", "name", "number", "parent", "remembered"),
        "value",
    )

    def __init__(
        self, number: int, parent: V2Node | None, name: bytes, value: bytes | None, index: int, expires_ns: int = 0
    ) -> None:
        """`value` is None for a directory."""
        self.number = number  # the row in the database; members may differ in it
        self.parent = parent
        self.name = name
        self.value = value or b""
        self.children: dict[bytes, V2Node] | None = {} if value is None else None
        self.created_index = index
        self.modified_index = index
        self.expires_ns = expires_ns  # since 1970; 0: never
        self.remembered = ""  # the JSON of a key without expiry, so that a large directory is listed quickly

    @property
    def is_dir(self) -> bool:
        return self.children is not None

    @property
    def siblings(self) -> dict[bytes, V2Node]:
        """The content of the directory that the node is in. The root is in none."""
        assert self.parent is not None, "the root has no siblings"
        assert self.parent.children is not None, "a parent is a directory"
        return self.parent.children

    @property
    def path(self) -> bytes:
        """The path, with the namespace."""
        names = []
        node: V2Node | None = self
        while node is not None:
            names.append(node.name)
            node = node.parent
        return b"/".join(reversed(names)) or b"/"

    def text(self, now_ns: int) -> str:
        """The node as JSON, a directory without its content."""
        return self.remembered or self._text(quoted(self.path[NAMESPACE_BYTES:])[1:-1], now_ns, None)

    def tombstone(self, index: int) -> str:
        """The node as JSON in the event that removes it."""
        is_dir = '"dir":true,' if self.is_dir else ""
        key = quoted(self.path[NAMESPACE_BYTES:])
        return f'{{"key":{key},{is_dir}"modifiedIndex":{index},"createdIndex":{self.created_index}}}'

    def listing(self, now_ns: int, recursive: bool, is_sorted: bool) -> str:
        """The node as JSON, with its content."""
        key = quoted(self.path[NAMESPACE_BYTES:])[1:-1]
        if self.children is None:
            return self._text(key, now_ns, None)
        return self._text(key, now_ns, _content(self, key, now_ns, recursive, is_sorted))

    def _text(self, key: str, now_ns: int, content: str | None) -> str:
        fields = f'"key":"{key}",' if key else ""
        if self.children is None:
            fields += f'"value":{quoted(self.value)},'
        else:
            fields += '"dir":true,'
        if self.expires_ns:
            fields += f'"expiration":"{timestamp(self.expires_ns)}",'
            if ttl := -((now_ns - self.expires_ns) // SECOND_NS):
                fields += f'"ttl":{ttl},'
        if content:
            fields += f'"nodes":[{content}],'
        if self.modified_index:
            fields += f'"modifiedIndex":{self.modified_index},"createdIndex":{self.created_index},'
        text = f"{{{fields[:-1]}}}"
        if self.children is None and not self.expires_ns and len(text) <= REMEMBERED_MAX:
            self.remembered = text
        return text


def _content(directory: V2Node, key: str, now_ns: int, recursive: bool, is_sorted: bool) -> str:
    """The nodes of a directory, without the hidden ones. `key` is the JSON text of its path."""
    assert directory.children is not None, "it is a directory"
    nodes = directory.children.values()
    parts = []
    for node in sorted(nodes, key=_name) if is_sorted else nodes:
        if node.name.startswith(HIDDEN):
            continue
        if node.remembered:
            parts.append(node.remembered)
        else:
            below = f"{key}/{quoted(node.name)[1:-1]}"
            content = _content(node, below, now_ns, True, is_sorted) if recursive and node.children else None
            parts.append(node._text(below, now_ns, content))
    return ",".join(parts)


def _name(node: V2Node) -> bytes:
    return node.name


def timestamp(time_ns: int) -> str:
    """A time as RFC 3339 in UTC, without zeros at the end of the fraction."""
    seconds, rest = divmod(time_ns, SECOND_NS)
    fraction = f".{rest:09}".rstrip("0") if rest else ""
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(seconds))}{fraction}Z"


class ExpiryHeap:
    """A heap by time and path, so that all members remove nodes in the same order.

    A node whose time changes gets a second entry. The first one is outdated, and is skipped.
    """

    def __init__(self) -> None:
        self._times: dict[V2Node, int] = {}
        self._heap: list[tuple[int, bytes, int, V2Node]] = []
        self._entries = count()  # nodes cannot be compared

    def __len__(self) -> int:
        return len(self._times)

    def note(self, node: V2Node) -> None:
        """Take over the time of a node, which may be new, changed or none."""
        if not node.expires_ns:
            self.forget(node)
        elif self._times.get(node) != node.expires_ns:
            self._times[node] = node.expires_ns
            heappush(self._heap, (node.expires_ns, node.path, next(self._entries), node))
            if len(self._heap) > 2 * len(self._times) + OUTDATED_MAX:
                self._heap = [entry for entry in self._heap if self._is_current(entry)]
                heapify(self._heap)

    def forget(self, node: V2Node) -> None:
        """The node was removed."""
        self._times.pop(node, None)

    def first(self, until_ns: int) -> V2Node | None:
        """The first node that expires up to this time."""
        while self._heap and self._heap[0][0] <= until_ns:
            if self._is_current(self._heap[0]):
                return self._heap[0][3]
            heappop(self._heap)
        return None

    def _is_current(self, entry: tuple[int, bytes, int, V2Node]) -> bool:
        return self._times.get(entry[3]) == entry[0]
