"""Reads the store of the v2 API from the database, and writes its changes with everything else of a transaction."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from typing import Any

from quorate.storage.db.schema import checksummed, verified
from quorate.storage.v2.events import V2Event
from quorate.storage.v2.nodes import V2Node
from quorate.storage.v2.store import KEYS_ROOT, ROOT, V2Tree


def are_used(connection: sqlite3.Connection) -> bool:
    """Whether the v2 API has ever changed something."""
    tables = connection.execute("SELECT count(*) FROM sqlite_schema WHERE name = 'v2_state'").fetchone()
    return bool(tables[0] and connection.execute("SELECT count(*) FROM v2_state").fetchone()[0])


def load(connection: sqlite3.Connection) -> V2Tree[Any]:
    """The store in the database. DamagedDatabase if a row is not what was written.

    A row of the wrong shape raises LookupError, TypeError, ValueError or AssertionError.
    """
    if not are_used(connection):
        return V2Tree()

    def read(statement: str) -> Iterator[tuple[Any, ...]]:
        return verified(connection.execute(statement))

    ((_, index, cleared_index, statistics),) = read("SELECT * FROM v2_state")
    store: V2Tree[Any] = V2Tree(index, cleared_index)
    store.statistics.load(statistics)
    parents = {ROOT: store.root, KEYS_ROOT: store.keys_root}
    # A directory has a lower number than its content.
    for number, parent, name, created_index, modified_index, expires_ns, value in read(
        "SELECT * FROM v2_node ORDER BY number"
    ):
        node = V2Node(number, parents[parent], name, value, created_index)
        node.modified_index = modified_index
        node.expires_ns = expires_ns
        store.add(node)
        if node.is_dir:
            parents[number] = node
    for row in read("SELECT * FROM v2_event ORDER BY etcd_index"):
        store.history.add(V2Event(*row))
    return store


def write(store: V2Tree[Any], later: Callable[..., None]) -> int:
    """Add what has changed to the next transaction. Returns about how many bytes that is.

    The tables exist: the first change follows the log entry that raises the cluster to the level of the v2 API.
    """
    size_bytes = 0
    for number, node in store.changed_nodes.items():
        if node is None or node.parent is None:
            later("DELETE FROM v2_node WHERE number = ?", number)
            continue
        value = None if node.is_dir else node.value
        row = (number, node.parent.number, node.name, node.created_index, node.modified_index, node.expires_ns, value)
        later("INSERT OR REPLACE INTO v2_node VALUES (?, ?, ?, ?, ?, ?, ?, ?)", *checksummed(row))
        size_bytes += len(node.name) + len(node.value)
    for change in store.new_changes:
        if change.etcd_index > store.history.cleared_index:
            event = tuple(int(field) if isinstance(field, bool) else field for field in change)
            later("INSERT INTO v2_event VALUES (?, ?, ?, ?, ?, ?, ?)", *checksummed(event))
            size_bytes += len(change.path) + len(change.body)
    later("DELETE FROM v2_event WHERE etcd_index <= ?", store.history.cleared_index)
    state = (0, store.index, store.history.cleared_index, store.statistics.text())
    later("INSERT OR REPLACE INTO v2_state VALUES (?, ?, ?, ?, ?)", *checksummed(state))
    store.changed_nodes = {}
    store.new_changes = []
    return size_bytes
