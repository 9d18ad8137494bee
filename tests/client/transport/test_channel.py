"""The library's own HTTP/2 and gRPC against grpcio's server."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import grpc
import pytest

from harness.tls.authority import Authority
from quorate.client import AsyncClient, ChannelOptions, Client, ConnectError, EtcdError, TlsFiles, methods
from quorate.node.tls.certificates import Purpose, Subject
from quorate.proto import rpc_pb2 as rpc

MIB = 1 << 20
TRIES_FOR_S = 4  # a connection that cannot succeed is tried for this long
Answer = Callable[[bytes, Any], bytes]


class Server(grpc.GenericRpcHandler):  # type: ignore[misc]  # grpc has no types
    """Answers every call with one function, and streams `parts` if there are any."""

    def __init__(self, answer: Answer, parts: tuple[bytes, ...] = ()) -> None:
        self.answer = answer
        self.parts = parts
        self.dropped = threading.Event()  # a client has closed a stream
        self.port = 0

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        if details.method == methods.SNAPSHOT_PATH:
            return grpc.unary_stream_rpc_method_handler(lambda _request, _context: iter(self.parts))
        if details.method == methods.WATCH_PATH:
            return grpc.stream_stream_rpc_method_handler(self._watch)
        return grpc.unary_unary_rpc_method_handler(self.answer)

    def _watch(self, requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
        context.add_callback(self.dropped.set)
        next(requests)
        yield rpc.WatchResponse(created=True).SerializeToString()
        event = rpc.WatchResponse()
        event.header.revision = 2
        event.events.add().kv.mod_revision = 2
        yield event.SerializeToString()
        self.dropped.wait()


@contextmanager
def serving(server: Server, credentials: object = None, limit: int = 64 * MIB) -> Iterator[str]:
    options = [("grpc.max_receive_message_length", limit), ("grpc.max_send_message_length", limit)]
    with ThreadPoolExecutor(8) as threads:
        running = grpc.server(threads, handlers=(server,), options=options)
        if credentials:
            server.port = running.add_secure_port("localhost:0", credentials)
        else:
            server.port = running.add_insecure_port("localhost:0")
        running.start()
        try:
            yield f"localhost:{server.port}"
        finally:
            server.dropped.set()
            running.stop(None).wait()


def echo(request: bytes, _context: object) -> bytes:
    asked = rpc.RangeRequest.FromString(request)
    answer = rpc.RangeResponse(count=len(asked.key))
    answer.kvs.add(key=asked.key)
    return answer.SerializeToString()


def test_messages_far_larger_than_a_window_pass_both_ways() -> None:
    large = bytes(range(256)) * (20 * MIB // 256)
    options = ChannelOptions(send_bytes_max=64 * MIB)
    with serving(Server(echo)) as endpoint, Client(endpoint, timeout_s=30, channel=options) as client:
        assert client.get(large).kvs[0].key == large
        assert client.get("small").count == 5


def test_a_thousand_calls_at_once_each_get_their_own_answer() -> None:
    async def ask(endpoint: str) -> list[bytes]:
        async with AsyncClient(endpoint, timeout_s=30) as client:
            answers = await asyncio.gather(*(client.get(str(number)) for number in range(1000)))
            return [answer.kvs[0].key for answer in answers]

    with serving(Server(echo)) as endpoint:
        assert asyncio.run(ask(endpoint)) == [str(number).encode() for number in range(1000)]


def test_a_long_download_with_a_slow_reader_arrives_complete() -> None:
    parts = tuple(bytes((number,)) * MIB for number in range(40))

    async def read(endpoint: str) -> list[bytes]:
        async with AsyncClient(endpoint) as client:
            stream = await client.connection.download(methods.SNAPSHOT_PATH, b"", rpc.SnapshotResponse.FromString)
            read = []
            async for part in stream:
                await asyncio.sleep(0.001)
                read.append(part.blob)
            return read

    blobs = tuple(rpc.SnapshotResponse(blob=part).SerializeToString() for part in parts)
    with serving(Server(echo, blobs)) as endpoint:
        assert asyncio.run(read(endpoint)) == list(parts)


def test_a_refusal_carries_the_servers_code_and_text() -> None:
    def refuse(_request: bytes, context: Any) -> bytes:
        context.abort(grpc.StatusCode.RESOURCE_EXHAUSTED, "zu viel: 100 % voll")
        return b""

    with serving(Server(refuse)) as endpoint, Client(endpoint) as client, pytest.raises(EtcdError) as refused:
        client.get("a")
    assert (refused.value.code, refused.value.text) == (8, "zu viel: 100 % voll")


def test_an_answer_or_request_beyond_the_limit_is_rejected() -> None:
    options = ChannelOptions(send_bytes_max=1000, receive_bytes_max=500)
    with serving(Server(echo)) as endpoint, Client(endpoint, channel=options) as client:
        with pytest.raises(EtcdError, match=r"Received message larger than max \(\d+ vs. 500\)"):
            client.get("k" * 600)
        with pytest.raises(EtcdError, match=r"trying to send message larger than max \(\d+ vs. 1000\)"):
            client.get("k" * 2000)
        assert client.get("k").count == 1


def test_leaving_a_watcher_with_break_ends_it_at_the_server() -> None:
    async def leave(endpoint: str, server: Server) -> None:
        async with AsyncClient(endpoint) as client:
            async for response in client.watch("a"):
                assert response.events
                break
            assert await asyncio.to_thread(server.dropped.wait, 10)

    server = Server(echo)
    with serving(server) as endpoint:
        asyncio.run(leave(endpoint, server))


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path, "ours")


def secured(authority: Authority, wants_client: bool = False) -> object:
    cert, key, _ = authority.files("server", Subject("server", ("localhost",)), Purpose.SERVER)
    pair = Path(key).read_bytes(), Path(cert).read_bytes()
    return grpc.ssl_server_credentials([pair], authority.ca_file.read_bytes(), wants_client)


def test_a_server_with_a_trusted_ca_is_accepted(authority: Authority) -> None:
    with serving(Server(echo), secured(authority)) as endpoint:
        for address, files in (
            (f"https://{endpoint}", TlsFiles(ca=str(authority.ca_file))),
            (endpoint, TlsFiles(ca=str(authority.ca_file))),
            (endpoint.replace("localhost", "127.0.0.1"), TlsFiles(ca=str(authority.ca_file), server_name="localhost")),
            (f"https://{endpoint}", TlsFiles(skip_verify=True)),
        ):
            with Client(address, tls=files) as client:
                assert client.get("ab").count == 2


def test_a_client_presents_its_certificate_on_request(authority: Authority) -> None:
    cert, key, _ = authority.files("alice", Subject("alice"), Purpose.CLIENT)
    with serving(Server(echo), secured(authority, wants_client=True)) as endpoint:
        with Client(endpoint, tls=TlsFiles(ca=str(authority.ca_file), cert=cert, key=key)) as client:
            assert client.get("ab").count == 2
        nobody = Client(endpoint, tls=TlsFiles(ca=str(authority.ca_file)), timeout_s=TRIES_FOR_S)
        with nobody, pytest.raises(ConnectError):
            nobody.get("ab")


def test_the_errors_text_gives_the_reason_for_a_failed_connection(authority: Authority) -> None:
    def fails(address: str, reason: str) -> None:
        with Client(address, timeout_s=TRIES_FOR_S) as client, pytest.raises(ConnectError, match=reason):
            client.get("a")

    with serving(Server(echo), secured(authority)) as endpoint:
        fails(f"https://{endpoint}", "certificate")
        fails(f"http://{endpoint}", "https://")
    with serving(Server(echo)) as endpoint:
        fails(f"https://{endpoint}", "write http://")


def test_a_web_server_is_distinguished_from_a_member() -> None:
    with HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        endpoint = f"127.0.0.1:{server.server_port}"
        with Client(endpoint, timeout_s=TRIES_FOR_S) as client, pytest.raises(ConnectError) as failed:
            client.get("a")
        server.shutdown()
    assert failed.match("HTTP/2|HTTP/1, not gRPC")  # only newer Pythons send a status line
