"""HTTP/1.1 and 1.0 on a socket: each request keeps its body and gets one answer, whatever else its client offers."""

import asyncio
import socket

import pytest

from quorate.api.http.asgi import Receive, Scope, Send, read_body, respond
from quorate.api.port.http1 import Uvicorn
from tests.api.worker import run

OFFERS = {
    "the JDK": b"Connection: Upgrade, HTTP2-Settings\r\nHTTP2-Settings: AAEAAEAA\r\nUpgrade: h2c\r\n",
    "Apache HttpClient": b"Upgrade: TLS/1.2\r\nConnection: Upgrade\r\n",
    "a WebSocket that is none": b"Upgrade: websocket\r\nConnection: Upgrade\r\n",
    "nothing": b"",
}


async def echo(scope: Scope, receive: Receive, send: Send) -> None:
    """Answers with the method, the path and the body."""
    body = await read_body(receive, 1 << 20)
    text = b"%s %s %s" % (scope["method"].encode(), scope["path"].encode(), body)
    await respond(send, 200, [], text)


async def pieces(scope: Scope, receive: Receive, send: Send) -> None:
    """Answers in two pieces without an announced length."""
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": b"one ", "more_body": True})
    await send({"type": "http.response.body", "body": b"two"})


def answers(app, *parts: bytes) -> bytes:
    """Send the parts, each in a separate read, then half-close. Returns everything the client receives."""

    async def scenario() -> bytes:
        ours, theirs = socket.socketpair()
        uvicorn = Uvicorn(app)
        await asyncio.get_running_loop().connect_accepted_socket(uvicorn.protocol, theirs)
        reader, writer = await asyncio.open_connection(sock=ours)
        try:
            for part in parts:
                writer.write(part)
                await writer.drain()
                for _ in range(5):  # turns of the loop, so that each part is read separately
                    await asyncio.sleep(0)
            writer.write(b"GET /last HTTP/1.1\r\nConnection: close\r\n\r\n")
            return await reader.read()
        finally:
            writer.close()
            uvicorn.abort()

    return run(scenario)


def bodies(answer: bytes) -> list[bytes]:
    """Extract the bodies of answers with a known length."""
    found = []
    while answer:
        head, _, rest = answer.partition(b"\r\n\r\n")
        length = int(head.partition(b"content-length: ")[2].partition(b"\r\n")[0])
        found.append(rest[:length])
        answer = rest[length:]
    return found


@pytest.mark.parametrize("offer", OFFERS.values(), ids=OFFERS)
@pytest.mark.parametrize("cut", ["whole", "body later", "octet by octet"])
@pytest.mark.parametrize("framing", ["length", "chunks"])
def test_a_request_that_offers_another_protocol_keeps_its_body(offer: bytes, cut: str, framing: str) -> None:
    body = b"Content-Length: 5\r\n\r\nhello"
    if framing == "chunks":
        body = b"Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n"
    text = b"POST /put?a=b HTTP/1.1\r\nHost: x\r\n" + offer + body
    at = text.index(b"\r\n\r\n") + 4
    parts = {"whole": [text], "body later": [text[:at], text[at:]], "octet by octet": [bytes([o]) for o in text]}[cut]

    assert bodies(answers(echo, *parts)) == [b"POST /put hello", b"GET /last "]


def test_pipelined_requests_that_offer_an_upgrade_are_answered_in_order() -> None:
    one = b"POST /%d HTTP/1.1\r\n" + OFFERS["the JDK"] + b"Content-Length: 1\r\n\r\n%d"

    got = bodies(answers(echo, b"".join(one % (n, n) for n in range(5))))

    assert got == [*(b"POST /%d %d" % (n, n) for n in range(5)), b"GET /last "]


def test_garbage_after_a_request_causes_no_second_answer() -> None:
    got = answers(echo, b"POST /put HTTP/1.1\r\nContent-Length: 5\r\n\r\nhello, and more\r\n\r\n")

    assert got.count(b"HTTP/1.1 ") == 1
    assert bodies(got) == [b"POST /put hello"]


def test_a_broken_body_is_answered_once_with_400() -> None:
    got = answers(echo, b"POST /put HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n", b"no length\r\n")

    assert got.startswith(b"HTTP/1.1 400 ")
    assert got.count(b"HTTP/1.1 ") == 1


def test_an_unknown_method_is_not_allowed() -> None:
    assert answers(echo, b"FOO /health HTTP/1.1\r\nHost: x\r\n\r\n").startswith(b"HTTP/1.1 405 ")
    assert answers(echo, b"F(O /health HTTP/1.1\r\nHost: x\r\n\r\n").startswith(b"HTTP/1.1 400 ")


def test_connect_is_rejected() -> None:
    assert answers(echo, b"CONNECT other:80 HTTP/1.1\r\nHost: other\r\n\r\n").startswith(b"HTTP/1.1 400 ")


def test_a_client_of_http_1_0_gets_no_chunks() -> None:
    got = answers(pieces, b"GET / HTTP/1.0\r\n\r\n")

    head, _, body = got.partition(b"\r\n\r\n")
    assert body == b"one two"
    assert b"chunked" not in head


def test_a_client_of_http_1_0_gets_a_known_length_too() -> None:
    assert bodies(answers(echo, b"GET /old HTTP/1.0\r\n\r\n")) == [b"GET /old "]
