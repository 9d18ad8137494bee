"""TLS on the client port, tested with grpcio, httpx and plain sockets: admitted clients, and the errors of refused
ones.
"""

import asyncio
import contextlib
import logging
import socket
import ssl
from datetime import UTC, datetime
from pathlib import Path

import grpc.aio
import httpx
import pytest

from harness.deadlines import until
from harness.tls.authority import DAY, Authority
from quorate.api.calls.dispatch import Context, Route
from quorate.api.calls.protocols import Done
from quorate.api.port import tls as encrypted
from quorate.api.port.tls import TlsPort
from quorate.node.tls.certificates import Purpose, Subject
from quorate.proto import frames
from quorate.proto.frames import frame
from tests.api.worker import Worker, get, put, unary, worker
from tests.node.tls.sides import mutual_files, server_files

REFUSED = "rejected connection on client endpoint"


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path, "good")


def channel(w: Worker, authority: Authority, cert: str = "", key: str = "") -> grpc.aio.Channel:
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.max_receive_message_length", -1)]
    return grpc.aio.secure_channel(w.address, authority.credentials(cert, key), options)


def dial(w: Worker, context: ssl.SSLContext) -> ssl.SSLSocket:
    connection = socket.create_connection(w.host_and_port, timeout=20)
    try:
        return context.wrap_socket(connection, server_hostname="localhost")
    except BaseException:
        connection.close()
        raise


def refusal_of(w: Worker, context: ssl.SSLContext) -> str:
    """Return the error that a refused client gets. In TLS 1.3 it arrives at the first read."""
    try:
        with dial(w, context) as connection:
            connection.sendall(b"GET / HTTP/1.1\r\n\r\n")
            return f"heard {connection.recv(1)!r}"
    except ssl.SSLError as error:
        return str(error)
    except BrokenPipeError:  # Python 3.15 reports the closed connection so
        return "heard b''"


def causes(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.fields["error"] for record in caplog.records if record.msg == REFUSED]  # type: ignore[attr-defined]


async def test_grpc_and_http_share_the_port(authority: Authority) -> None:
    async with worker(tls=TlsPort(server_files(authority))) as w, channel(w, authority) as one:
        large = b"v" * 1_000_000
        assert (await put(one, b"foo", large)).header.revision == 2
        assert (await get(one, b"foo")).kvs[0].value == large
        async with httpx.AsyncClient(verify=authority.dialler()) as client:
            for _ in range(2):
                answer = await client.get(f"https://{w.address}/")
                assert (answer.text, answer.http_version) == ("hello", "HTTP/1.1")
                assert answer.headers["scheme"] == "https"


async def test_alpn_prefers_h2_as_etcd_does(authority: Authority) -> None:
    def chosen(w: Worker, offered: list[str]) -> str | None:
        context = authority.dialler()
        context.set_alpn_protocols(offered)
        with dial(w, context) as connection:
            return connection.selected_alpn_protocol()

    async with worker(tls=TlsPort(server_files(authority))) as w:
        for offered, expected in ((["h2"], "h2"), (["http/1.1", "h2"], "h2"), (["http/1.1"], "http/1.1")):
            assert await asyncio.to_thread(chosen, w, offered) == expected


async def test_a_client_over_tls_may_ping_at_any_time(authority: Authority) -> None:
    """jetcd pings idle connections every 30 s. etcd limits pings only without TLS."""

    def answered(w: Worker) -> set[int]:
        context = authority.dialler()
        context.set_alpn_protocols(["h2"])
        with dial(w, context) as connection:
            connection.sendall(frames.PREFACE + frames.settings({}) + frame(frames.PING, 0, 0, b"12345678") * 9)
            with connection.makefile("rb") as answer:
                kinds = []
                while kinds.count(frames.PING) < 9 and frames.GOAWAY not in kinds and (head := answer.read(9)):
                    kinds.append(head[3])
                    answer.read(int.from_bytes(head[:3], "big"))
        return set(kinds)

    async with worker(tls=TlsPort(server_files(authority))) as w:
        kinds = await asyncio.to_thread(answered, w)
        assert frames.PING in kinds
        assert frames.GOAWAY not in kinds


@pytest.mark.parametrize(("client_cert_auth", "name"), [(True, "alice"), (False, "")])
async def test_calls_have_the_common_name_of_the_clients_certificate(authority, client_cert_auth, name):
    names: list[str] = []

    def who(body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        names.append(context.common_name)
        done(None, b"")

    cert, key, _ = authority.files("alice", Subject("alice"), Purpose.CLIENT)
    port = TlsPort(server_files(authority, client_cert_auth=client_cert_auth, trusted_ca_file=str(authority.ca_file)))
    async with worker(tls=port) as w:
        w.calls.routes["/etcdserverpb.KV/Compact"] = Route(who)
        async with channel(w, authority, cert, key) as one:
            for metadata in ((), (("token", "t"),)):
                await unary(one, "/etcdserverpb.KV/Compact", b"", metadata=metadata)
    assert names == [name, name]


async def test_bad_certificates_are_rejected_with_a_reason_and_others_served(authority, tmp_path, caplog):
    stranger = Authority(tmp_path, "other")
    now = datetime.now(UTC)
    good = authority.files("alice", Subject("alice"), Purpose.CLIENT)
    revoked = authority.files("gone", Subject("gone"), Purpose.CLIENT)
    shown = {
        "it has expired": authority.files("late", Subject("a"), Purpose.CLIENT, DAY, now - 30 * DAY)[:2],
        "it is not yet valid": authority.files("early", Subject("a"), Purpose.CLIENT, DAY, now + 2 * DAY)[:2],
        "signed by unknown authority": stranger.files("mallory", Subject("alice"), Purpose.CLIENT)[:2],
        "incompatible key usage": authority.files("server-only", Subject("a"), Purpose.SERVER)[:2],
        "revoked": revoked[:2],
        "didn't provide a certificate": ("", ""),
    }
    port = TlsPort(mutual_files(authority, client_crl_file=authority.revoke(tmp_path / "crl.pem", revoked[2])))
    caplog.set_level(logging.WARNING, "quorate")
    async with worker(tls=port) as w, channel(w, authority, *good[:2]) as one:
        await put(one, b"k", b"v")
        for reason, files in shown.items():
            told = await asyncio.to_thread(refusal_of, w, authority.dialler(*files))
            assert "alert" in told or (reason == "revoked" and told == "heard b''"), (reason, told)
            assert reason in causes(caplog)[-1]
        assert (await get(one, b"k")).kvs[0].value == b"v"
        assert not port.handshakes
    assert len(causes(caplog)) == len(shown)


async def test_a_client_refuses_a_server_for_another_host(authority, caplog):
    cert, key, _ = authority.files("elsewhere", Subject("x", ("elsewhere.example",)), Purpose.SERVER)
    port = TlsPort(server_files(authority, cert_file=cert, key_file=key))
    caplog.set_level(logging.WARNING, "quorate")
    async with worker(tls=port) as w:
        with pytest.raises(ssl.SSLCertVerificationError, match=r"mismatch|not valid for"):
            await asyncio.to_thread(dial, w, authority.dialler())
        await until(lambda: bool(causes(caplog)))
    assert causes(caplog) == ["remote error: tls: bad certificate"]


@pytest.mark.parametrize(
    ("said", "answer"),
    [
        (b"GET /health HTTP/1.1\r\n\r\n", encrypted.WRONG_PORT),
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b""),
        (b"\x16\x03\x01\x00\x05hello", None),
        (b"\x00\xff garbage", b""),
    ],
)
async def test_a_connection_without_tls_is_rejected_with_one_log_line(authority, said, answer, caplog):
    def say(w: Worker) -> bytes:
        with socket.create_connection(w.host_and_port, timeout=20) as connection:
            connection.sendall(said)
            heard = b""
            with contextlib.suppress(ConnectionResetError):
                while data := connection.recv(1000):
                    heard += data
            return heard

    caplog.set_level(logging.WARNING, "quorate")
    async with worker(tls=TlsPort(server_files(authority))) as w, channel(w, authority) as one:
        for _ in range(3):
            heard = await asyncio.to_thread(say, w)
            assert answer is None or heard == answer
        await put(one, b"k", b"v")
    assert len(causes(caplog)) == 1
    assert causes(caplog)[0].startswith("tls: ")


async def test_a_client_without_a_handshake_is_disconnected(authority, monkeypatch, caplog):
    monkeypatch.setattr(encrypted, "HANDSHAKE_TIMEOUT_S", 0.05)
    caplog.set_level(logging.WARNING, "quorate")
    async with worker(tls=TlsPort(server_files(authority))) as w:
        reader, writer = await asyncio.open_connection(*w.host_and_port)
        assert await reader.read() == b""
        writer.close()
    assert causes(caplog) == ["tls: handshake timeout"]


async def test_the_oldest_pending_handshake_is_dropped_for_a_new_client(authority, monkeypatch):
    monkeypatch.setattr(encrypted, "HANDSHAKES_MAX", 2)
    port = TlsPort(server_files(authority))

    async with worker(tls=port) as w:
        silent = []
        for count in (1, 2):
            silent.append(await asyncio.open_connection(*w.host_and_port))
            await until(lambda count=count: len(port.handshakes) == count)  # type: ignore[misc]
        async with channel(w, authority) as one:
            await put(one, b"k", b"v")
        assert await silent[0][0].read() == b""
        for _, writer in silent:
            writer.close()


async def test_new_files_serve_new_connections_and_old_ones_stay(authority: Authority) -> None:
    def serial(w: Worker) -> str:
        with dial(w, authority.dialler()) as connection:
            shown = connection.getpeercert()
            assert shown is not None
            return str(shown["serialNumber"])

    async with worker(tls=TlsPort(server_files(authority))) as w, channel(w, authority) as one:
        await put(one, b"k", b"v")
        before = await asyncio.to_thread(serial, w)
        authority.files("server", Subject("server", ("localhost", "127.0.0.1")), Purpose.SERVER)
        assert await asyncio.to_thread(serial, w) != before
        assert (await get(one, b"k")).kvs[0].value == b"v"


async def test_a_new_ca_applies_to_the_next_client(authority: Authority, tmp_path: Path) -> None:
    successor = Authority(tmp_path, "new")
    old = authority.files("old", Subject("old"), Purpose.CLIENT)
    new = successor.files("new", Subject("new"), Purpose.CLIENT)

    async with worker(tls=TlsPort(mutual_files(authority))) as w:
        assert "heard" in await asyncio.to_thread(refusal_of, w, authority.dialler(*old[:2]))
        trusting = authority.dialler(*new[:2])  # of the server's certificate, which does not change
        assert "unknown ca" in await asyncio.to_thread(refusal_of, w, trusting)
        authority.ca_file.write_bytes(successor.ca_file.read_bytes())
        assert "heard" in await asyncio.to_thread(refusal_of, w, trusting)


async def test_a_path_may_have_tls(authority: Authority, tmp_path: Path) -> None:
    def ask(path: str) -> bytes:
        plain = socket.socket(socket.AF_UNIX)
        plain.connect(path)
        with authority.dialler().wrap_socket(plain, server_hostname="localhost") as connection:
            connection.sendall(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
            heard = b""
            while data := connection.recv(4096):
                heard += data
            return heard

    path = tmp_path / "s"
    async with worker(url=f"unixs://{path}", tls=TlsPort(server_files(authority))) as w:
        assert w.address == str(path)
        assert (await asyncio.to_thread(ask, w.address)).endswith(b"hello")


async def test_requests_of_a_client_that_does_not_read_are_not_read(authority: Authority) -> None:
    async with worker(tls=TlsPort(server_files(authority))) as w, channel(w, authority) as one:
        await put(one, b"k", b"v" * 1_000_000)
        reading = [asyncio.ensure_future(get(one, b"k")) for _ in range(40)]
        await until(lambda: any(connection.queued_bytes for connection in w.listener.grpc.connections))
        answers = await asyncio.gather(*reading)
        assert all(len(answer.kvs[0].value) == 1_000_000 for answer in answers)
