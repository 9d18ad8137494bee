"""The JSON gateway's streams: consecutive requests, one result per line, errors before and after the first result."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator

import pytest

from harness.deadlines import until
from harness.fakes.calls import FakeCalls, FakeStream
from quorate.api.http.asgi import Disconnected
from quorate.api.http.gateway import streams
from quorate.api.http.gateway.application import Gateway
from quorate.api.http.gateway.streams import Nesting
from quorate.proto import rpc_pb2
from quorate.wire import errors
from tests.api.exchange import Exchange

CREATED = rpc_pb2.WatchResponse(created=True, watch_id=3).SerializeToString()
WATCH = "/v3/watch"


@contextlib.asynccontextmanager
async def stream(path: str) -> AsyncIterator[tuple[Exchange, FakeStream]]:
    """Open a stream. The application has finished after the block."""
    calls = FakeCalls()
    exchange = Exchange(Gateway(calls, 1000), path, ((b"authorization", b"abc.7"),))
    await until(lambda: calls.streams)
    yield exchange, calls.streams[0]
    with contextlib.suppress(Disconnected):
        await exchange.end()


async def test_requests_are_passed_on_at_once_and_responses_are_lines() -> None:
    async with stream(WATCH) as (exchange, call):
        exchange.send(b'{"create_request":{"key":')
        exchange.send(b'"Zm9v"}} {"progress_req')
        await until(lambda: call.requests)
        call.respond(CREATED)
        start = await exchange.next()
        assert 200 == start["status"]
        assert (b"content-type", b"application/json") in start["headers"]
        assert (await exchange.next())["body"] == b'{"result":{"watch_id":"3","created":true}}\n'
        exchange.send(b'uest":{}}\n', more=False)
        await until(lambda: call.half_closed)
        call.respond(CREATED)
        assert (await exchange.next())["more_body"]
        call.done(None)
        assert await exchange.next() == {"type": "http.response.body", "body": b""}
    assert (call.method, call.metadata) == ("/etcdserverpb.Watch/Watch", {"authorization": "abc.7"})
    requests = [rpc_pb2.WatchRequest.FromString(request) for request in call.requests]
    assert requests[0].create_request.key == b"foo"
    assert requests[1].HasField("progress_request")
    assert not call.cancelled


async def test_a_client_that_disconnects_cancels_the_call() -> None:
    async with stream(WATCH) as (exchange, call):
        exchange.send(b'{"create_request":{}}', more=False)
        await until(lambda: call.half_closed)
        exchange.disconnect()
    assert call.cancelled


async def test_a_client_that_disconnects_within_its_body_cancels_the_call() -> None:
    async with stream(WATCH) as (exchange, call):
        exchange.send(b'{"create_request":{}}')
        await until(lambda: call.requests)
        exchange.disconnect()
    assert call.cancelled


async def test_an_error_before_the_first_response_has_its_http_status() -> None:
    async with stream(WATCH) as (exchange, call):
        call.done(errors.NO_LEADER)
        assert (await exchange.next())["status"] == 503
        error = json.loads((await exchange.next())["body"])["error"]
        assert (14, "etcdserver: no leader") == (error["code"], error["message"])


async def test_an_error_after_a_response_is_one_more_line() -> None:
    async with stream(WATCH) as (exchange, call):
        call.respond(CREATED)
        call.done(errors.NO_LEADER)
        assert (await exchange.next())["status"] == 200
        await exchange.next()
        last = await exchange.next()
        assert "more_body" not in last
        assert json.loads(last["body"])["error"] == {
            "code": 14,
            "message": "etcdserver: no leader",
            "grpc_code": 14,
            "http_code": 503,
            "http_status": "Service Unavailable",
        }


async def test_malformed_json_ends_the_stream_after_its_valid_requests() -> None:
    async with stream(WATCH) as (exchange, call):
        exchange.send(b'{"create_request":{}} {nonsense                    }')
        assert (await exchange.next())["status"] == 400
        assert json.loads((await exchange.next())["body"])["error"]["code"] == 3
    assert (1, True) == (len(call.requests), call.cancelled)


async def test_a_body_that_ends_within_a_request_is_malformed() -> None:
    async with stream(WATCH) as (exchange, _):
        exchange.send(b'{"create_request":', more=False)
        assert (await exchange.next())["status"] == 400


async def test_a_request_without_end_is_refused() -> None:
    async with stream(WATCH) as (exchange, _):
        exchange.send(b'{"create_request":{"key":"' + b"A" * 5000)
        assert (await exchange.next())["status"] == 400


async def test_an_empty_body_is_an_empty_request_of_a_server_stream() -> None:
    async with stream("/v3/maintenance/snapshot") as (exchange, call):
        exchange.send(b"", more=False)
        await until(lambda: call.half_closed)
        call.respond(rpc_pb2.SnapshotResponse(blob=b"foo").SerializeToString())
        await exchange.next()
        assert (await exchange.next())["body"] == b'{"result":{"blob":"Zm9v"}}\n'
        call.done(None)
    assert call.requests == [b""]


async def test_a_client_that_does_not_read_pauses_the_call() -> None:
    large = rpc_pb2.SnapshotResponse(blob=bytes(streams.RESPONSES_BYTES_MAX // 2)).SerializeToString()

    async with stream("/v3/maintenance/snapshot") as (exchange, call):
        exchange.reading.clear()
        exchange.send(b"", more=False)
        await until(lambda: call.half_closed)
        for _ in range(3):
            call.respond(large)
        assert call.paused
        exchange.reading.set()
        await until(lambda: not call.paused)
        call.done(None)


async def test_requests_of_a_client_that_does_not_read_wait() -> None:
    """Otherwise the answers to its requests would pile up without limit."""
    renewed = rpc_pb2.LeaseKeepAliveResponse(ID=1, TTL=60).SerializeToString()

    async with stream("/v3/lease/keepalive") as (exchange, call):
        exchange.reading.clear()
        call.respond(bytes(0))
        await asyncio.sleep(0)
        for _ in range(streams.RESPONSES_BYTES_MAX // len(renewed) + 1):
            call.respond(renewed)
        assert call.paused
        for _ in range(10):
            exchange.send(b'{"ID":1}')
            for _ in range(10):
                await asyncio.sleep(0)
        assert len(call.requests) <= 1  # this response was awaited already
        exchange.reading.set()
        await until(lambda: len(call.requests) == 10)
        call.done(None)


async def test_a_request_that_arrives_byte_by_byte_is_parsed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    texts = [
        rb'{"create_request":{"key":"Zm9v","unknown":"}{\"\\"}} ',
        b' {"progress_request":{}}\n',
        b'{"create_request":{}}',
    ]
    tried = 0
    take_complete = streams.RequestReader._pop_complete

    def counted(reader: streams.RequestReader, more: bool) -> list[bytes]:
        nonlocal tried
        tried += 1
        return take_complete(reader, more)

    monkeypatch.setattr(streams.RequestReader, "_pop_complete", counted)

    async with stream(WATCH) as (exchange, call):
        for octet in b"".join(texts):
            exchange.send(bytes((octet,)))
        await until(lambda: len(call.requests) == len(texts))
        call.done(None)
    keys = [rpc_pb2.WatchRequest.FromString(request).create_request.key for request in call.requests]
    assert [b"foo", b"", b""] == keys
    assert tried < 12


@pytest.mark.parametrize("size", [1, 2, 3, 1000])
def test_the_end_of_a_json_value_is_found_in_pieces_of_any_size(size: int) -> None:
    text = r'{"a":["}","\"}\\",{"]":"\\\\"}]}[] {"":"\\"}'
    nesting = Nesting()
    depths = [nesting.follow(text[at : at + size]) for at in range(0, len(text), size)]
    whole = r'{"a":["}","\"}\\",{"]":"\\\\"}]}'
    assert depths.index(True, 1) == (len(whole) - 1) // size if size < len(whole) else depths[0]
    assert depths[-1]
