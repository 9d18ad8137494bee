"""Plain HTTP over HTTP/2: the same application answers on the port that serves gRPC."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import httpx
import pytest

from harness.deadlines import until
from harness.faults import floods
from quorate.api.http.asgi import Receive, Scope, Send, read_body, respond, until_gone
from quorate.api.http2.limits import ConnectionLimits
from quorate.proto import frames
from tests.api.worker import Worker, failure, put, worker

LARGE = 3 << 20


async def mirror(scope: Scope, receive: Receive, send: Send) -> None:
    """Answers with the request it received."""
    body = await read_body(receive, 64 << 20)
    said = [scope["method"], scope["scheme"], scope["path"], scope["query_string"].decode(), scope["http_version"]]
    names = [name for name, _ in scope["headers"]]
    headers = [(b"X-Said", " ".join(said).encode()), (b"connection", b"close"), (b"x-names", b" ".join(names))]
    await respond(send, 200, headers, body)


@contextlib.asynccontextmanager
async def http2(api: Worker) -> AsyncIterator[httpx.AsyncClient]:
    async with httpx.AsyncClient(http1=False, http2=True, base_url=f"http://{api.address}", timeout=20) as client:
        yield client


async def test_a_request_reaches_the_application_complete() -> None:
    async with worker(app=mirror) as api, http2(api) as client:
        answer = await client.post("/a%20b/%C3%BC?x=1&y=%20", content=b"body", headers={"Grpc-Timeout": "1S"})
        assert answer.http_version == "HTTP/2"
        assert answer.headers["x-said"] == "POST http /a b/ü x=1&y=%20 2"
        assert answer.content == b"body"
        assert {"host", "grpc-timeout", "content-length"} <= set(answer.headers["x-names"].split())
        assert "date" in answer.headers
        assert "connection" not in answer.headers


async def test_grpc_and_plain_requests_share_a_connection_and_its_windows() -> None:
    async with worker(app=mirror) as api, http2(api) as client, api.channel() as channel:
        body = bytes(range(256)) * (LARGE // 256)
        answers = await asyncio.gather(*(client.put(f"/{n}", content=body) for n in range(4)))
        assert [answer.content == body for answer in answers] == [True] * 4
        await put(channel, b"k", b"v")
        await until(lambda: not api.server.streams)


async def test_head_and_empty_answers_have_no_body() -> None:
    async def empty(scope: Scope, receive: Receive, send: Send) -> None:
        status = 204 if scope["method"] == "DELETE" else 200
        await respond(send, status, [], b"" if status == 204 else b"text")

    async with worker(app=empty) as api, http2(api) as client:
        head = await client.head("/")
        assert (head.status_code, head.headers["content-length"], head.content) == (200, "4", b"")
        assert (await client.delete("/")).status_code == 204


async def test_an_answer_in_pieces_pauses_while_the_client_does_not_read() -> None:
    sent = 0

    async def endless(scope: Scope, receive: Receive, send: Send) -> None:
        nonlocal sent
        await send({"type": "http.response.start", "status": 200, "headers": []})
        while True:
            await send({"type": "http.response.body", "body": b"x" * 100_000, "more_body": True})
            sent += 100_000
            await asyncio.sleep(0)

    async with worker(app=endless) as api, http2(api) as client:
        async with client.stream("GET", "/") as answer:
            chunks = answer.aiter_bytes()
            assert (await anext(chunks)).startswith(b"x")
            before = -1
            while before != sent:
                before = sent
                await asyncio.sleep(0.1)
            assert sent < 32 << 20
        await client.aclose()
        await until(lambda: not api.server.streams)


async def test_the_application_learns_of_a_disconnected_client() -> None:
    gone = asyncio.Event()

    async def waiting(scope: Scope, receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"x", "more_body": True})
        await until_gone(receive)
        gone.set()

    async with worker(app=waiting) as api, http2(api) as client:
        async with client.stream("GET", "/") as answer:
            await anext(answer.aiter_raw())
        await client.aclose()
        await asyncio.wait_for(gone.wait(), 10)
        await until(lambda: not api.server.streams)


async def test_a_request_that_is_reset_at_once_never_reaches_the_application() -> None:
    calls = 0

    async def counting(scope: Scope, receive: Receive, send: Send) -> None:
        nonlocal calls
        calls += 1
        await respond(send, 200, [], b"")

    async with worker(app=counting) as api:
        host, port = api.address.rsplit(":", 1)
        _reader, writer = await asyncio.open_connection(host, int(port))
        flood = b"".join(
            frames.frame(frames.HEADERS, 5, stream_id, floods.POST) + frames.rst_stream(stream_id, 8)
            for stream_id in range(1, 200, 2)
        )
        last = frames.frame(frames.HEADERS, 5, 201, floods.POST)
        writer.write(frames.PREFACE + frames.settings({}) + flood + last)
        await until(lambda: calls > 0)
        writer.close()
        await until(lambda: not api.server.streams)
        assert calls == 1


async def test_a_failing_application_fails_only_its_request() -> None:
    async def failing(scope: Scope, receive: Receive, send: Send) -> None:
        if scope["path"] == "/late":
            await send({"type": "http.response.start", "status": 200, "headers": []})
            await send({"type": "http.response.body", "body": b"half", "more_body": True})
        if scope["path"] != "/good":
            raise ValueError("broken")
        await respond(send, 200, [], b"good")

    async with worker(app=failing) as api, http2(api) as client:
        assert (await client.get("/early")).status_code == 500
        with pytest.raises(httpx.RemoteProtocolError):
            await client.get("/late")
        assert (await client.get("/good")).text == "good"


async def test_an_unread_body_is_not_received() -> None:
    async def deaf(scope: Scope, receive: Receive, send: Send) -> None:
        await asyncio.Event().wait()

    async with worker(app=deaf, limits=ConnectionLimits(stream_window_bytes=65_535)) as api, http2(api) as client:
        asked = asyncio.ensure_future(client.post("/", content=b"x" * LARGE))
        await until(lambda: sum(one.held_bytes for one in api.server.connections) >= 65_535)
        assert sum(one.held_bytes for one in api.server.connections) < 200_000
        asked.cancel()


async def test_a_port_can_serve_only_http_or_only_grpc() -> None:
    async with worker(app=mirror, kind="http") as api, http2(api) as client, api.channel() as channel:
        assert (await client.get("/")).status_code == 200
        assert (await failure(put(channel, b"k", b"v")))[0] == 12
    async with worker(app=mirror, kind="grpc") as api, http2(api) as client, api.channel() as channel:
        assert (await client.get("/")).status_code == 415
        await put(channel, b"k", b"v")
