"""Batches the renewals of all KeepAlive streams of this worker: those of one turn of the event loop form one command.

Each command costs a synced entry on every member. So renewals gather while an earlier command is unanswered, but at
most GATHER_S: a command that was lost with its leader does not hold them back.

The answer to a renewal is the lease's id and a time to live. So each renewal costs only an entry in two lists, and the
answers of a stream are composed together. This path is for callers without a user; the renewals of others are sent one
by one (see `lease`).
"""

from __future__ import annotations

from collections.abc import Callable
from struct import pack, unpack_from
from typing import Final, Protocol

from quorate.api.calls.ring import Ring
from quorate.api.calls.watches import MESSAGE_PREFIX
from quorate.proto.rpc_pb2 import LeaseKeepAliveRequest, LeaseKeepAliveResponse
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import Op

TOGETHER_MAX: Final = 4096  # renewals in one command; they take storage about a millisecond
WAITING_MAX: Final = 20_000  # unanswered renewals of one worker; the same limit as for commands
GATHER_S: Final = 0.05
KNOWN_MAX: Final = 65_536  # parsed requests in the cache; above this the cache is cleared
KNOWN_BYTES_MAX: Final = 11  # of a cached request: an id and nothing else


class RenewalStream(Protocol):
    """A receiver of answers to renewals."""

    def renewed(self, count: int, messages: bytes) -> None:
        """Deliver the answers to its next `count` renewals, in their order and in gRPC framing."""

    def refused(self, lease_ids: tuple[int, ...], error: EtcdError) -> None:
        """Report that the renewals of these leases failed."""


class RenewalBatch:
    """The renewals of one command."""

    __slots__ = ("cancel_timer", "counts", "fields", "ids", "streams")

    def __init__(self) -> None:
        self.ids: list[int] = []
        self.fields: list[bytes] = []  # encoded ID fields of the responses
        self.streams: list[RenewalStream] = []  # in the order of their renewals, parallel to `counts`
        self.counts: list[int] = []
        self.cancel_timer: Callable[[], None] | None = None  # of the end of its gathering


class Renewals:
    """Collects renewals from the streams and distributes the answers."""

    def __init__(self, ring: Ring) -> None:
        self._ring = ring
        self._known: dict[bytes, tuple[int, bytes]] = {}
        self._batch = RenewalBatch()
        self._waiting = 0  # renewals without an answer, those of `_batch` included

    def add(self, stream: RenewalStream, body: bytes) -> None:
        """Renew the lease that a LeaseKeepAliveRequest names. Raises CallFailed and DecodeError."""
        known = self._known.get(body)
        if known is None:
            known = self._learn(body)
        if self._waiting >= WAITING_MAX:
            raise CallFailed(errors.TOO_MANY_REQUESTS)
        self._waiting += 1
        batch = self._batch
        streams = batch.streams
        if not streams:
            if self._waiting == 1:
                self._ring.soon(self.send)
            else:
                batch.cancel_timer = self._ring.at(self._ring.now() + GATHER_S, self.send)
        if streams and streams[-1] is stream:
            batch.counts[-1] += 1
        else:
            streams.append(stream)
            batch.counts.append(1)
        batch.ids.append(known[0])
        batch.fields.append(known[1])
        if len(batch.ids) == TOGETHER_MAX:
            self.send()

    def send(self) -> None:
        """Send the collected renewals as one command."""
        batch = self._batch
        if not batch.ids:
            return
        self._batch = RenewalBatch()
        if batch.cancel_timer is not None:
            batch.cancel_timer()

        def done(error: EtcdError | None, response: bytes) -> None:
            self._waiting -= len(batch.ids)
            if self._waiting == len(self._batch.ids) > 0:
                self._ring.soon(self.send)
            if error:
                _refuse(batch, error)
            else:
                _answer(batch, response)

        try:
            self._ring.add(self._ring.writes, Op.LEASE_RENEW, pack(f"<{len(batch.ids)}q", *batch.ids), done)
        except CallFailed as failed:
            done(failed.error, b"")

    def _learn(self, body: bytes) -> tuple[int, bytes]:
        lease_id = LeaseKeepAliveRequest.FromString(body).ID
        if len(self._known) >= KNOWN_MAX:
            self._known.clear()
        known = lease_id, LeaseKeepAliveResponse(ID=lease_id).SerializeToString()
        if len(body) <= KNOWN_BYTES_MAX:
            self._known[body] = known
        return known


def _answer(batch: RenewalBatch, response: bytes) -> None:
    """Compose the messages. They differ in the id and, if leases differ in it, in the TTL."""
    count = len(batch.ids)
    split = len(response) - 8 * count
    header, ttls = response[:split], response[split:]
    if ttls == ttls[:8] * count and len(set(map(len, batch.fields))) == 1:
        _answer_alike(batch, header, *unpack_from("<q", ttls))
    else:
        _answer_each(batch, header, unpack_from(f"<{count}q", ttls))


def _answer_alike(batch: RenewalBatch, header: bytes, ttl: int) -> None:
    """Compose messages with one TTL and ids of one length: the bytes between two ids are always the same."""
    fields = batch.fields
    end = LeaseKeepAliveResponse(TTL=ttl).SerializeToString()
    start = MESSAGE_PREFIX.pack(0, len(header) + len(fields[0]) + len(end)) + header
    between = end + start
    at = 0
    for stream, of_stream in zip(batch.streams, batch.counts, strict=True):
        stream.renewed(of_stream, start + between.join(fields[at : at + of_stream]) + end)
        at += of_stream


def _answer_each(batch: RenewalBatch, header: bytes, ttls: tuple[int, ...]) -> None:
    starts: dict[int, bytes] = {}  # prefix and header by the length of the rest
    ends: dict[int, bytes] = {}  # TTL fields
    messages = []
    for field, ttl in zip(batch.fields, ttls, strict=True):
        end = ends.get(ttl)
        if end is None:
            end = ends[ttl] = LeaseKeepAliveResponse(TTL=ttl).SerializeToString()
        rest = field + end
        start = starts.get(len(rest))
        if start is None:
            start = starts[len(rest)] = MESSAGE_PREFIX.pack(0, len(header) + len(rest)) + header
        messages.append(start + rest)
    at = 0
    for stream, of_stream in zip(batch.streams, batch.counts, strict=True):
        stream.renewed(of_stream, b"".join(messages[at : at + of_stream]))
        at += of_stream


def _refuse(batch: RenewalBatch, error: EtcdError) -> None:
    at = 0
    for stream, count in zip(batch.streams, batch.counts, strict=True):
        stream.refused(tuple(batch.ids[at : at + count]), error)
        at += count
