"""Connections between members over real sockets: plain, with TLS, and to members that are not started yet."""

import asyncio
import contextlib
import logging
import socket
import ssl
import threading
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from http import HTTPStatus
from pathlib import Path
from types import SimpleNamespace

import pytest

from harness.deadlines import until
from harness.tls.authority import DAY, Authority
from quorate.consensus.members.membership import Member, Membership
from quorate.consensus.peers.connections import DialRefused, dial, listen, read_head
from quorate.consensus.peers.frames import PeerMessage
from quorate.consensus.peers.handshake import Hello, answer, pack_hello, pack_response, parse_hello, parse_request
from quorate.consensus.peers.port import Handlers, PeerPort
from quorate.consensus.peers.traffic import RoundTrips
from quorate.consensus.peers.transport import Peers, PeerSettings
from quorate.consensus.raft.messages import Append, Entry, EntryKind, Heartbeat
from quorate.node.settings.config import Config
from quorate.node.tls import contexts, policy
from quorate.node.tls.certificates import Purpose, Subject
from quorate.wire import levels
from tests.node.tls.sides import LOCAL, peer_files

REFUSED = "rejected connection on peer endpoint"
FAILED = "failed to dial peer"


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path, "good")


@dataclass
class End:
    """The connections of one member."""

    peers: Peers
    port: PeerPort
    number: int
    heard: list[PeerMessage] = field(default_factory=list)

    def beat(self, to: int, commit: int = 0) -> None:
        self.peers.send(Heartbeat(self.number, to, 1, commit, 0))
        self.peers.flush()


PLAIN = policy.peer_side(Config(data_dir="unused"))


def bound(url: str = "http://127.0.0.1:0") -> tuple[socket.socket, int]:
    listener = listen(url)[0]
    return listener, listener.getsockname()[1]


def end_of(loop, settings: PeerSettings, membership: Membership, listener: tuple[socket.socket, bool]) -> End:
    heard: list[PeerMessage] = []
    receiver = SimpleNamespace(
        has_empty_log=False, enqueue=heard.extend, has_leader_besides=lambda _: False, other_history_in=lambda _: None
    )
    peers = Peers(loop, settings, membership, set(), lambda: receiver, lambda: None)
    handlers = Handlers(lambda request, _body: answer(request, membership, False, 0), None, None, socket.socket.close)
    port = PeerPort(loop, settings, peers, receiver, handlers, [listener])
    peers.update(membership)
    return End(peers, port, settings.member_id, heard)


@asynccontextmanager
async def connected(*sides: policy.TlsSettings) -> AsyncIterator[list[End]]:
    """Members 1, 2, … with these certificates. Each is started and dials the others."""
    loop = asyncio.get_running_loop()
    listeners = [bound() for _ in sides]
    members = {}
    for number, (files, (_, port)) in enumerate(zip(sides, listeners, strict=True), 1):
        scheme = "https" if files.enabled else "http"
        members[number] = Member(number, (f"{scheme}://127.0.0.1:{port}",))
    membership = replace(Membership.founded(list(members.values())), members=members)
    ends = []
    for number, (files, (listener, _)) in enumerate(zip(sides, listeners, strict=True), 1):
        dialling = contexts.DialContexts(files).context
        serving = contexts.server_context(files) if files.enabled else None
        settings = PeerSettings(number, 2.0, 5000, dialling, serving, partial(policy.check_peer, files))
        ends.append(end_of(loop, settings, membership, (listener, files.enabled)))
    try:
        yield ends
    finally:
        for end in ends:
            end.port.close()
            end.peers.close()


def messages_of(caplog: pytest.LogCaptureFixture, message: str) -> list[str]:
    return [record.fields["error"] for record in caplog.records if record.msg == message]  # type: ignore[attr-defined]


async def heard_by(end: End, count: int) -> None:
    await until(lambda: len(end.heard) >= count)


async def active(one: End, other: End) -> None:
    await until(lambda: one.peers.active_since(other.number) is not None)


async def both_active(one: End, other: End) -> None:
    await active(one, other)
    await active(other, one)


async def test_members_with_certificates_exchange_messages(authority: Authority) -> None:
    async with connected(peer_files(authority, "one"), peer_files(authority, "two")) as (one, two):
        await both_active(one, two)
        one.beat(2)
        two.beat(1)
        entries = [Entry(index, 1, EntryKind.BATCH, b"v" * 1_000_000) for index in range(1, 21)]
        one.peers.send(Append(1, 2, 1, 0, 0, 0, entries))
        one.peers.flush()
        await heard_by(one, 1)
        await heard_by(two, 2)
        appended = next(message for message in two.heard if isinstance(message, Append))
        assert [entry.payload for entry in appended.entries] == [entry.payload for entry in entries]


async def test_a_member_says_which_features_it_knows_when_it_connects() -> None:
    async with connected(PLAIN, PLAIN) as (one, two):
        await until(lambda: [levels.KNOWN] * 2 == [one.peers.level_of(2), two.peers.level_of(1)])
        assert one.peers.level_of(3) is None


async def test_proposals_can_be_forwarded_only_while_a_stream_for_them_is_open() -> None:
    async with connected(PLAIN, PLAIN) as (one, two):
        assert not one.peers.can_forward_to(2)
        await until(lambda: one.peers.can_forward_to(2))
        two.peers.close()
        await until(lambda: not one.peers.can_forward_to(2))


def test_a_member_of_version_0_1_0_says_nothing_and_knows_level_0() -> None:
    hello = Hello("bulk", 1, 2, 3)
    head = pack_hello(hello, "host")
    assert hello == parse_hello(parse_request(head))
    older = b"\r\n".join(line for line in head.split(b"\r\n") if not line.startswith(b"X-Quorate-Level"))
    assert replace(hello, level=0) == parse_hello(parse_request(older))


async def test_round_trips_are_measured_on_plain_and_on_encrypted_connections(authority: Authority) -> None:
    for sides in ((PLAIN, PLAIN), (peer_files(authority, "one"), peer_files(authority, "two"))):
        async with connected(*sides) as (one, two):
            await active(one, two)
            trips = RoundTrips(one.peers)
            trips.sample()
            [(member, durations)] = trips.durations.items()
            assert member == 2
            assert 0 < durations.total / sum(durations.counts) < 5


async def test_members_with_generated_certificates_exchange_messages(tmp_path, caplog):
    def made(name: str) -> policy.TlsSettings:
        return policy.peer_side(Config(data_dir=str(tmp_path / name), peer_auto_tls=True))

    def shown(port: int) -> bytes:
        """The certificate of that port, read without verification."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 10)) as connection:
            return connection.getpeercert(binary_form=True) or b""

    def of_files(files: policy.TlsSettings) -> tuple[bytes, bool]:
        """The generated certificate, and whether only its owner can read the key."""
        is_secret = Path(files.key_file).stat().st_mode & 0o077 == 0
        return ssl.PEM_cert_to_DER_cert(Path(files.cert_file).read_text()), is_secret

    caplog.set_level(logging.WARNING, "quorate")
    sides = made("one"), made("two")
    async with connected(*sides) as (one, two):
        await both_active(one, two)
        one.beat(2)
        two.beat(1)
        await heard_by(one, 1)
        await heard_by(two, 1)
        certificates = []
        for number, files in enumerate(sides, 1):
            port = int(one.peers.membership.members[number].peer_urls[0].rpartition(":")[2])
            certificates.append(await asyncio.to_thread(shown, port))
            assert (certificates[-1], True) == of_files(files)
        assert certificates[0] != certificates[1]
        _, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET /members HTTP/1.1\r\n\r\n")
        await until(lambda: any("does not look like a TLS" in said for said in messages_of(caplog, REFUSED)))
        writer.close()
    assert made("one") == sides[0]


async def test_a_plain_member_is_reached_by_one_with_certificates(authority, caplog):
    caplog.set_level(logging.WARNING, "quorate")
    async with connected(peer_files(authority, "one"), PLAIN) as (one, two):
        await both_active(one, two)
        two.beat(1, commit=7)
        one.beat(2, commit=8)
        await heard_by(one, 1)
        await heard_by(two, 1)
        assert two.peers.sent_bytes(1) > 0
        await until(lambda: messages_of(caplog, FAILED) != [])
    [complaint] = messages_of(caplog, FAILED)  # logged once, not for each stream and each attempt
    assert "certificate signed by unknown authority" in complaint


async def test_a_new_address_does_not_end_existing_connections() -> None:
    async with connected(PLAIN, PLAIN) as (one, two):
        await active(one, two)
        moved = one.peers.membership
        members = {**moved.members, 2: Member(2, ("https://127.0.0.1:1",))}
        one.peers.update(replace(moved, members=members))
        one.beat(2)
        await heard_by(two, 1)
        assert one.peers.active_since(2) is not None


@pytest.mark.parametrize(
    ("fault", "dialled_says", "dialling_says"),
    [
        ("expired", "it has expired", "remote error: tls: certificate expired"),
        ("not yet valid", "it is not yet valid", "remote error: tls: "),
        ("another CA", "remote error: tls: unknown ca", "signed by unknown authority"),
        ("another host", '"127.0.0.1" does not match', "EOF"),
        ("revoked", "revoked", "EOF"),
        ("another name", "client certificate authentication failed", "EOF"),
    ],
)
async def test_a_bad_certificate_excludes_only_its_own_member(authority, caplog, fault, dialled_says, dialling_says):
    now = datetime.now(UTC)
    signer = Authority(authority.directory, "other") if fault == "another CA" else authority
    hosts = ("10.9.8.7",) if fault == "another host" else LOCAL
    at = {"expired": now - 30 * DAY, "not yet valid": now + 2 * DAY}.get(fault, now)
    cert, key, issued = signer.files("bad", Subject("bad", hosts), Purpose.PEER, DAY, at)
    rules = {
        "revoked": {"peer_crl_file": authority.revoke(authority.directory / "crl.pem", issued)},
        "another name": {"peer_cert_allowed_cn": ["one", "two"]},
    }.get(fault, {})
    caplog.set_level(logging.WARNING, "quorate")
    bad = peer_files(signer, "unused", peer_cert_file=cert, peer_key_file=key)
    async with connected(peer_files(authority, "one", **rules), peer_files(authority, "two", **rules), bad) as ends:
        one, two, three = ends
        await both_active(one, two)
        await until(lambda: any(dialled_says in cause for cause in messages_of(caplog, REFUSED)))
        await until(lambda: any(dialling_says in cause for cause in messages_of(caplog, FAILED)))
        assert one.peers.active_since(3) is None
        two.beat(1)
        await heard_by(one, 1)
        assert not three.heard


async def test_the_log_names_plain_text_on_a_tls_port_and_the_reverse(authority, caplog):
    wanted = {"tls: first record does not look like a TLS handshake", "a TLS handshake on a port without TLS"}
    caplog.set_level(logging.WARNING, "quorate")
    async with connected(peer_files(authority, "one"), PLAIN) as (one, two):
        for number, said in ((1, b"GET /members HTTP/1.1\r\n\r\n"), (2, b"\x16\x03\x01\x02\x00")):
            port = int(one.peers.membership.members[number].peer_urls[0].rpartition(":")[2])
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(said)
            with contextlib.suppress(ConnectionResetError):
                await reader.read()
            writer.close()
        await active(two, one)
        # At some point, member 2 also rejects member 1, whose certificate it does not trust.
        await until(lambda: wanted <= set(messages_of(caplog, REFUSED)))


async def test_new_certificates_are_used_without_a_restart(authority: Authority) -> None:
    def serial(port: int, cert: str, key: str) -> int:
        context = authority.dialler(cert, key)
        plain = socket.create_connection(("127.0.0.1", port), 10)
        with context.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
            shown = connection.getpeercert()
            assert shown is not None
            return int(str(shown["serialNumber"]), 16)

    async with connected(peer_files(authority, "one"), peer_files(authority, "two")) as (one, two):
        await both_active(one, two)
        port = int(one.peers.membership.members[1].peer_urls[0].rpartition(":")[2])
        cert, key, _ = authority.files("asking", Subject("asking", LOCAL), Purpose.PEER)
        before = await asyncio.to_thread(serial, port, cert, key)
        authority.files("one", Subject("one", LOCAL), Purpose.PEER)
        assert await asyncio.to_thread(serial, port, cert, key) != before
        two.beat(1)
        await heard_by(one, 1)


async def test_a_returning_member_answers_members_added_in_the_meantime() -> None:
    async with connected(PLAIN, PLAIN) as (added, away):
        await both_active(added, away)
        known = away.peers.membership
        old = replace(known, members={2: known.members[2]})
        away.peers.update(old)
        for incoming in list(away.peers._incoming.values()):
            incoming.close("cut")
        await until(lambda: len(away.peers._incoming) == 2)  # it was accepted again
        away.beat(1)
        await heard_by(added, 1)
        away.peers.update(replace(old, removed=frozenset({1})))
        assert not away.peers._incoming


def test_a_member_dials_from_its_configured_address() -> None:
    seen: list[str] = []
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def answer() -> None:
            connection, address = listener.accept()
            with connection:
                seen.append(address[0])
                read_head(connection, time.monotonic() + 10)
                connection.sendall(pack_response(HTTPStatus.GONE, b"", "text/plain", 1))

        thread = threading.Thread(target=answer)
        thread.start()
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        with pytest.raises(DialRefused):
            dial(url, Hello("urgent", 1, 2, 3), lambda: None, lambda *_: None, 10.0, "127.0.0.2")  # type: ignore[arg-type,return-value]
        thread.join()
    assert seen == ["127.0.0.2"]
