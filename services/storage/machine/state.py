"""The state of a member: loaded from its database and written back to it."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from math import ceil
from pathlib import Path
from struct import error as StructError  # noqa: N812 - it is one
from typing import Any, Final

from google.protobuf.message import DecodeError

from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2
from quorate.storage.auth.store import AuthStore, RowChange
from quorate.storage.db.database import Database
from quorate.storage.db.schema import DamagedDatabase, checksummed, verified
from quorate.storage.machine import lineage
from quorate.storage.machine.alarms import Alarms, Space
from quorate.storage.machine.authorizer import Authorizer
from quorate.storage.machine.headers import Headers
from quorate.storage.machine.lessor import Lessor
from quorate.storage.machine.lineage import StoredLineage
from quorate.storage.mvcc.hashkv import Hashes
from quorate.storage.mvcc.kvstore import Store
from quorate.storage.v2 import tables as v2_tables
from quorate.storage.v2.store import V2Tree

# Exceptions that mean: the row has the wrong type or shape, so the database is damaged.
NOT_AS_WRITTEN: Final = (
    *(ArithmeticError, AssertionError, AttributeError, DecodeError, LookupError, StructError, TypeError, ValueError),
)


class State:
    """Keys, leases, alarms, users and the v2 API over one database. DamagedDatabase if it cannot be read.

    Only `persist` and `commit` write to the disk.
    """

    def __init__(
        self, path: Path, lease_ttl_min: int, token_ttl_ms: int, now: float, quota_bytes: int | None = None
    ) -> None:
        gc.disable()  # loading creates millions of objects, none of them garbage
        try:
            self.database = Database(path)
            try:
                self._load(lease_ttl_min, token_ttl_ms, now)
            except BaseException:
                self.database.close()
                raise
        except NOT_AS_WRITTEN as error:
            raise DamagedDatabase(f"the database {path} is damaged: {type(error).__name__} {error}") from error
        finally:
            gc.enable()
        gc.freeze()
        self.now = now  # monotonic seconds, as of the beginning of the turn
        self.headers = Headers()
        self.headers.reach_term(self.database.marks.applied_term)
        self.hashes = Hashes(path)
        self.authorizer = Authorizer(self.auth, self.lessor)
        self.space = Space(quota_bytes, self.database, self.alarms, self.headers)

    @classmethod
    def open(cls, config: Config, now: float) -> State:
        """The state of a node. The minimum TTL is so long that no lease ends within an election."""
        lease_ttl_min = ceil(1.5 * config.election_timeout / 1000)
        return cls(config.database_path, lease_ttl_min, config.auth_token_ttl * 1000, now, config.quota_bytes)

    def begin_turn(self, now: float) -> None:
        """All commands and reads until the next call happen at this time."""
        self.now = now

    def _load(self, lease_ttl_min: int, token_ttl_ms: int, now: float) -> None:
        self.store = Store(self.database)
        execute = self.database.connection.execute

        def read(table: str, columns: str, order: str = "") -> Iterator[tuple[Any, ...]]:
            return verified(execute(f"SELECT {columns}, crc FROM {table} {order}"))  # noqa: S608 - names of ours

        self.lessor = Lessor(lease_ttl_min)
        self.lessor.load(
            read("lease", "id, granted_ttl, remaining_ttl"),
            (record for (record,) in read("renewal", "leases", "ORDER BY id")),
            read("attachment", "key, lease"),
            now,
        )
        self.lineage = StoredLineage(self.database)
        self.auth = AuthStore(token_ttl_ms)
        self.auth.load((RowChange(*row) for row in read("auth", "kind, name, value")), int(now * 1000))
        alarms = [(kind, _unsigned(member)) for kind, member in read("alarm", "kind, member_id")]
        assert {kind for kind, _ in alarms} <= {rpc_pb2.NOSPACE, rpc_pb2.CORRUPT}, "an alarm of no kind"
        self.alarms = Alarms(alarms)
        self.v2: V2Tree[Any] = v2_tables.load(self.database.connection)
        execute("PRAGMA shrink_memory")  # the cache is full of pages that only a start reads

    def commit(self) -> None:
        """Write everything applied so far as one transaction."""
        self._persist_leases()
        self._persist_alarms()
        self._persist_auth()
        self._persist_v2()
        self.store.moments.persist()
        self.database.commit()
        self.store.moments.committed()
        self.store.forget_recent()

    @property
    def is_dirty(self) -> bool:
        """Whether a commit would write anything."""
        return self.database.is_dirty

    def close(self) -> None:
        """Close the database. Uncommitted changes are replayed from the log."""
        self.database.close()

    def _persist_leases(self) -> None:
        lessor = self.lessor
        later = self.database.later
        if lessor.dirty_leases:
            for lease_id in lessor.dirty_leases:
                lease = lessor.leases.get(lease_id)
                if lease is None:
                    later("DELETE FROM lease WHERE id = ?", lease_id)
                else:
                    row = (lease_id, lease.granted_ttl, lease.remaining_ttl)
                    later("INSERT OR REPLACE INTO lease VALUES (?, ?, ?, ?)", *checksummed(row))
            lessor.dirty_leases = set()
        renewals, is_all = lessor.drain_renewals()
        if is_all:
            later("DELETE FROM renewal WHERE id != ?", lineage.ROW_ID)
        if renewals:
            later("INSERT INTO renewal (leases, crc) VALUES (?, ?)", *checksummed((bytes(renewals),)))
        if lessor.dirty_keys:
            for key in lessor.dirty_keys:
                attached = lessor.lease_of.get(key)
                if attached is None:
                    later("DELETE FROM attachment WHERE key = ?", key)
                else:
                    later("INSERT OR REPLACE INTO attachment VALUES (?, ?, ?)", *checksummed((key, attached)))
            lessor.dirty_keys = set()

    def _persist_alarms(self) -> None:
        later = self.database.later
        for (kind, member_id), is_on in self.alarms.changes:
            if is_on:
                later("INSERT OR REPLACE INTO alarm VALUES (?, ?, ?)", *checksummed((int(kind), _signed(member_id))))
            else:
                later("DELETE FROM alarm WHERE member_id = ? AND kind = ?", _signed(member_id), kind)
        self.alarms.changes = []

    def _persist_auth(self) -> None:
        later = self.database.later
        for table, name, value in self.auth.changes:
            if value is None:
                later("DELETE FROM auth WHERE kind = ? AND name = ?", table, name)
            else:
                later("INSERT OR REPLACE INTO auth VALUES (?, ?, ?, ?)", *checksummed((table, name, value)))
        self.auth.changes = []

    def _persist_v2(self) -> None:
        if self.v2.new_changes:
            self.database.note_written(v2_tables.write(self.v2, self.database.later))


def _signed(number: int) -> int:
    """An unsigned 64-bit id as the signed integer that SQLite stores."""
    return number - (1 << 64) if number >> 63 else number


def _unsigned(number: int) -> int:
    return number & (1 << 64) - 1
