"""The gateway over WebSocket: frames in, frames out, token by subprotocol."""

import json
from typing import Any

import pytest

from harness.deadlines import until
from harness.fakes.calls import FakeCalls
from quorate.api.http.front import Front
from quorate.api.http.gateway.application import Gateway
from quorate.proto import rpc_pb2
from quorate.wire import errors
from tests.api.exchange import Conversation


class Socket(Conversation):
    """One WebSocket connection to the front door."""

    def __init__(self, calls: FakeCalls, path: str, **scope: Any) -> None:
        api = Front(Gateway(calls, 1000), pages, host_whitelist=["localhost"])
        full = {"type": "websocket", "path": path, "scheme": "ws", "headers": [(b"host", b"localhost:2379")], **scope}
        super().__init__(api, full)
        self._to_app.put_nowait({"type": "websocket.connect"})

    def send(self, text: str) -> None:
        self._to_app.put_nowait({"type": "websocket.receive", "text": text})

    def disconnect(self) -> None:
        self._to_app.put_nowait({"type": "websocket.disconnect", "code": 1000})


async def pages(*_: object) -> None:
    raise AssertionError("no page takes a WebSocket")


async def test_frames_are_requests_and_lines_are_frames(calls: FakeCalls) -> None:
    socket = Socket(calls, "/v3/watch", subprotocols=["Bearer", "abc.7"])
    assert await socket.next() == {"type": "websocket.accept", "subprotocol": "Bearer"}
    socket.send('{"create_request":{"key":"Zm9v"}}')
    socket.send('{"progress_request":{}}')
    await until(lambda: calls.streams and len(calls.streams[0].requests) == 2)
    stream = calls.streams[0]
    assert stream.metadata == {"authorization": "Bearer abc.7"}
    stream.respond(rpc_pb2.WatchResponse(created=True).SerializeToString())
    assert await socket.next() == {"type": "websocket.send", "text": '{"result":{"created":true}}'}
    stream.done(errors.NO_LEADER)
    assert json.loads((await socket.next())["text"])["error"]["message"] == "etcdserver: no leader"
    assert (await socket.next())["type"] == "websocket.close"
    await socket.end()


async def test_a_unary_call_is_answered_with_one_frame(calls: FakeCalls) -> None:
    socket = Socket(calls, "/v3beta/kv/put")
    await socket.next()
    socket.send('{"key":"Zm9v","value":"YmFy"}')
    assert json.loads((await socket.next())["text"])["header"]["revision"] == "2"
    assert (await socket.next())["type"] == "websocket.close"
    await socket.end()


async def test_a_bad_frame_is_answered_with_an_error(calls: FakeCalls) -> None:
    socket = Socket(calls, "/v3/kv/put")
    await socket.next()
    socket.send("nonsense")
    assert json.loads((await socket.next())["text"])["code"] == 3
    await socket.next()
    await socket.end()


async def test_a_client_that_disconnects_cancels_the_call(calls: FakeCalls) -> None:
    socket = Socket(calls, "/v3/watch")
    await socket.next()
    await until(lambda: calls.streams)
    socket.disconnect()
    await socket.end()
    assert calls.streams[0].cancelled


async def test_other_paths_and_hosts_are_refused(calls: FakeCalls) -> None:
    for socket in (
        Socket(calls, "/v1/keys/foo"),
        Socket(calls, "/v3/watch", headers=[(b"host", b"evil.example")]),
    ):
        assert await socket.next() == {"type": "websocket.close"}
        await socket.end()


@pytest.mark.parametrize(
    ("scope", "subprotocol", "authorization"),
    [
        ({"subprotocols": ["Bearer"]}, "Bearer", None),
        ({"subprotocols": ["chat"]}, None, None),
        ({"headers": [(b"host", b"localhost"), (b"cookie", b"a=b; token=abc.7")]}, None, "Bearer abc.7"),
        (
            {"headers": [(b"host", b"localhost"), (b"cookie", b"token=abc.7")], "subprotocols": ["Bearer", "old.1"]},
            "Bearer",
            "Bearer abc.7",
        ),
    ],
)
async def test_a_token_is_passed_as_with_etcd(calls, scope, subprotocol, authorization):
    socket = Socket(calls, "/v3/watch", **scope)
    assert await socket.next() == {"type": "websocket.accept", "subprotocol": subprotocol}
    socket.send('{"progress_request":{}}')
    await until(lambda: calls.streams)
    assert calls.streams[0].metadata.get("authorization") == authorization
    socket.disconnect()
    await socket.end()
