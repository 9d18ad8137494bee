"""A consensus and a storage of one member on real local sockets, in the event loop of the test.

Consensus orders at once; storage is the dictionary of `FakeCalls`. Each can be stopped and started again. As with the
real ones, the next storage gets a replay of all ordered commands, and reads from the meantime are lost.
"""

import asyncio
import socket
import threading
from contextlib import suppress
from pathlib import Path

from google.protobuf.message import Message

from harness.fakes.calls import FakeCalls
from quorate.proto import rpc_pb2
from quorate.wire import errors, messages
from quorate.wire.backups import unpack_order
from quorate.wire.errors import EtcdError
from quorate.wire.identity import AuthState, Caller
from quorate.wire.messages import Chunk, ClusterOp, Kind, Op, Part, RoleReport
from quorate.wire.sockets import Address, Channel, Endpoint

LEADER = RoleReport(
    cluster_id=14841639068965178418,
    member_id=10276657743932975437,
    term=2,
    leader_id=10276657743932975437,
    commit_index=5,
    is_leader=True,
    is_learner=False,
)


class FakeRing:
    """Attributes may be changed between calls: `role`, `refuse`, `holds`, `drops_reads`."""

    def __init__(self, run_directory: Path) -> None:
        self.run_directory = run_directory
        self.role = LEADER
        self.store = FakeCalls()
        self.refuse: EtcdError | None = None  # if set, consensus refuses every chunk with it
        self.holds = False  # if set, storage keeps its answers until `release`
        self.version = "3.6.0"  # of the cluster
        self.auth = AuthState(False, 1)
        self.tokens: dict[str, str] = {}  # token: user, used once auth is on
        self.new_tokens: dict[str, str] = {}  # tokens that storage knows only after it has applied the ordered commands
        self.identities: list[bytes] = []  # one for each command that reached storage
        self.read_error: EtcdError | None = None  # if set, storage answers every range with it
        self.permits_direct_reads = False  # storage answers linearizable reads that skip consensus
        self.is_silent = False  # consensus drops its requests, as if it had no leader
        self.dropped: list[tuple[int, ...]] = []  # the places of answers that the worker no longer wants
        self.unanswered: list[tuple[int, int, int]] | None = None  # if set, the test answers by `send_part`
        self.part_bytes = 0  # storage sends its answers in parts of this size, the first part twice
        self.backup: bytes | None = None  # the stream that storage sends for a snapshot; None: it refuses
        self.seen: list[tuple[int, int]] = []  # (message kind, op) of each command that reached storage
        self.chunks: list[int] = []  # number of commands in each chunk that reached storage
        self.proposed: list[bytes] = []  # chunks of writes that arrived while consensus was silent
        self.cluster_ops: list[int] = []  # of the calls that reached consensus
        self.wanted: list[bytes] = []  # the answers to `ask_wanted`
        self.rooms: dict[tuple[int, ...], int] = {}  # the last RESULT_ROOM of each place
        self.answers_tokens = False  # also while `unanswered` collects the other requests
        self._held: list[tuple[Chunk, list[bytes]]] = []
        self._unapplied: list[bytes] = []  # ordered while storage was down
        self._consensus: Endpoint | None = None
        self._storage: Endpoint | None = None
        self.start_consensus()
        self.start_storage()

    def start_consensus(self) -> None:
        self._consensus = self._started(Part.CONSENSUS)

    def start_storage(self) -> None:
        self._storage = self._started(Part.STORAGE)

    def stop_consensus(self) -> None:
        self._stop(self._consensus)
        self._consensus = None

    def stop_storage(self) -> None:
        self._held.clear()
        self._stop(self._storage)
        self._storage = None

    def close(self) -> None:
        if self._consensus is not None:
            self.stop_consensus()
        if self._storage is not None:
            self.stop_storage()

    @property
    def is_connected(self) -> bool:
        """Whether both parts have opened their channels. The worker opens its ends first; a message that is queued
        between the two moments is dropped.
        """
        parts = (self._consensus, self._storage)
        return all(part is not None and all(side.opened for side in part.channels.values()) for part in parts)

    def say_role(self, role: RoleReport) -> None:
        """Announce a change of role to the workers."""
        self.role = role
        _send_to_workers(self._consensus, Kind.ROLE, role.pack())

    def say_auth(self, enabled: bool, revision: int) -> None:
        """Announce a change of users or roles to the workers."""
        self.auth = AuthState(enabled, revision)
        _send_to_workers(self._storage, Kind.AUTH, self.auth.pack())

    def say_direct_reads(self, are_permitted: bool) -> None:
        """Announce to the workers whether linearizable reads may skip consensus."""
        _send_to_workers(self._storage, Kind.DIRECT, b"\1" if are_permitted else b"\0")

    def ask_wanted(self, chunk: bytes) -> None:
        """Ask the workers which commands of a chunk are still awaited."""
        _send_to_workers(self._consensus, Kind.WANTED, chunk[: messages.CHUNK.size])

    def commit(self, chunk: bytes) -> None:
        """Pass a chunk of writes to storage."""
        self._apply(Kind.PROPOSE, chunk)

    def release(self) -> None:
        """Send the held answers."""
        self.holds = False
        for chunk, results in self._held:
            self._answer(chunk, results)
        self._held.clear()

    @property
    def held(self) -> int:
        """Number of commands whose answers are held."""
        return sum(len(results) for _, results in self._held)

    # Processes

    def _started(self, part: Part) -> Endpoint:
        endpoint = Endpoint(self.run_directory, Address(part))

        def hello() -> bytes:
            return self.auth.pack() if part is Part.STORAGE else b""

        endpoint.accept(lambda address: hello if address.part is Part.API else None)

        def when_opened(channel: Channel, _hello: bytes) -> None:
            if part is Part.CONSENSUS:
                channel.send(Kind.ROLE, self.role.pack())
            else:
                channel.send(Kind.AUTH, self.auth.pack())
                unapplied, self._unapplied = self._unapplied, []
                for payload in unapplied:
                    self._apply(Kind.PROPOSE, payload)
            endpoint.flush()

        def on_readable() -> None:
            while batches := endpoint.receive():
                for channel, said in batches:
                    for kind, body in said:
                        if part is Part.CONSENSUS:
                            self._order(channel, kind, body)
                        elif kind == Kind.DIRECT_READ and not self.permits_direct_reads:
                            for chunk in messages.chunks_of(body):
                                refusal = messages.DIRECT_REFUSED.pack(chunk.number, chunk.origin.incarnation)
                                channel.send(Kind.DIRECT_READ, refusal)
                        elif kind == Kind.DROP_RESULT:
                            self.dropped.append(messages.RESULT_PART.unpack(body)[:3])
                        elif kind == Kind.RESULT_ROOM:
                            *place, room_bytes = messages.RESULT_BYTES.unpack(body)
                            self.rooms[tuple(place)] = room_bytes
                        elif kind in (Kind.READ, Kind.LOCAL, Kind.PROPOSE, Kind.DIRECT_READ):
                            self._apply(kind, body)
            endpoint.flush()

        endpoint.when_opened(when_opened)
        endpoint.connect(Address(Part.API), hello)
        loop = asyncio.get_running_loop()
        loop.add_reader(endpoint.fileno(), on_readable)
        loop.call_soon(lambda: on_readable() if not endpoint.context.closed else None)
        return endpoint

    def _stop(self, endpoint: Endpoint | None) -> None:
        assert endpoint is not None, "it runs"
        asyncio.get_running_loop().remove_reader(endpoint.fileno())
        endpoint.close()

    # Consensus

    def _order(self, channel: Channel, kind: int, body: bytes) -> None:
        if kind == Kind.METRICS_READ:
            channel.send(Kind.METRICS, body, b"# TYPE etcd_server_has_leader gauge\netcd_server_has_leader 1\n")
            return
        if kind == Kind.CLUSTER_CALL:
            self._reply(channel, body)
            return
        if kind == Kind.WANTED:
            self.wanted.append(body)
            return
        if self.is_silent:
            self.proposed += [body] * (kind == Kind.PROPOSE)
            return
        if self.refuse is not None:
            for chunk in messages.chunks_of(body):
                refusal = messages.REFUSE.pack(chunk.number, chunk.origin.incarnation, self.refuse.id)
                channel.send(Kind.REFUSE, refusal)
        elif self._storage is not None and any(side.opened for side in self._storage.channels.values()):
            self._apply(kind, body)
        elif kind == Kind.PROPOSE:
            self._unapplied.append(body)

    def _reply(self, channel: Channel, body: bytes) -> None:
        number, op = messages.CLUSTER_CALL.unpack_from(body)
        self.cluster_ops.append(op)
        answer: Message
        if op == ClusterOp.STATUS:
            answer = rpc_pb2.StatusResponse(
                leader=self.role.leader_id,
                raftIndex=9,
                raftTerm=self.role.term,
                isLearner=self.role.is_learner,
                errors=[] if self.role.leader_id else [errors.NO_LEADER.text],
            )
        elif op == ClusterOp.MEMBER_LIST:
            member = rpc_pb2.Member(ID=self.role.member_id, name="default", peerURLs=["http://localhost:2380"])
            answer = rpc_pb2.MemberListResponse(members=[member])
        elif op == ClusterOp.VERSION:
            answer = rpc_pb2.DowngradeResponse(version=self.version)
        else:
            return
        channel.send(Kind.CLUSTER_REPLY, messages.CLUSTER_REPLY.pack(number, 0), answer.SerializeToString())

    # Storage

    def _apply(self, kind: int, payload: bytes) -> None:
        for chunk in messages.chunks_of(payload):
            results = []
            for op, identity, body in messages.commands_of(chunk.commands):
                self.seen.append((kind, op))
                self.identities.append(identity)
                results.append(self._token(kind, body) if op == Op.TOKEN else self._result(op, body))
            self.chunks.append(len(results))
            if self.holds:
                self._held.append((chunk, results))
            else:
                self._answer(chunk, results)

    def _token(self, kind: int, body: bytes) -> bytes:
        known = self.tokens if kind == Kind.LOCAL else self.tokens | self.new_tokens
        if not self.auth.enabled:
            return messages.pack_result(0, b"")
        name = known.get(body.decode())
        if name is None:
            return messages.pack_result(errors.INVALID_AUTH_TOKEN.id, b"")
        return messages.pack_result(0, Caller(name, self.auth.revision).pack())

    def _result(self, op: int, body: bytes) -> bytes:
        store = self.store
        match op:
            case Op.PUT:
                answer = store.put(body)
            case Op.RANGE if self.read_error is not None:
                return messages.pack_result(self.read_error.id, b"")
            case Op.RANGE:
                answer = store.range(body)
            case Op.DELETE_RANGE:
                answer = store.delete_range(body)
            case Op.TXN:
                answer = store.txn(body)
            case Op.STATUS:
                answer = rpc_pb2.StatusResponse(header=store.header(), dbSize=4096).SerializeToString()
            case Op.BACKUP:
                answer = b"cannot read" if self.backup is None else b""
                if self.backup is not None:
                    threading.Thread(target=_send, args=(unpack_order(body)[0], self.backup)).start()
            case _:
                answer = b""
        return messages.pack_result(0, answer)

    def _answer(self, chunk: Chunk, results: list[bytes]) -> None:
        assert self._storage is not None
        channel = self._storage.channels.get(Address(Part.API, chunk.origin.worker))
        if self.unanswered is not None and not (self.answers_tokens and self.seen[-1][1] == Op.TOKEN):
            self.unanswered += [(chunk.number, chunk.origin.incarnation, at) for at in range(len(results))]
        elif channel is not None and self.part_bytes:
            for position, result in enumerate(results):
                self._send_parts(channel, (chunk.number, chunk.origin.incarnation, position), result)
        elif channel is not None:
            body = messages.pack_results(chunk.number, chunk.origin.incarnation, 0, results)
            channel.send(Kind.RESULTS, body)
        asyncio.get_running_loop().call_soon(self._flush_storage)

    def send_part(self, place: tuple[int, int, int], marks: int, part: bytes) -> None:
        self.send_to_worker(Kind.RESULT_PART, messages.RESULT_PART.pack(*place, marks) + part)

    def send_to_worker(self, kind: Kind, body: bytes) -> None:
        """Send a message of storage."""
        assert self._storage is not None
        self._storage.channels[Address(Part.API)].send(kind, body)
        self._flush_storage()

    def _send_parts(self, channel: Channel, place: tuple[int, int, int], result: bytes) -> None:
        body, size = result[messages.RESULT.size :], self.part_bytes
        pieces = [body[at : at + size] for at in range(0, len(body), size)]
        channel.send(Kind.RESULT_PART, messages.RESULT_PART.pack(*place, messages.FIRST_PART), pieces[0])
        for at, piece in enumerate(pieces):
            marks = messages.FIRST_PART * (at == 0) | messages.LAST_PART * (at == len(pieces) - 1)
            channel.send(Kind.RESULT_PART, messages.RESULT_PART.pack(*place, marks), piece)

    def _flush_storage(self) -> None:
        if self._storage is not None and not self._storage.flush():
            asyncio.get_running_loop().call_later(0.001, self._flush_storage)


def _send_to_workers(part: Endpoint | None, kind: Kind, body: bytes) -> None:
    assert part is not None, "it runs"
    for channel in part.channels.values():
        channel.send(kind, body)
    part.flush()


def _send(target: str, stream: bytes) -> None:
    """Send until the worker accepts no more."""
    with socket.socket(socket.AF_UNIX) as one, suppress(OSError):
        one.connect(target)
        one.sendall(stream)
