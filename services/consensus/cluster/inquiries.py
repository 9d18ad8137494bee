"""Requests on the peer port that need more than the membership: etcd's /members/hashkv and /members/promote.

Each request is answered in its own thread, which waits for the result of the loop or of storage. The hash is computed
with the node's own rights. A promotion needs root's token while auth is enabled, as in etcd. It has to be a simple
token, because only api verifies a JWT. Members do not use this path: they forward promotions over their streams.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from http import HTTPStatus
from typing import Final

from google.protobuf.message import Message

from quorate.consensus.loop.replica import Replica
from quorate.consensus.peers.handshake import PeerRequest, answer, pack_response
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.identity import NODE, Need
from quorate.wire.messages import (
    CONSENSUS_WORKER,
    ClusterOp,
    Kind,
    Op,
    Origin,
    pack_chunk,
    pack_command,
    unpack_results,
)
from quorate.wire.sockets import Channel
from quorate.wire.versions import release

HASH_KV: Final = "/members/hashkv"
REPORT: Final = "/members/report"  # for the list of members in /v1
PROMOTE: Final = "/members/promote/"
TEXT: Final = "text/plain; charset=utf-8"
JSON: Final = "application/json"
ETCD: Final = "etcdserver: "

Outcome = Message | bytes | EtcdError  # storage answers with bytes
Perform = Callable[[ClusterOp, bytes, Callable[[Outcome], None]], None]


class Inquiries:
    """Answers plain HTTP requests on the peer port."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        replica: Replica,
        storage: Channel,
        perform: Perform,
        currency: Callable[[], tuple[bool, int]],
    ) -> None:
        """`perform` executes a cluster call in the loop. `currency` is the driver's."""
        self._loop = loop
        self._replica = replica
        self._storage = storage
        self._perform = perform
        self._currency = currency
        self._number = 0
        self._pending: dict[int, Future[Outcome]] = {}  # requests to storage, by chunk number

    def answer(self, request: PeerRequest, body: bytes) -> bytes:
        """Answer a request that opens no stream. Blocks, so it must not run in the loop's thread."""
        if request.path == HASH_KV:
            return self._hash_kv(request, body)
        if request.path == REPORT and request.method == "GET":
            return self._report()
        if request.path.startswith(PROMOTE):
            return self._promote(request)
        has_leader, index = self._currency()  # first, so that the list is at least as new as its index
        membership = self._replica.membership
        reached = filter(self._replica.network.has_reached, membership.members)
        return answer(request, membership, has_leader, index, reached)

    def _hash_kv(self, request: PeerRequest, body: bytes) -> bytes:
        cluster = self._replica.membership.cluster_id
        if request.method != "GET":
            return self._refused(HTTPStatus.METHOD_NOT_ALLOWED, "Method Not Allowed")
        if request.headers.get("x-etcd-cluster-id", f"{cluster:x}") != f"{cluster:x}":
            return self._refused(HTTPStatus.PRECONDITION_FAILED, "cluster ID mismatch")
        try:
            revision = int(json.loads(body).get("revision", 0))
        except (ValueError, TypeError, AttributeError):
            return self._refused(HTTPStatus.BAD_REQUEST, "error unmarshalling request")
        outcome = self._read(Op.HASH_KV, rpc.HashKVRequest(revision=revision).SerializeToString(), NODE)
        if isinstance(outcome, EtcdError):
            return self._refused(HTTPStatus.BAD_REQUEST, outcome.text.removeprefix(ETCD))
        hashed = rpc.HashKVResponse.FromString(outcome)
        header = hashed.header
        place = {
            "cluster_id": header.cluster_id,
            "member_id": header.member_id,
            "revision": header.revision,
            "raft_term": header.raft_term,
        }
        found = {
            "hash": hashed.hash,
            "compact_revision": hashed.compact_revision,
            "hash_revision": hashed.hash_revision,
        }
        return self._packed({"header": _without_zeros(place), **_without_zeros(found)})

    def _report(self) -> bytes:
        outcome = self._read(Op.STATUS, b"", NODE)
        if isinstance(outcome, EtcdError):
            return self._refused(HTTPStatus.SERVICE_UNAVAILABLE, outcome.text)
        status = rpc.StatusResponse.FromString(outcome)
        member_id = f"{self._replica.id:x}"
        return self._packed({"id": member_id, "version": release(), "db_bytes": status.dbSize})

    def _promote(self, request: PeerRequest) -> bytes:
        if request.method != "POST":
            return self._refused(HTTPStatus.METHOD_NOT_ALLOWED, "Method Not Allowed")
        text = request.path.removeprefix(PROMOTE)
        if not text.isdigit() or int(text) >= 1 << 64:
            return self._refused(HTTPStatus.NOT_FOUND, f"member {text} not found in cluster")
        body = rpc.MemberPromoteRequest(ID=int(text)).SerializeToString()
        refusal = self._refusal_of(request.headers.get("authorization", ""))
        outcome = refusal or self._wait(lambda done: self._perform(ClusterOp.MEMBER_PROMOTE, body, done))
        if isinstance(outcome, EtcdError):
            if outcome == errors.MEMBER_NOT_FOUND:
                return self._refused(HTTPStatus.NOT_FOUND, "membership: ID not found")
            statuses = {
                errors.MEMBER_NOT_LEARNER: HTTPStatus.PRECONDITION_FAILED,
                errors.LEARNER_NOT_READY: HTTPStatus.PRECONDITION_FAILED,
            }
            return self._refused(statuses.get(outcome, HTTPStatus.INTERNAL_SERVER_ERROR), outcome.text)
        return self._packed([member.as_json() for member in self._replica.membership.ordered()])

    def _refusal_of(self, token: str) -> EtcdError | None:
        """The error for a caller that may not change the members; None if it may."""
        identity = self._read(Op.TOKEN, token.removeprefix("Bearer ").encode(errors="replace"), b"") if token else b""
        if isinstance(identity, EtcdError):
            return identity
        verdict = self._read(Op.PERMISSION, bytes((Need.ADMIN,)), identity)
        return verdict if isinstance(verdict, EtcdError) else None

    def _read(self, op: Op, body: bytes, identity: bytes) -> bytes | EtcdError:
        """The answer of this member's storage."""
        outcome = self._wait(partial(self._send_to_storage, pack_command(op, body, identity)))
        assert not isinstance(outcome, Message)
        return outcome

    def _wait(self, begin: Callable[[Callable[[Outcome], None]], None]) -> Outcome:
        """Call `begin` in the loop and wait for its result; TIMEOUT after the limit for requests."""
        future: Future[Outcome] = Future()

        def done(outcome: Outcome) -> None:
            if not future.done():
                future.set_result(outcome)

        def started() -> None:
            begin(done)
            self._replica.schedule()

        self._loop.call_soon_threadsafe(started)
        try:
            return future.result(self._replica.times.request_s)
        except TimeoutError:
            return errors.TIMEOUT

    def _send_to_storage(self, command: bytes, done: Callable[[Outcome], None]) -> None:
        self._number += 1
        future: Future[Outcome] = Future()
        future.add_done_callback(lambda finished: done(finished.result()))
        self._pending[self._number] = future
        origin = Origin(self._replica.id, self._replica.incarnation, CONSENSUS_WORKER)
        self._storage.send(Kind.LOCAL, pack_chunk(origin, self._number, [command]))

    def on_results(self, body: bytes) -> None:
        """Handle a result of storage."""
        number, incarnation, _first, ((error_id, answered),) = unpack_results(body)
        future = self._pending.pop(number, None) if incarnation == self._replica.incarnation else None
        if future is not None:
            future.set_result(errors.by_id(error_id) if error_id else answered)

    def _refused(self, status: HTTPStatus, sentence: str) -> bytes:
        return pack_response(status, f"{sentence}\n".encode(), TEXT, self._replica.membership.cluster_id)

    def _packed(self, content: object) -> bytes:
        body = json.dumps(content, separators=(",", ":")).encode()
        return pack_response(HTTPStatus.OK, body, JSON, self._replica.membership.cluster_id)


def _without_zeros(numbers: dict[str, int]) -> dict[str, int]:
    """Drop fields that are zero, as Go's encoding does."""
    return {name: value for name, value in numbers.items() if value}
