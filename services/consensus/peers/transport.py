"""Connections with the other members: who is connected, the stream for each message, and the peer port.

A member opens two streams to every other one and sends on them. The *urgent* stream is for heartbeats, votes and
acknowledgements, the *bulk* stream for entries and proposals. A mebibyte of entries therefore never delays a heartbeat.

If a member cannot connect to another one, it answers on the streams that the other one opened. There are two such
cases. While a cluster changes to TLS member by member, members without certificates cannot connect to those that have
them. And a member that was away does not know members added meanwhile: they connect to it, and it learns of them on
these streams.

Snapshots use connections of their own (`snapshots`). Messages that cannot be sent are dropped; Raft repeats them.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Final

from quorate.consensus.members.membership import Membership
from quorate.consensus.peers.client_calls import PREFACE
from quorate.consensus.peers.connections import (
    Contexts,
    Judge,
    Refused,
    Stream,
    dial,
    read_body,
    read_head,
    shake_hands,
    tune,
)
from quorate.consensus.peers.frames import Call, CallReply, Decoder, PeerMessage, encode
from quorate.consensus.peers.handshake import (
    BULK,
    REPLACE_PATH,
    SNAPSHOT,
    URGENT,
    BadRequest,
    Hello,
    Request,
    answer,
    judge_hello,
    pack_response,
    parse_hello,
    parse_request,
)
from quorate.consensus.raft.messages import Append, Forward
from quorate.node import logs
from quorate.node.tls.failures import Refusals, explain
from quorate.node.tls.policy import PeerRefused
from quorate.wire import system

log = logs.named("peers")

URGENT_BUFFER_BYTES_MAX: Final = 1024 * 1024
BULK_BUFFER_BYTES_MAX: Final = 64 * 1024 * 1024  # far above Raft's window; for forwarded proposals
RETRY_S: Final = 0.1
RETRY_S_MAX: Final = 1.0
COMPLAINTS_MAX: Final = 16  # more than there are different errors
HANDSHAKES_MAX: Final = 16  # concurrent incoming handshakes, including snapshots being received
HANDSHAKE_TIMEOUT_S: Final = 5.0

_BULKY = (Append, Forward, Call, CallReply)

# Answers a member that lost its log (`recovery.replacement`). Called in a handshake thread; the callable runs code in
# the loop.
ReplaceAnswer = Callable[[Request, Callable[..., object]], bytes]

# Receives a snapshot on a verified connection. Called in a handshake thread, which it may block.
SnapshotReceiver = Callable[[socket.socket, Hello], None]


@dataclass(frozen=True, slots=True)
class PeerSettings:
    """The node's settings for connections with peers."""

    member_id: int
    dial_timeout_s: float
    silence_ms: int  # a connection is closed after this time without a response
    client_context: Contexts  # for outgoing https connections
    server_context: ssl.SSLContext | None = None
    judge: Judge = lambda _connection, _address: None
    local_host: str = ""  # source address of outgoing connections; empty: the system's choice

    def dial(self, url: str, hello: Hello) -> socket.socket:
        """Connect to a peer url; see `connections.dial`."""
        return dial(url, hello, self.client_context, self.judge, self.dial_timeout_s, self.local_host)


@dataclass(slots=True)
class Link:
    """An outgoing stream to one member, connected or not."""

    kind: str
    buffer_bytes_max: int
    outgoing: Stream | None = None
    dialling: bool = False
    retry_s: float = RETRY_S
    timer: asyncio.TimerHandle | None = None


@dataclass(slots=True)
class Peer:
    """The state of the connections with one other member."""

    id: int
    urls: tuple[str, ...]
    links: dict[str, Link] = field(
        default_factory=lambda: {
            URGENT: Link(URGENT, URGENT_BUFFER_BYTES_MAX),
            BULK: Link(BULK, BULK_BUFFER_BYTES_MAX),
        }
    )
    next_url: int = 0
    complaints: set[str] = field(default_factory=set)  # logged connection errors since the last success
    active_since: float | None = None  # both streams have been connected since then
    sent_bytes: int = 0  # on closed connections
    sent_appends: int = 0
    sent_failures: int = 0
    received_bytes: int = 0
    disconnects: int = 0


class Peers:
    """The streams to and from all other members of the cluster."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        settings: PeerSettings,
        membership: Membership,
        on_messages: Callable[[list[PeerMessage]], None],
        on_removed: Callable[[], None],
        receive_snapshot: SnapshotReceiver,
    ) -> None:
        self.peers: dict[int, Peer] = {}
        self.has_leader = False
        self.started: frozenset[int] = frozenset()  # according to the log when this process began
        self.has_empty_log: Callable[[], bool] = lambda: False  # founds the cluster and has no entry
        self.on_forgotten: Callable[[int], None] = lambda _number: None  # a member knows this one's old log
        self.on_client: Callable[[socket.socket], None] = lambda connection: connection.close()  # HTTP/2 has begun
        self.on_replace: ReplaceAnswer = lambda _request, _call_in_loop: b""
        self.answer: Callable[[Request, bytes], bytes] = lambda request, _: answer(
            request, self._membership, self.has_leader, seen_index=0
        )  # answers all requests that open no stream; called in a thread
        self._answering = threading.BoundedSemaphore(HANDSHAKES_MAX)
        self._loop = loop
        self._settings = settings
        self._membership = membership
        self._on_messages = on_messages
        self._on_removed = on_removed
        self._receive_snapshot = receive_snapshot
        self._incoming: dict[tuple[int, str], Stream] = {}
        self._levels: dict[int, int] = {}  # by member: as its newest stream said
        self._listeners: list[socket.socket] = []
        self._dirty: set[Stream] = set()
        self._refusals = Refusals(log, "rejected connection on peer endpoint")
        self._closed = False

    # --- the driver's side ---

    def start(self, listeners: list[tuple[socket.socket, bool]]) -> None:
        """Listen on the peer port, with TLS where requested, and connect to the members."""
        for listener, is_encrypted in listeners:
            self._listeners.append(listener)
            self._loop.add_reader(listener, self._accept, listener, is_encrypted)
        self.update(self._membership)

    def update(self, membership: Membership) -> None:
        """Connect to new members and disconnect from removed ones.

        A changed address applies to the next connection, because the member still has to restart there.
        """
        self._membership = membership
        for number in list(self.peers):
            member = membership.members.get(number)
            if member is None or not member.peer_urls:
                self._forget(self.peers.pop(number))
            elif member.peer_urls != self.peers[number].urls:
                self._move(self.peers[number], member.peer_urls)
        for key, incoming in list(self._incoming.items()):
            if key[0] in membership.removed:
                incoming.close("the member was removed")
        for number, member in membership.members.items():
            if number != self._settings.member_id and number not in self.peers and member.peer_urls:
                peer = self.peers[number] = Peer(number, member.peer_urls)
                for link in peer.links.values():
                    self._dial(peer, link)

    def send(self, message: PeerMessage) -> None:
        """Queue `message` for its receiver until `flush`. It is dropped if no stream accepts it."""
        peer = self.peers.get(message.to_id)
        kind = BULK if isinstance(message, _BULKY) else URGENT
        outgoing = peer.links[kind].outgoing if peer is not None else None
        if outgoing is None:
            outgoing = self._incoming.get((message.to_id, kind))
        if outgoing is None or not outgoing.send(encode(self._membership.cluster_id, message)):
            if peer is not None:
                peer.sent_failures += 1
            return
        self._dirty.add(outgoing)
        if type(message) is Append and peer is not None:
            peer.sent_appends += 1

    def flush(self) -> None:
        """Send all queued messages."""
        if self._dirty:
            dirty, self._dirty = self._dirty, set()
            for outgoing in dirty:
                outgoing.flush()

    def _knows_as_started(self, number: int) -> bool:
        member = self._membership.members.get(number)
        return number in self.started or (member is not None and bool(member.client_urls))

    def active_since(self, number: int) -> float | None:
        """The time (monotonic seconds) since which the member is connected; None if it is not."""
        peer = self.peers.get(number)
        return peer.active_since if peer is not None else None

    def level_of(self, number: int) -> int | None:
        """The level of features that a connected member knows; None if it is not connected."""
        return self._levels[number] if (number, URGENT) in self._incoming else None

    def sent_bytes(self, number: int) -> int:
        """Bytes sent to a member since the start of this process."""
        return self.peers[number].sent_bytes + sum(stream.sent_bytes for stream in self._streams(number))

    def received_bytes(self, number: int) -> int:
        """Bytes received from a member since the start of this process."""
        return self.peers[number].received_bytes + sum(stream.received_bytes for stream in self._streams(number))

    def round_trips_s(self, number: int) -> list[float]:
        """The kernel's estimates of the round-trip time for all streams with a member, in seconds."""
        return [seconds for stream in self._streams(number) if (seconds := stream.round_trip_s()) is not None]

    def close(self) -> None:
        """Close all connections."""
        self._closed = True
        for listener in self._listeners:
            self._loop.remove_reader(listener)
            listener.close()
        for peer in self.peers.values():
            self._forget(peer)
        self.peers.clear()
        for incoming in list(self._incoming.values()):
            incoming.close()

    # --- dialling ---

    def _dial(self, peer: Peer, link: Link) -> None:
        if self._closed or link.dialling or self.peers.get(peer.id) is not peer:
            return
        link.dialling = True
        link.timer = None
        settings = self._settings
        ids = self._membership.cluster_id, settings.member_id, peer.id
        hello = Hello(link.kind, *ids, self.has_empty_log(), self._knows_as_started(peer.id))
        url = peer.urls[peer.next_url % len(peer.urls)]
        arguments = (peer, link, url, hello)
        system.threads.Thread(target=self._dial_in_thread, args=arguments, name="dial", daemon=True).start()

    def _dial_in_thread(self, peer: Peer, link: Link, url: str, hello: Hello) -> None:
        outcome: socket.socket | Exception
        try:
            outcome = self._settings.dial(url, hello)
        except (OSError, ValueError, BadRequest, Refused, PeerRefused) as error:
            outcome = error
        with contextlib.suppress(RuntimeError):  # the loop has stopped meanwhile
            self._loop.call_soon_threadsafe(self._dialled, peer, link, url, outcome)

    def _dialled(self, peer: Peer, link: Link, url: str, outcome: socket.socket | Exception) -> None:
        link.dialling = False
        gone = self._closed or self.peers.get(peer.id) is not peer
        if isinstance(outcome, socket.socket):
            if gone:
                outcome.close()
            else:
                self._connected(peer, link, outcome)
            return
        if gone:
            return
        if isinstance(outcome, Refused) and outcome.status is HTTPStatus.GONE:
            self._on_removed()
        if isinstance(outcome, Refused) and outcome.status is HTTPStatus.CONFLICT and self.has_empty_log():
            self.on_forgotten(peer.id)
        self._complain(peer, url, explain(outcome))
        peer.next_url += 1
        self._retry(peer, link)

    def _complain(self, peer: Peer, url: str, reason: str) -> None:
        """Log each connection error once, for all streams and attempts together."""
        complaint = f"{url}: {reason}"
        if complaint in peer.complaints:
            return
        if len(peer.complaints) == COMPLAINTS_MAX:
            peer.complaints.clear()
        peer.complaints.add(complaint)
        log.warn("failed to dial peer", remote_peer_id=f"{peer.id:x}", url=url, error=reason)

    def _retry(self, peer: Peer, link: Link) -> None:
        link.timer = self._loop.call_later(link.retry_s, self._dial, peer, link)
        link.retry_s = min(link.retry_s * 2, RETRY_S_MAX)

    def _connected(self, peer: Peer, link: Link, connection: socket.socket) -> None:
        tune(connection, self._settings.silence_ms)
        link.retry_s = RETRY_S
        decoder = Decoder(self._membership.cluster_id, peer.id, self._settings.member_id)
        on_close = partial(self._lost, peer, link)
        link.outgoing = Stream(self._loop, connection, decoder, link.buffer_bytes_max, self._on_messages, on_close)
        if all(each.outgoing for each in peer.links.values()):
            peer.complaints.clear()
        self._look_active(peer)

    def _lost(self, peer: Peer, link: Link, stream: Stream, _reason: str) -> None:
        link.outgoing = None
        self._count(peer, stream)
        if not self._closed and self.peers.get(peer.id) is peer:
            self._retry(peer, link)

    def _count(self, peer: Peer, stream: Stream) -> None:
        """Add the counters of a closed stream to those of its member."""
        self._dirty.discard(stream)
        peer.sent_bytes += stream.sent_bytes
        peer.received_bytes += stream.received_bytes
        self._look_active(peer)

    def _look_active(self, peer: Peer) -> None:
        is_active = all(link.outgoing or (peer.id, link.kind) in self._incoming for link in peer.links.values())
        if is_active and peer.active_since is None:
            peer.active_since = system.clock.monotonic()
            log.info("peer became active", peer_id=f"{peer.id:x}")
            log.info("established TCP streaming connection with remote peer", remote_peer_id=f"{peer.id:x}")
        elif not is_active and peer.active_since is not None:
            peer.active_since = None
            peer.disconnects += 1
            log.warn("peer became inactive", peer_id=f"{peer.id:x}")

    def _streams(self, number: int) -> list[Stream]:
        """All open streams with a member, in both directions."""
        links = self.peers[number].links.values()
        dialled = [link.outgoing for link in links if link.outgoing is not None]
        return dialled + [stream for key, stream in self._incoming.items() if key[0] == number]

    def _move(self, peer: Peer, urls: tuple[str, ...]) -> None:
        peer.urls = urls
        peer.next_url = 0
        for link in peer.links.values():
            link.retry_s = RETRY_S
            if link.timer is not None:
                link.timer.cancel()
                self._dial(peer, link)

    def _forget(self, peer: Peer) -> None:
        for link in peer.links.values():
            if link.timer is not None:
                link.timer.cancel()
            if link.outgoing is not None:
                link.outgoing.flush()
                link.outgoing.close()

    # --- answering ---

    def _accept(self, listener: socket.socket, is_encrypted: bool) -> None:
        while True:
            try:
                connection, address = listener.accept()
            except (BlockingIOError, InterruptedError):
                return
            except OSError as error:  # for example too many open files; the peer will retry
                log.warn("failed to accept a peer", error=str(error))
                return
            if not self._answering.acquire(blocking=False):
                connection.close()  # the peer will retry
                continue
            where = f"[{address[0]}]:{address[1]}" if len(address) > 2 else ":".join(map(str, address))
            system.threads.Thread(
                target=self._greet, args=(connection, where, is_encrypted), name="answer", daemon=True
            ).start()

    def _greet(self, connection: socket.socket, address: str, is_encrypted: bool) -> None:
        """Read and answer a request in a thread. An accepted stream is passed to the loop."""
        try:
            connection.settimeout(HANDSHAKE_TIMEOUT_S)
            if is_encrypted:
                assert self._settings.server_context is not None
                encrypted = shake_hands(connection, self._settings.server_context)
                connection = encrypted
                self._settings.judge(encrypted, address.rpartition(":")[0].strip("[]"))
            deadline = system.clock.monotonic() + HANDSHAKE_TIMEOUT_S
            head = read_head(connection, deadline)
            if head == PREFACE:
                self.on_client(connection)
                return
            request = parse_request(head)
            hello = parse_hello(request)
            membership = self._membership
            if hello is None:
                if request.path == REPLACE_PATH:
                    connection.settimeout(None)
                    connection.sendall(self.on_replace(request, self._loop.call_soon_threadsafe))
                else:
                    body = read_body(connection, request.headers.get("content-length", ""), deadline)
                    connection.sendall(self.answer(request, body))
                connection.close()
                return
            has_empty_log, knows_sender = self.has_empty_log(), self._knows_as_started(hello.from_id)
            status, reason = judge_hello(hello, membership, self._settings.member_id, has_empty_log, knows_sender)
            if status is HTTPStatus.CONFLICT and has_empty_log:
                self._loop.call_soon_threadsafe(self.on_forgotten, hello.from_id)
            text = f"{reason}\n".encode() if reason else b""
            connection.sendall(pack_response(status, text, "text/plain; charset=utf-8", membership.cluster_id))
            if status is not HTTPStatus.SWITCHING_PROTOCOLS:
                self._refusals.tell(address, f"member {hello.from_id:x}: {reason}")
                connection.close()
                return
            tune(connection, self._settings.silence_ms)
            if hello.kind == SNAPSHOT:
                self._receive_snapshot(connection, hello)
            else:
                self._loop.call_soon_threadsafe(self._welcome, connection, hello)
        except RuntimeError:  # the loop has stopped meanwhile
            connection.close()
        except (OSError, BadRequest, PeerRefused) as error:
            connection.close()
            self._refusals.tell(address, explain(error))
        finally:
            self._answering.release()

    def _welcome(self, connection: socket.socket, hello: Hello) -> None:
        if self._closed:
            connection.close()
            return
        key = (hello.from_id, hello.kind)
        if (previous := self._incoming.pop(key, None)) is not None:
            previous.close("replaced by a newer connection")
        self._levels[hello.from_id] = hello.level
        decoder = Decoder(hello.cluster_id, hello.from_id, hello.to_id)
        bytes_max = BULK_BUFFER_BYTES_MAX if hello.kind == BULK else URGENT_BUFFER_BYTES_MAX
        on_close = partial(self._ended, key)
        self._incoming[key] = Stream(self._loop, connection, decoder, bytes_max, self._on_messages, on_close)
        if (peer := self.peers.get(hello.from_id)) is not None:
            self._look_active(peer)

    def _ended(self, key: tuple[int, str], stream: Stream, reason: str) -> None:
        if self._incoming.get(key) is stream:
            del self._incoming[key]
        self._dirty.discard(stream)
        peer = self.peers.get(key[0])
        if peer is not None:
            self._count(peer, stream)
        if reason and not self._closed:
            log.info("lost a stream", remote_peer_id=f"{key[0]:x}", stream=key[1], reason=reason)
