"""A member without its ring. Commands go straight to the applier, and a log of them survives restarts."""

from pathlib import Path
from typing import Any

from quorate.proto import rpc_pb2
from quorate.storage.machine.apply import Applier
from quorate.storage.machine.headers import OutOfSpace, failed
from quorate.storage.machine.state import State
from quorate.storage.mvcc.compaction import Compaction
from quorate.storage.read_requests import ReadHandler
from quorate.storage.reads.scans import DeferredAnswer, Scan
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.messages import Op, Origin, chunks_of, pack_chunk, pack_command

CLUSTER_ID = 14841639068965178418
MEMBER_ID = 10276657743932975437
ORIGIN = Origin(MEMBER_ID, 7, 0)
RESPONSES: dict[int, Any] = {
    Op.RANGE: rpc_pb2.RangeResponse,
    Op.PUT: rpc_pb2.PutResponse,
    Op.DELETE_RANGE: rpc_pb2.DeleteRangeResponse,
    Op.TXN: rpc_pb2.TxnResponse,
    Op.COMPACT: rpc_pb2.CompactionResponse,
    Op.LEASE_GRANT: rpc_pb2.LeaseGrantResponse,
    Op.LEASE_REVOKE: rpc_pb2.LeaseRevokeResponse,
    Op.LEASE_KEEP_ALIVE: rpc_pb2.LeaseKeepAliveResponse,
    Op.LEASE_TIME_TO_LIVE: rpc_pb2.LeaseTimeToLiveResponse,
    Op.LEASE_LEASES: rpc_pb2.LeaseLeasesResponse,
    Op.ALARM: rpc_pb2.AlarmResponse,
    Op.STATUS: rpc_pb2.StatusResponse,
    Op.HASH: rpc_pb2.HashResponse,
    Op.HASH_KV: rpc_pb2.HashKVResponse,
}


def command(op: int, request: Any = b"", identity: bytes = b"") -> bytes:
    """Pack a request, which is a message or its bytes."""
    return pack_command(op, request if isinstance(request, bytes) else request.SerializeToString(), identity)


class Member:
    """`apply` and `ask` return the response message, or raise CallFailed."""

    def __init__(self, path: Path, quota_bytes: int | None = None, term: int = 3) -> None:
        self.path = path
        self.quota_bytes = quota_bytes
        self.term = term
        self.now = 1000.0
        self.log: list[bytes] = []  # entry i has index i + 1
        self.open()

    def open(self) -> None:
        """Start, and replay the entries that the database does not contain."""
        self.state = State(self.path, 2, 300_000, self.now, self.quota_bytes)
        self.headers = self.state.headers
        self.headers.identify(CLUSTER_ID, MEMBER_ID)
        self.headers.reach_term(self.term)
        self.applier = Applier(self.state)
        self.reads = ReadHandler(self.state)
        self.compaction = Compaction(self.state.store)
        for index in range(self.state.database.marks.applied_index, len(self.log)):
            self._apply_entry(index)

    def restart(self) -> None:
        """Restart without the uncommitted changes, as after a crash."""
        self.state.close()
        self.open()

    def commit_and_restart(self) -> None:
        self.state.commit()
        self.restart()

    def close(self) -> None:
        self.state.close()

    def apply(self, op: int, request: Any, identity: bytes = b"") -> Any:
        (result,) = self.results([command(op, request, identity)])
        return _response(op, body_of(result))

    def results(self, commands: list[bytes], worker: int = 0) -> list[bytes]:
        """Apply packed commands as one entry, sent by an api worker or by storage itself."""
        self.log.append(pack_chunk(ORIGIN._replace(worker=worker), len(self.log), commands))
        return self._apply_entry(len(self.log) - 1)

    def apply_all(self, commands: list[bytes], worker: int = 0) -> list[bytes]:
        """The bodies of those results. A refused command has none."""
        return [b"" if result[0] else body_of(result) for result in self.results(commands, worker)]

    def read(self, op: int, request: Any, identity: bytes = b"") -> bytes | DeferredAnswer:
        """The body of the answer to a question, or the work that remains for it."""
        (chunk,) = chunks_of(pack_chunk(ORIGIN, 0, [command(op, request, identity)]))
        (result,) = self.reads.chunk(chunk)
        return result if isinstance(result, DeferredAnswer) else body_of(result)

    def ask(self, op: int, request: Any) -> Any:
        self.state.begin_turn(self.now)
        return _response(op, self.finish(self.read(op, request)))

    def finish(self, deferred: bytes | DeferredAnswer) -> bytes:
        """Do the work of the loop and of a reader thread, if an answer needs any."""
        if isinstance(deferred, bytes):
            return deferred
        if not isinstance(deferred.work, Scan):
            self.state.commit()
            read = deferred.work.read()
            assert isinstance(read, bytes)
            return read
        while not deferred.work.is_prepared:
            deferred.work.prepare()
        self.state.commit()
        body = deferred.work.read()
        return body if isinstance(body, bytes) else b"".join(body)

    def put(self, key: bytes, value: bytes = b"", **options: Any) -> rpc_pb2.PutResponse:
        return self.apply(Op.PUT, rpc_pb2.PutRequest(key=key, value=value, **options))

    def delete(self, key: bytes, range_end: bytes = b"", **options: Any) -> rpc_pb2.DeleteRangeResponse:
        request = rpc_pb2.DeleteRangeRequest(key=key, range_end=range_end, **options)
        return self.apply(Op.DELETE_RANGE, request)

    def range(self, key: bytes, range_end: bytes = b"", **options: Any) -> rpc_pb2.RangeResponse:
        request = rpc_pb2.RangeRequest(key=key, range_end=range_end, **options)
        return self.ask(Op.RANGE, request)

    def grant(self, lease_id: int, ttl: int) -> rpc_pb2.LeaseGrantResponse:
        return self.apply(Op.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=lease_id, TTL=ttl))

    def compact(self, revision: int, physical: bool = False) -> rpc_pb2.CompactionResponse:
        request = rpc_pb2.CompactionRequest(revision=revision, physical=physical)
        response: rpc_pb2.CompactionResponse = self.apply(Op.COMPACT, request)
        if physical:
            self.finish_compaction()
        return response

    def finish_compaction(self) -> None:
        while self.compaction.is_due:
            self.compaction.advance()

    def _apply_entry(self, index: int) -> list[bytes]:
        self.state.begin_turn(self.now)
        marks = self.state.database.marks
        assert marks.applied_index == index
        (chunk,) = chunks_of(self.log[index])
        results = self.applier.chunk(chunk)
        marks.applied_index = index + 1
        marks.applied_term = self.term
        return [failed(errors.NO_SPACE) if isinstance(each, OutOfSpace) else each for each in results]


def body_of(result: bytes) -> bytes:
    """The answer in a packed result. Raises CallFailed for an error."""
    error_id, body = result[0], result[5:]
    assert len(body) == int.from_bytes(result[1:5], "little")
    if error_id:
        raise CallFailed(errors.by_id(error_id))
    return body


def _response(op: int, body: bytes) -> Any:
    return RESPONSES[op].FromString(body) if op in RESPONSES else body
