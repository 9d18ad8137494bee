"""The changes of an import: found by comparing a file with the store, and written in guarded transactions.

Each transaction requires its keys to be as they were at the comparison. So an import overwrites no concurrent change
unseen, and an interrupted one is completed by running it again. Deletions come last.

A file that names its revision is also compared with the time since then. A *newer* key was written or deleted after
the file was made, so the file would revert somebody's change. A revision above the store's is of another history, and
shows no key to be older than the file.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field
from typing import Final, Literal, NamedTuple, Protocol

from quorate.keyfiles import bulk
from quorate.keyfiles.documents import BadFile
from quorate.keyfiles.reading import FileEntry, KeyFile, shown
from quorate.proto.kv_pb2 import KeyValue
from quorate.proto.rpc_pb2 import RangeRequest, RequestOp, TxnRequest, TxnResponse
from quorate.wire.errors import COMPACTED, Code

TXN_BYTES: Final = 512 * 1024  # a member accepts 1.5 MiB by default
OPERATION_BYTES: Final = 32  # around a key and its value
NO_REVISION: Final = -1  # a transaction that requires it is checked by the server and changes nothing
NAMED_MAX: Final = 5  # keys in a sentence

Newer = Literal["keep", "overwrite"]


class TooLarge(Exception):
    """The members refuse the size of a request. The text is theirs."""


def raise_if_too_large(code: int, text: str) -> None:
    """Raise TooLarge if this error of a call refuses its size."""
    if code in (Code.INVALID_ARGUMENT, Code.RESOURCE_EXHAUSTED) and "large" in text:
        raise TooLarge(text) from None


class Outdated(Exception):
    """The file would overwrite or delete newer keys, and the caller has not decided about them."""


class KeyChanged(Exception):
    """A key was changed after the comparison."""

    def __init__(self, key: bytes) -> None:
        super().__init__(f"somebody else changed {shown(key)} during the import")


class KeyStore(Protocol):
    """The store, with the rights of the importing user. Its own errors pass through; a refused size is TooLarge."""

    writes_max: int  # keys in a transaction
    reads_max: int

    async def count(self, prefix: bytes) -> tuple[int, int]:
        """The number of keys below a prefix, and the current revision."""

    def below(self, prefix: bytes, revision: int) -> AsyncIterator[Sequence[KeyValue]]:
        """The pairs below a prefix, in pieces."""

    async def read(self, request: TxnRequest) -> TxnResponse:
        """Run a transaction that only reads."""

    async def write(self, request: TxnRequest) -> TxnResponse:
        """Run a transaction, at most once."""

    def progress(self, label: str, total: int) -> AbstractContextManager[Callable[[int], None]]:
        """A function that is told the number of further finished steps."""


class KeyWrite(NamedTuple):
    """One key to write, or without an entry to delete."""

    key: bytes
    entry: FileEntry | None
    mod_revision: int  # at the comparison; 0 if the key did not exist

    @property
    def kind(self) -> str:
        return "deleted" if self.entry is None else "changed" if self.mod_revision else "added"

    @property
    def size(self) -> int:
        """Bytes in a transaction, which names the key twice."""
        return 2 * len(self.key) + (len(self.entry.value) if self.entry else 0) + OPERATION_BYTES


@dataclass(repr=False)  # asyncio.run formats the result of its task, which would double the memory
class ImportPlan:
    """The differences between a file and the store."""

    changes: list[KeyWrite] = field(default_factory=list)
    revision: int = 0  # of the comparison
    unchanged: int = 0
    leased: int = 0  # keys that are left out because of a lease, in the file or in the store
    replaced_bytes: int = 0  # of the stored values that are overwritten or deleted
    replaces_leased: bool = False
    newer: set[bytes] = field(default_factory=set)  # keys that differ and were written or deleted after the file
    is_age_estimated: bool = False  # `newer` is relative to the newest key of the file
    warnings: list[str] = field(default_factory=list)
    written: list[int] = field(default_factory=list)  # the revision of each transaction so far
    done: int = 0  # changes in them

    @property
    def revision_before(self) -> int:
        """The last revision that is known to have none of the changes."""
        return self.written[0] - 1 if self.written else self.revision


async def compare(keys: KeyStore, file: KeyFile, prune: bytes | None, leased: bool) -> ImportPlan:
    """Compare a file with the store. Other keys below `prune` are to be deleted. Keys on leases count if `leased`."""
    plan, missing = ImportPlan(), dict(file.entries)

    def note(key: bytes, entry: FileEntry | None, pair: KeyValue | None) -> None:
        if not leased and ((entry and entry.is_leased) or (pair and pair.lease)):
            plan.leased += 1
        elif entry and pair and entry.value == pair.value and not pair.lease:
            plan.unchanged += 1
        else:
            plan.changes.append(KeyWrite(key, entry, pair.mod_revision if pair else 0))
            if pair:
                plan.replaced_bytes += len(pair.value)
                plan.replaces_leased |= pair.lease != 0

    if prune is None:  # reading only the file's keys needs no permission for others
        with keys.progress("Comparing", len(missing)) as advance:
            for batch in batches((KeyWrite(key, entry, 0) for key, entry in file.entries.items()), keys.reads_max):
                with _naming_line(batch):
                    pairs, plan.revision = await _stored(keys, batch, plan.revision)
                for pair in pairs:
                    note(pair.key, missing.pop(pair.key), pair)
                advance(len(batch))
    else:
        total, plan.revision = await keys.count(prune)
        with keys.progress("Comparing", total) as advance:
            async for piece in keys.below(prune, plan.revision):
                for pair in piece:
                    note(pair.key, missing.pop(pair.key, None), pair)
                advance(len(piece))
    for key, entry in missing.items():
        note(key, entry, None)
    plan.changes.sort(key=lambda change: change.key)  # two stable sorts need no tuple for each key
    plan.changes.sort(key=lambda change: change.entry is None)
    return plan


async def changed_since(keys: KeyStore, plan: ImportPlan, revision: int) -> tuple[list[KeyWrite], list[KeyWrite]]:
    """The changes whose keys were written or deleted after a revision, and those for which a compaction hides it."""
    found = [change for change in plan.changes if change.mod_revision > revision]
    added = [change for change in plan.changes if not change.mod_revision and revision < plan.revision]
    with keys.progress("Checking the history", len(added)) as advance:
        for batch in batches(added, keys.writes_max):
            try:
                pairs, _ = await _stored(keys, batch, revision, keys_only=True)
            except Exception as error:  # each kind of `KeyStore` has errors of its own, but all have etcd's text
                if COMPACTED.text not in str(error):
                    raise
                return found, added
            existed = {pair.key for pair in pairs}
            found += [change for change in batch if change.key in existed]
            advance(len(batch))
    return found, []


async def review(keys: KeyStore, file: KeyFile, plan: ImportPlan, newer: Newer | None) -> None:
    """Find the newer keys, drop their changes if they are to be kept, and warn of all that the file may not mean."""
    plan.warnings += file.warnings
    found, hidden = await changed_since(keys, plan, file.revision) if file.revision else ([], [])
    plan.newer = {change.key for change in found}
    plan.is_age_estimated = file.revision != file.stated_revision
    if newer == "keep":
        plan.changes = [change for change in plan.changes if change.key not in plan.newer]
    foreign = f"the file has revision {file.revision} and the store only {plan.revision}, as after a restore"
    sentences = {
        f"Keys that are changed or deleted, and may be newer than the file ({foreign})": [
            change for change in plan.changes if change.mod_revision and file.revision > plan.revision
        ],
        "Keys that were changed after the file was made, and are kept": found * (newer == "keep"),
        "Keys that were written after the file was made, and are reverted": _lost(plan) * (newer == "overwrite"),
        "Keys that were deleted after the file was made, and come back": [
            change for change in found if not change.mod_revision and newer != "keep"
        ],
        "Keys that are added, and may have been deleted after the file was made (the history is compacted)": hidden,
        "Keys that are deleted, though only an export shows that it is whole": [
            change for change in plan.changes if change.entry is None and file.prefix is None
        ],
    }
    plan.warnings += [f"{sentence}: {_listed(named)}." for sentence, named in sentences.items() if named]


def check_newer(plan: ImportPlan, flag: str) -> None:
    """Outdated if the plan loses a value that is newer than the file. `flag` is the caller's spelling of an option."""
    if lost := _lost(plan):
        cure = f"add `{flag % 'newer'}=keep` to import only the other keys, or `{flag % 'newer'}=overwrite`"
        if plan.is_age_estimated:
            cure += (
                "; the file's age is estimated from its highest mod_revision, so a key removed from it may count too"
            )
        raise Outdated(f"these keys were written after the file was made: {_listed(lost)}; {cure}")


def _lost(plan: ImportPlan) -> list[KeyWrite]:
    return [change for change in plan.changes if change.mod_revision and change.key in plan.newer]


def _listed(changes: Sequence[KeyWrite]) -> str:
    more = f" and {len(changes) - NAMED_MAX} more" if len(changes) > NAMED_MAX else ""
    return ", ".join(shown(change.key) for change in changes[:NAMED_MAX]) + more


def batches(changes: Iterable[KeyWrite], ops_max: int) -> Iterator[list[KeyWrite]]:
    """Split changes into transactions. A change above the limit of bytes has one of its own."""
    return bulk.batches(changes, lambda change: change.size, ops_max, TXN_BYTES)


async def dry_run(keys: KeyStore, all_batches: Sequence[list[KeyWrite]], has_user: bool) -> None:
    """Raise what would stop the import halfway: a request that is too large, or a missing permission."""
    if len(all_batches) < 2:  # one transaction is whole by itself
        return
    largest = max(all_batches, key=lambda batch: sum(change.size for change in batch))
    with keys.progress("Checking", len(all_batches)) as advance:
        for batch in all_batches:
            if has_user or batch is largest or batch is all_batches[0]:
                request = _transaction(batch, with_values=batch is largest)
                request.compare[0].mod_revision = NO_REVISION
                with _naming_line(batch):
                    await keys.write(request)
            advance(1)


async def write(keys: KeyStore, plan: ImportPlan, all_batches: Sequence[list[KeyWrite]]) -> None:
    """Write all transactions. After Overtaken or any other error, the plan says how far the import came."""
    with keys.progress("Importing", len(plan.changes)) as advance:
        for batch in all_batches:
            with _naming_line(batch):
                answer = await keys.write(_transaction(batch, with_values=True))
            if not answer.succeeded:
                pairs, _ = await _stored(keys, batch, 0, keys_only=True)
                now = {pair.key: pair.mod_revision for pair in pairs}
                raise KeyChanged(next((one for one in batch if now.get(one.key, 0) != one.mod_revision), batch[0]).key)
            plan.written.append(answer.header.revision)
            plan.done += len(batch)
            advance(len(batch))


async def _stored(
    keys: KeyStore, batch: list[KeyWrite], revision: int, keys_only: bool = False
) -> tuple[list[KeyValue], int]:
    """The pairs of those keys that exist at a revision, and that revision. 0 is the current one."""
    reads = (RangeRequest(key=change.key, revision=revision, keys_only=keys_only) for change in batch)
    answer = await keys.read(TxnRequest(success=[RequestOp(request_range=read) for read in reads]))
    return [pair for one in answer.responses for pair in one.response_range.kvs], revision or answer.header.revision


def _transaction(batch: list[KeyWrite], with_values: bool) -> TxnRequest:
    return bulk.guarded(
        bulk.Write(key, None if entry is None else entry.value if with_values else b"", mod_revision)
        for key, entry, mod_revision in batch
    )


@contextmanager
def _naming_line(batch: list[KeyWrite]) -> Iterator[None]:
    """Turn the refusal of a request's size into BadFile for its largest entry."""
    try:
        yield
    except TooLarge as error:
        key, entry, _ = max(batch, key=lambda change: change.size)
        line, size = (entry.line, len(key) + len(entry.value)) if entry else (1, len(key))
        raise BadFile(line, f"{shown(key)} has {size} bytes, see --max-request-bytes: {error}") from None
