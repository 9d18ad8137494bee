"""The changes of an import: found by comparing a file with the store, and written in guarded transactions.

Each transaction requires its keys to be as they were at the comparison. So an import overwrites no concurrent change
unseen, and an interrupted one is completed by running it again. Deletions come last.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import INVALID_ARGUMENT, RESOURCE_EXHAUSTED, EtcdError
from quorate.ctl.failures import Failure
from quorate.ctl.keyfiles import stored
from quorate.ctl.keyfiles.documents import BadFile
from quorate.ctl.keyfiles.reading import Entry, KeyFile, shown
from quorate.ctl.output.progress import progress_bar
from quorate.proto.kv_pb2 import KeyValue
from quorate.proto.rpc_pb2 import Compare, TxnRequest

TXN_BYTES: Final = 512 * 1024  # a member accepts 1.5 MiB by default
OPERATION_BYTES: Final = 32  # around a key and its value
NO_REVISION: Final = -1  # a transaction that requires it is checked by the server and changes nothing


class Change(NamedTuple):
    """One key to write, or without an entry to delete."""

    key: bytes
    entry: Entry | None
    mod_revision: int  # at the comparison; 0 if the key did not exist

    @property
    def kind(self) -> str:
        return "deleted" if self.entry is None else "changed" if self.mod_revision else "added"

    @property
    def size(self) -> int:
        """Bytes in a transaction, which names the key twice."""
        return 2 * len(self.key) + (len(self.entry.value) if self.entry else 0) + OPERATION_BYTES


@dataclass
class Plan:
    """The differences between a file and the store."""

    changes: list[Change] = field(default_factory=list)
    revision: int = 0  # of the comparison
    unchanged: int = 0
    leased: int = 0  # keys that are left out because of a lease, in the file or in the store
    replaced_bytes: int = 0  # of the stored values that are overwritten or deleted
    replaces_leased: bool = False


async def compare(connection: Connection, file: KeyFile, prune: bytes | None, leased: bool, ops_max: int) -> Plan:
    """Compare a file with the store. Other keys below `prune` are to be deleted. Keys on leases count if `leased`."""
    plan, missing = Plan(), dict(file.entries)

    def note(key: bytes, entry: Entry | None, pair: KeyValue | None) -> None:
        if not leased and ((entry and entry.is_leased) or (pair and pair.lease)):
            plan.leased += 1
        elif entry and pair and entry.value == pair.value and not pair.lease:
            plan.unchanged += 1
        else:
            plan.changes.append(Change(key, entry, pair.mod_revision if pair else 0))
            if pair:
                plan.replaced_bytes += len(pair.value)
                plan.replaces_leased |= pair.lease != 0

    if prune is None:  # reading only the file's keys needs no permission for others
        with progress_bar("Comparing", len(missing)) as advance:
            for batch in batches([Change(key, entry, 0) for key, entry in missing.items()], ops_max):
                with _naming_line(batch):
                    pairs, plan.revision = await stored.each(connection, [each.key for each in batch], plan.revision)
                for pair in pairs:
                    note(pair.key, missing.pop(pair.key), pair)
                advance(len(batch))
    else:
        total, plan.revision = await stored.count(connection, prune)
        with progress_bar("Comparing", total) as advance:
            async for piece in stored.below(connection, prune, plan.revision):
                for pair in piece:
                    note(pair.key, missing.pop(pair.key, None), pair)
                advance(len(piece))
    for key, entry in missing.items():
        note(key, entry, None)
    plan.changes.sort(key=lambda change: (change.entry is None, change.key))
    return plan


def batches(changes: Iterable[Change], ops_max: int) -> list[list[Change]]:
    """Split changes into transactions. A change above the limit of bytes has one of its own."""
    found: list[list[Change]] = []
    room = 0
    for change in changes:
        if not found or len(found[-1]) == ops_max or room < change.size:
            found.append([])
            room = TXN_BYTES
        found[-1].append(change)
        room -= change.size
    return found


async def rehearse(connection: Connection, all_batches: Sequence[list[Change]], has_user: bool) -> None:
    """Raise what would stop the import halfway: a request that is too large, or a missing permission."""
    largest = max(all_batches, key=lambda batch: sum(change.size for change in batch))
    with progress_bar("Checking", len(all_batches)) as advance:
        for batch in all_batches:
            if has_user or batch is largest or batch is all_batches[0]:
                request = _transaction(batch, with_values=batch is largest)
                request.compare[0].mod_revision = NO_REVISION
                with _naming_line(batch):
                    await connection.call(methods.TXN, request)
            advance(1)


async def write(connection: Connection, batch: list[Change]) -> int:
    """Write one transaction and return its revision. Failure if one of its keys was changed since the comparison."""
    with _naming_line(batch):
        answer = await connection.call(methods.TXN, _transaction(batch, with_values=True))
    if answer.succeeded:
        return answer.header.revision
    pairs, _ = await stored.each(connection, [change.key for change in batch], 0)
    now = {pair.key: pair.mod_revision for pair in pairs}
    key = next((change.key for change in batch if now.get(change.key, 0) != change.mod_revision), batch[0].key)
    raise Failure(f"somebody else changed {shown(key)} during the import")


def _transaction(batch: list[Change], with_values: bool) -> TxnRequest:
    request = TxnRequest()
    for key, entry, mod_revision in batch:
        request.compare.add(key=key, target=Compare.MOD, mod_revision=mod_revision)
        operation = request.success.add()
        if entry is None:
            operation.request_delete_range.key = key
        else:
            operation.request_put.key, operation.request_put.value = key, entry.value if with_values else b""
    return request


@contextmanager
def _naming_line(batch: list[Change]) -> Iterator[None]:
    """Turn the refusal of a request's size into BadFile for its largest entry."""
    try:
        yield
    except EtcdError as error:
        key, entry, _ = max(batch, key=lambda change: change.size)
        if entry is None or error.code not in (INVALID_ARGUMENT, RESOURCE_EXHAUSTED) or "large" not in error.text:
            raise
        size = len(key) + len(entry.value)
        raise BadFile(entry.line, f"{shown(key)} has {size} bytes, see --max-request-bytes: {error.text}") from None
