"""Connections with the other members: who is connected, and the stream for each message.

A member opens two streams to every other one and sends on them. The *urgent* stream is for heartbeats, votes and
acknowledgements, the *bulk* stream for entries and proposals. A mebibyte of entries therefore never delays a heartbeat.

If a member cannot connect to another one, it answers on the streams that the other one opened. There are two such
cases. While a cluster changes to TLS member by member, members without certificates cannot connect to those that have
them. And a member that was away does not know members added meanwhile: they connect to it, and it learns of them on
these streams.

Snapshots use connections of their own (`snapshot_transfer`). Messages that cannot be sent are dropped; Raft repeats
them.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable, Set
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Final, Protocol

from quorate.consensus.members.membership import Member, Membership
from quorate.consensus.peers import snapshot_transfer
from quorate.consensus.peers.connections import Contexts, DialRefused, PeerStream, VerifyPeer, dial, tune
from quorate.consensus.peers.frames import CallReply, ForwardedCall, FrameDecoder, PeerMessage, encode
from quorate.consensus.peers.handshake import BULK, URGENT, BadRequest, Hello
from quorate.consensus.peers.snapshot_transfer import Snapshot
from quorate.consensus.raft.messages import Append, Forward
from quorate.node import logs
from quorate.node.tls.failures import explain
from quorate.node.tls.policy import PeerRefused
from quorate.wire import system

log = logs.named("peers")

URGENT_BUFFER_BYTES_MAX: Final = 1024 * 1024
BULK_BUFFER_BYTES_MAX: Final = 64 * 1024 * 1024  # far above Raft's window; for forwarded proposals
RETRY_S: Final = 0.1
RETRY_S_MAX: Final = 1.0
ABSENT_RETRY_S: Final = 0.2  # while no process answers at the address; a member that starts alone waits for this
COMPLAINTS_MAX: Final = 16  # more than there are different errors

_BULKY = (Append, Forward, ForwardedCall, CallReply)


class PeerReceiver(Protocol):
    """The member behind the connections; the driver in production."""

    @property
    def has_empty_log(self) -> bool:
        """True if this member founds the cluster and has no log entry yet."""

    def enqueue(self, arrived: list[PeerMessage]) -> None:
        """Messages of a peer have arrived."""

    def on_log_forgotten(self, witness: int) -> None:
        """The log is empty, and member `witness` knows that this member was started before."""

    def has_leader_besides(self, member_id: int) -> bool:
        """True if this member votes, and knows a leader that is not `member_id`."""

    def other_history_in(self, hello: Hello) -> tuple[str, bool] | None:
        """The proof of another history in a hello, and whether this member has to end. For any thread."""

    def on_other_history(self, evidence: str) -> None:
        """This member has begun a second history."""


@dataclass(frozen=True, slots=True)
class PeerSettings:
    """The node's settings for connections with peers."""

    member_id: int
    dial_timeout_s: float
    silence_ms: int  # a connection is closed after this time without a response
    client_context: Contexts  # for outgoing https connections
    server_context: ssl.SSLContext | None = None
    verify_peer: VerifyPeer = lambda _connection, _address: None
    local_host: str = ""  # source address of outgoing connections; empty: the system's choice

    def dial(self, url: str, hello: Hello) -> socket.socket:
        """Connect to a peer url; see `connections.dial`."""
        return dial(url, hello, self.client_context, self.verify_peer, self.dial_timeout_s, self.local_host)


@dataclass(slots=True)
class PeerLink:
    """An outgoing stream to one member, connected or not."""

    kind: str
    buffer_bytes_max: int
    outgoing: PeerStream | None = None
    dialling: bool = False
    retry_s: float = RETRY_S
    timer: asyncio.TimerHandle | None = None


@dataclass(slots=True)
class Peer:
    """The state of the connections with one other member."""

    id: int
    urls: tuple[str, ...]
    links: dict[str, PeerLink] = field(
        default_factory=lambda: {
            URGENT: PeerLink(URGENT, URGENT_BUFFER_BYTES_MAX),
            BULK: PeerLink(BULK, BULK_BUFFER_BYTES_MAX),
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
        started: Set[int],
        receiver: Callable[[], PeerReceiver],
        on_removed: Callable[[], None],
    ) -> None:
        """The log knows the members in `started` as started. `receiver` is not called before the first `update`."""
        self.peers: dict[int, Peer] = {}
        self.membership = membership
        self._loop = loop
        self._settings = settings
        self._started = started
        self._receiver = receiver
        self._on_removed = on_removed
        self._incoming: dict[tuple[int, str], PeerStream] = {}
        self._levels: dict[int, int] = {}  # by member: as its newest stream said
        self._dirty: set[PeerStream] = set()
        self._closed = False

    # --- the driver's side ---

    def update(self, membership: Membership) -> None:
        """Connect to new members and disconnect from removed ones.

        A changed address applies to the next connection, because the member still has to restart there.
        """
        self.membership = membership
        for member_id in list(self.peers):
            member = membership.members.get(member_id)
            if member is None or not member.peer_urls:
                self._forget(self.peers.pop(member_id))
            elif member.peer_urls != self.peers[member_id].urls:
                self._move(self.peers[member_id], member.peer_urls)
        for key, incoming in list(self._incoming.items()):
            if key[0] in membership.removed:
                incoming.close("the member was removed")
        for member_id, member in membership.members.items():
            if member_id != self._settings.member_id and member_id not in self.peers and member.peer_urls:
                peer = self.peers[member_id] = Peer(member_id, member.peer_urls)
                for link in peer.links.values():
                    self._dial(peer, link)

    def send(self, message: PeerMessage) -> None:
        """Queue `message` for its receiver until `flush`. It is dropped if no stream accepts it."""
        peer = self.peers.get(message.to_id)
        outgoing = self._stream_to(message.to_id, BULK if isinstance(message, _BULKY) else URGENT)
        if outgoing is None or not outgoing.send(encode(self.membership.cluster_id, message)):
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

    def send_snapshot(self, member: Member, snapshot: Snapshot, term: int, on_end: Callable[[bool], None]) -> None:
        """Send a snapshot in a thread, then call `on_end` in the loop."""

        def transfer() -> None:
            ok = snapshot_transfer.send(self._settings.dial, self._settings.member_id, member, snapshot, term)
            with contextlib.suppress(RuntimeError):  # the loop has stopped meanwhile
                self._loop.call_soon_threadsafe(on_end, ok)

        system.threads.Thread(target=transfer, name="snapshot-send", daemon=True).start()

    def knows_as_started(self, member_id: int) -> bool:
        """True if the member has published itself at some time."""
        member = self.membership.members.get(member_id)
        return member_id in self._started or (member is not None and bool(member.client_urls))

    def active_since(self, member_id: int) -> float | None:
        """The time (monotonic seconds) since which the member is connected; None if it is not."""
        peer = self.peers.get(member_id)
        return peer.active_since if peer is not None else None

    def has_reached(self, member_id: int) -> bool:
        """True if a stream is open that this member dialled. Only that proves the other member's peer URL."""
        peer = self.peers.get(member_id)
        return peer is not None and peer.links[URGENT].outgoing is not None

    def can_forward_to(self, member_id: int) -> bool:
        """True if the stream for proposals is open. A leader's heartbeats can arrive before that."""
        return self._stream_to(member_id, BULK) is not None

    def level_of(self, member_id: int) -> int | None:
        """The level of features that a connected member knows; None if it is not connected."""
        return self._levels[member_id] if (member_id, URGENT) in self._incoming else None

    def sent_bytes(self, member_id: int) -> int:
        """Bytes sent to a member since the start of this process."""
        return self.peers[member_id].sent_bytes + sum(stream.sent_bytes for stream in self._streams(member_id))

    def received_bytes(self, member_id: int) -> int:
        """Bytes received from a member since the start of this process."""
        return self.peers[member_id].received_bytes + sum(stream.received_bytes for stream in self._streams(member_id))

    def round_trips_s(self, member_id: int) -> list[float]:
        """The kernel's estimates of the round-trip time for all streams with a member, in seconds."""
        return [seconds for stream in self._streams(member_id) if (seconds := stream.round_trip_s()) is not None]

    def close(self) -> None:
        """Close all connections."""
        self._closed = True
        for peer in self.peers.values():
            self._forget(peer)
        self.peers.clear()
        for incoming in list(self._incoming.values()):
            incoming.close()

    # --- dialling ---

    def _dial(self, peer: Peer, link: PeerLink) -> None:
        if self._closed or link.dialling or self.peers.get(peer.id) is not peer:
            return
        link.dialling = True
        link.timer = None
        settings = self._settings
        ids = self.membership.cluster_id, settings.member_id, peer.id
        receiver = self._receiver()
        facts = receiver.has_empty_log, self.knows_as_started(peer.id)
        hello = Hello(link.kind, *ids, *facts, has_other_leader=receiver.has_leader_besides(peer.id))
        url = peer.urls[peer.next_url % len(peer.urls)]
        arguments = (peer, link, url, hello)
        system.threads.Thread(target=self._dial_in_thread, args=arguments, name="dial", daemon=True).start()

    def _dial_in_thread(self, peer: Peer, link: PeerLink, url: str, hello: Hello) -> None:
        outcome: socket.socket | Exception
        try:
            outcome = self._settings.dial(url, hello)
        except (OSError, ValueError, BadRequest, DialRefused, PeerRefused) as error:
            outcome = error
        with contextlib.suppress(RuntimeError):  # the loop has stopped meanwhile
            self._loop.call_soon_threadsafe(self._dialled, peer, link, url, outcome)

    def _dialled(self, peer: Peer, link: PeerLink, url: str, outcome: socket.socket | Exception) -> None:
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
        if isinstance(outcome, DialRefused) and outcome.status is HTTPStatus.GONE:
            self._on_removed()
        if (
            isinstance(outcome, DialRefused)
            and outcome.status is HTTPStatus.CONFLICT
            and self._receiver().has_empty_log
        ):
            self._receiver().on_log_forgotten(peer.id)
        self._complain(peer, url, explain(outcome))
        peer.next_url += 1
        if isinstance(outcome, ConnectionError | BadRequest):
            link.retry_s = min(link.retry_s, ABSENT_RETRY_S)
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

    def _retry(self, peer: Peer, link: PeerLink) -> None:
        link.timer = self._loop.call_later(link.retry_s, self._dial, peer, link)
        link.retry_s = min(link.retry_s * 2, RETRY_S_MAX)

    def _connected(self, peer: Peer, link: PeerLink, connection: socket.socket) -> None:
        tune(connection, self._settings.silence_ms)
        link.retry_s = RETRY_S
        decoder = FrameDecoder(self.membership.cluster_id, peer.id, self._settings.member_id)
        on_close = partial(self._lost, peer, link)
        link.outgoing = PeerStream(
            self._loop, connection, decoder, link.buffer_bytes_max, self._receiver().enqueue, on_close
        )
        if all(each.outgoing for each in peer.links.values()):
            peer.complaints.clear()
        self._update_active(peer)

    def _lost(self, peer: Peer, link: PeerLink, stream: PeerStream, _reason: str) -> None:
        link.outgoing = None
        self._count(peer, stream)
        if not self._closed and self.peers.get(peer.id) is peer:
            self._retry(peer, link)

    def _count(self, peer: Peer, stream: PeerStream) -> None:
        """Add the counters of a closed stream to those of its member."""
        self._dirty.discard(stream)
        peer.sent_bytes += stream.sent_bytes
        peer.received_bytes += stream.received_bytes
        self._update_active(peer)

    def _update_active(self, peer: Peer) -> None:
        is_active = all(link.outgoing or (peer.id, link.kind) in self._incoming for link in peer.links.values())
        if is_active and peer.active_since is None:
            peer.active_since = system.clock.monotonic()
            log.info("peer became active", peer_id=f"{peer.id:x}")
            log.info("established TCP streaming connection with remote peer", remote_peer_id=f"{peer.id:x}")
        elif not is_active and peer.active_since is not None:
            peer.active_since = None
            peer.disconnects += 1
            log.warn("peer became inactive", peer_id=f"{peer.id:x}")

    def _stream_to(self, member_id: int, kind: str) -> PeerStream | None:
        """The stream that this member dialled, or else the one that the other member did."""
        peer = self.peers.get(member_id)
        dialled = peer.links[kind].outgoing if peer is not None else None
        return self._incoming.get((member_id, kind)) if dialled is None else dialled

    def _streams(self, member_id: int) -> list[PeerStream]:
        """All open streams with a member, in both directions."""
        links = self.peers[member_id].links.values()
        dialled = [link.outgoing for link in links if link.outgoing is not None]
        return dialled + [stream for key, stream in self._incoming.items() if key[0] == member_id]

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

    # --- accepted streams ---

    def add_incoming(self, connection: socket.socket, hello: Hello) -> None:
        """Use a stream that another member opened."""
        if self._closed:
            connection.close()
            return
        key = (hello.from_id, hello.kind)
        if (previous := self._incoming.pop(key, None)) is not None:
            previous.close("replaced by a newer connection")
        self._levels[hello.from_id] = hello.level
        decoder = FrameDecoder(hello.cluster_id, hello.from_id, hello.to_id)
        bytes_max = BULK_BUFFER_BYTES_MAX if hello.kind == BULK else URGENT_BUFFER_BYTES_MAX
        on_close = partial(self._ended, key)
        self._incoming[key] = PeerStream(self._loop, connection, decoder, bytes_max, self._receiver().enqueue, on_close)
        if (peer := self.peers.get(hello.from_id)) is not None:
            self._update_active(peer)

    def _ended(self, key: tuple[int, str], stream: PeerStream, reason: str) -> None:
        if self._incoming.get(key) is stream:
            del self._incoming[key]
        self._dirty.discard(stream)
        peer = self.peers.get(key[0])
        if peer is not None:
            self._count(peer, stream)
        if reason and not self._closed:
            log.info("lost a stream", remote_peer_id=f"{key[0]:x}", stream=key[1], reason=reason)
