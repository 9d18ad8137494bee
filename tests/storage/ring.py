"""The loop of storage over real sockets, with fake neighbours."""

import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from harness import deadlines
from quorate.node import logs
from quorate.proto import rpc_pb2
from quorate.storage.machine.state import State
from quorate.storage.service import StorageService
from quorate.wire import system
from quorate.wire.messages import (
    ENTRY,
    START,
    AppliedKind,
    Kind,
    Op,
    Origin,
    Part,
    RoleReport,
    pack_chunk,
    unpack_results,
)
from quorate.wire.sockets import Address, Endpoint
from tests.storage.member import command
from tests.wire.sides import STORAGE, Side

CLUSTER_ID, MEMBER_ID = 11, 22


class Ring:
    """Storage and its neighbours; the test runs each turn."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.neighbours: list[Side] = []
        self.index = 0
        self.quota_bytes: int | None = None
        self.compaction = ("periodic", "0")
        self.corrupt_check_ms = 0
        self.defrag_megabytes = 0
        self.backup_to = ""
        self.start_storage()
        self.consensus = self.neighbour(Address(Part.CONSENSUS))
        self.watch = self.neighbour(Address(Part.WATCH))
        self.api = self.neighbour(Address(Part.API))
        self.until(self.all_have_met)
        self.start()

    def neighbour(self, address: Address) -> Side:
        self.neighbours.append(Side(self.directory, address, STORAGE))
        return self.neighbours[-1]

    def start_storage(self) -> None:
        settings = SimpleNamespace(
            election_timeout=1000,
            api_workers=1,
            backup_to=self.backup_to,
            auto_compaction_mode=self.compaction[0],
            auto_compaction_retention=self.compaction[1],
            corrupt_check_time=self.corrupt_check_ms,
            compact_hash_check_time=60_000,
            warning_apply_duration=10_000,
            bootstrap_defrag_threshold_megabytes=self.defrag_megabytes,
            feature_enabled=lambda _name: False,
        )
        self.state = State(self.directory / "db", 2, 300_000, time.monotonic(), self.quota_bytes)
        self.endpoint = Endpoint(self.directory, STORAGE)
        self.service = StorageService(self.state, self.endpoint, settings, system.clock, logs.named("storage"))

    def stop_storage(self) -> None:
        """Stop as in a crash: nothing more is written."""
        self.service.close()
        self.endpoint.close()
        self.state.close()

    def start_storage_again(self) -> None:
        """Start a stopped storage, and wait until all neighbours have its new hello."""
        for each in self.neighbours:
            each.opened = []
        self.start_storage()
        self.until(self.all_have_met)

    def start(self, leader: bool = True) -> None:
        self.consensus.channel.send(Kind.START, START.pack(CLUSTER_ID, MEMBER_ID, 1, self.index))
        role = RoleReport(CLUSTER_ID, MEMBER_ID, 5, MEMBER_ID if leader else 33, self.index, leader, False)
        self.consensus.channel.send(Kind.ROLE, role.pack())

    def all_have_met(self) -> bool:
        channels = self.endpoint.channels.values()
        return len(channels) == 3 and all(each.opened for each in channels) and all(n.opened for n in self.neighbours)

    @property
    def origin(self) -> Origin:
        return Origin(MEMBER_ID, self.api.endpoint.incarnation, 0)

    def entry(self, *commands: bytes, number: int = 0, origin: Origin | None = None, index: int | None = None) -> None:
        self.index = self.index + 1 if index is None else index
        payload = pack_chunk(origin or self.origin, number, list(commands))
        self.consensus.channel.send(Kind.ENTRY, ENTRY.pack(self.index, 5, AppliedKind.BATCH), payload)

    def read(self, *commands: bytes, number: int = 0, kind: Kind = Kind.READ) -> None:
        sender = self.consensus if kind is Kind.READ else self.api
        sender.channel.send(kind, pack_chunk(self.origin, number, list(commands)))

    def until(self, condition: Callable[[], Any], seconds: float = 10.0) -> None:
        deadline = time.monotonic() + seconds
        while not condition():
            deadlines.check(deadline)
            for each in self.neighbours:
                each.turn()
            self.service.turn(1)

    def results(self, count: int = 1) -> list[tuple[int, int, int, list[tuple[int, bytes]]]]:
        """The next `count` RESULTS messages."""
        self.until(lambda: len(self.api.of(Kind.RESULTS)) >= count)
        heard = [unpack_results(body) for body in self.api.of(Kind.RESULTS)]
        self.api.received = []
        return heard

    def apply(self, *commands: bytes) -> None:
        """Send an entry and wait for its answer."""
        self.entry(*commands)
        self.results()

    def result(self) -> tuple[int, bytes]:
        """The error id and the body of the only answer."""
        ((*_, [result]),) = self.results()
        return result

    def received(self, neighbour: Side, kind: Kind) -> list[bytes]:
        """The messages of this kind, once the neighbour has one."""
        self.until(lambda: neighbour.of(kind))
        return neighbour.of(kind)

    def snapshot(self) -> bytes:
        """Request a snapshot. Returns the message that announces it."""
        self.consensus.channel.send(Kind.SNAPSHOT_REQUEST)
        (body,) = self.received(self.consensus, Kind.SNAPSHOT_READY)
        return body

    def compact(self, revision: int) -> None:
        """Compact, and wait until the records are deleted from the disk."""
        self.apply(compaction(revision))
        self.read(command(Op.COMPACTED, revision.to_bytes(8, "little")), number=5, kind=Kind.LOCAL)
        assert [(5, 0)] == [(number, first) for number, _, first, _ in self.results()]

    def free_many_pages(self, value_bytes: int = 2000) -> None:
        """Write a thousand versions of ten keys, and compact them."""
        for number in range(10):
            self.entry(*[put(b"k%d" % number, b"v" * value_bytes)] * 100)
        self.results(10)
        self.compact(self.state.store.revision)

    def close(self) -> None:
        self.stop_storage()
        for each in self.neighbours:
            each.endpoint.close()


def put(key: bytes, value: bytes = b"v", **options: Any) -> bytes:
    return command(Op.PUT, rpc_pb2.PutRequest(key=key, value=value, **options))


def get(key: bytes, range_end: bytes = b"", **options: Any) -> bytes:
    return command(Op.RANGE, rpc_pb2.RangeRequest(key=key, range_end=range_end, **options))


def grant(lease_id: int, ttl: int = 600) -> bytes:
    return command(Op.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=lease_id, TTL=ttl))


def compaction(revision: int) -> bytes:
    return command(Op.COMPACT, rpc_pb2.CompactionRequest(revision=revision))


def fill_disk(state: State) -> None:
    """Keep the database from growing."""
    (pages,) = state.database.connection.execute("PRAGMA page_count").fetchone()
    state.database.connection.execute(f"PRAGMA max_page_count = {pages}")
