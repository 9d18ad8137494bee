"""The library and the commands against a scripted HTTP/2 server: error pages, odd settings and slow links."""

import asyncio
import re
import socket
import threading
import time
from contextlib import contextmanager, suppress

import h2.config
import h2.connection
import h2.events
import h2.exceptions
import h2.settings
import hpack
import pytest
from hypothesis import given, strategies

from quorate.client import AsyncClient, ChannelOptions, Client, EtcdError, LateError, OutcomeUnknownError, errors
from quorate.client.transport.attempts import FRESH_S
from quorate.client.transport.channel import TIMEOUT_UNITS, grpc_timeout
from quorate.client.transport.http2 import Http2Session
from quorate.ctl import quoratectl
from quorate.proto import frames
from quorate.proto import rpc_pb2 as rpc

GRPC = [(":status", "200"), ("content-type", "application/grpc")]
OK = [("grpc-status", "0")]
PAGE = b"<html>Bad Gateway</html>"
Settings = h2.settings.SettingCodes


def framed(message):
    body = message.SerializeToString()
    return b"\0" + len(body).to_bytes(4) + body


def answering(headers, body=b"", trailers=None):
    def answer(connection, stream):
        connection.send_headers(stream, headers)
        for start in range(0, len(body), 16_000):
            connection.send_data(stream, body[start : start + 16_000])
        if trailers:
            connection.send_headers(stream, trailers, end_stream=True)
        else:
            connection.end_stream(stream)

    return answer


def silent(connection, stream):
    pass


GOOD = answering(GRPC, framed(rpc.RangeResponse(count=1)), OK)
LEARNER = answering(GRPC, b"", [("grpc-status", "9"), ("grpc-message", errors.LEARNER_TEXT)])
NO_SUCCESS = {
    **{
        f"page {status}": answering([(":status", str(status)), ("content-type", "text/html")], PAGE)
        for status in (200, 302, 403, 404, 500, 502, 503, 504)
    },
    "empty page": answering([(":status", "200")]),
    "no trailers": answering(GRPC, framed(rpc.PutResponse())),
    "trailers without a status": answering(GRPC, framed(rpc.PutResponse()), [("x", "y")]),
    "no message": answering(GRPC, b"", OK),
    "half a message": answering(GRPC, framed(rpc.PutResponse()) + b"\0\0", OK),
    "no protobuf": answering(GRPC, b"\0\0\0\0\1\xff", OK),
    "an error behind the message": answering(GRPC, framed(rpc.PutResponse()), [("grpc-status", "13")]),
    "reset": lambda connection, stream: connection.reset_stream(stream, 8),
}


@contextmanager
def scripted(*answers, settings=None, bytes_per_s=0, seen=None):
    """Answer the first message of each call with the next function; the last one repeats."""
    left = list(answers)

    def serve(link):
        connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        connection.initiate_connection()
        connection.update_settings(settings or {})
        with link, suppress(OSError, h2.exceptions.StreamClosedError):  # the client has given up
            while data := link.recv(65_536):
                for event in connection.receive_data(data):
                    if seen is not None:
                        seen.append(event)
                    if isinstance(event, h2.events.DataReceived):
                        (left.pop(0) if len(left) > 1 else left[0])(connection, event.stream_id)
                out = connection.data_to_send()
                for start in range(0, len(out), 4096):
                    link.sendall(out[start : start + 4096])
                    time.sleep(4096 / bytes_per_s if bytes_per_s else 0)  # the speed of the link

    def accept():
        with suppress(OSError):
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)


@pytest.mark.parametrize("kind", NO_SUCCESS)
def test_no_command_succeeds_without_the_servers_word(kind, capsys):
    with scripted(NO_SUCCESS[kind]) as endpoint:
        for words in (["put", "k", "v"], ["get", "k"], ["del", "k"]):
            assert quoratectl.run(["--endpoints", endpoint, "--command-timeout=100ms", *words]) == 1
            assert capsys.readouterr().out == ""


@pytest.mark.parametrize("line", ["user list", "role list", "lease list", "lease timetolive 1"])
def test_a_listing_without_a_given_limit_gives_up_at_a_proxy_without_members(line, monkeypatch):
    monkeypatch.setattr("quorate.ctl.settings.LISTING_S", 0.1)
    with scripted(NO_SUCCESS["page 502"]) as endpoint:
        assert quoratectl.run(["--endpoints", endpoint, *line.split()]) == 1


@pytest.mark.parametrize("kind", ["page 502", "page 503", "page 504", "no trailers", "reset"])
def test_after_a_proxys_failure_a_read_is_repeated_and_a_write_is_not(kind):
    with scripted(NO_SUCCESS[kind], GOOD, NO_SUCCESS[kind], GOOD) as endpoint, Client(endpoint) as client:
        assert client.get("k").count == 1
        with pytest.raises(OutcomeUnknownError):
            client.put("k", "v")


@pytest.mark.parametrize("ending", [*(NO_SUCCESS[kind] for kind in ("page 502", "reset")), answering(GRPC), LEARNER])
def test_a_watcher_resumes_however_its_stream_ends(ending):
    change = answering(GRPC, framed(rpc.WatchResponse(events=[{"kv": {"key": b"k", "mod_revision": 2}}])))
    with scripted(ending, change) as endpoint, Client([endpoint, endpoint]) as client:
        assert next(iter(client.watch("k", timeout_s=20))).events[0].kv.key == b"k"


def test_learners_are_skipped_unless_there_is_no_other_endpoint():
    with scripted(LEARNER) as learner, scripted(GOOD) as voter:
        for endpoints in ([learner, voter], [voter, learner], [learner, learner, voter]):
            for call in (lambda client: client.get("k"), lambda client: client.put("k", "v")):
                with Client(endpoints) as client:
                    assert all(call(client) for _ in endpoints)
        with Client([learner, learner]) as client, pytest.raises(EtcdError, match="not supported for learner"):
            client.put("k", "v")


@given(strategies.floats(0, 1e11))
def test_a_time_limit_has_eight_digits_and_is_never_shorter(seconds):
    amount, unit = re.fullmatch(r"([1-9]\d{0,7})(\w)", grpc_timeout(seconds)).groups()
    unit_s = dict(TIMEOUT_UNITS)[unit]
    assert seconds * (1 - 1e-12) <= int(amount) * unit_s <= seconds * (1 + 1e-12) + unit_s


def test_a_smaller_header_table_is_acknowledged():
    with scripted(GOOD, settings={Settings.HEADER_TABLE_SIZE: 0}) as endpoint, Client(endpoint) as client:
        assert [client.get("k").count for _ in range(3)] == [1, 1, 1]


def test_an_answer_on_a_slow_link_may_take_longer_than_a_ping():
    large = answering(GRPC, framed(rpc.RangeResponse(kvs=[{"value": bytes(250_000)}])), OK)
    seen = []
    with (
        scripted(large, bytes_per_s=100_000, seen=seen) as endpoint,
        Client(endpoint, timeout_s=30, channel=ChannelOptions(keepalive_timeout_s=0.6)) as client,
    ):
        assert len(client.value("k")) == 250_000
    assert sum(isinstance(event, h2.events.RequestReceived) for event in seen) == 1


def test_writes_to_a_slow_server_do_not_send_a_ping_each():
    async def write(endpoint):
        async with AsyncClient(endpoint) as client:
            await client.connection.connect(time.monotonic() + 20)
            puts = []
            for _ in range(4):
                puts.append(asyncio.create_task(client.put("k", "v", timeout_s=20)))
                assert not (await asyncio.wait(puts, timeout=FRESH_S + 0.05))[0]
            for put in puts:
                put.cancel()

    seen = []
    with scripted(silent, seen=seen) as endpoint:
        asyncio.run(write(endpoint))
    assert sum(isinstance(event, h2.events.PingReceived) for event in seen) == 1


@pytest.mark.parametrize("user", [None, "alice"])
def test_the_time_limit_covers_the_wait_for_a_stream_and_for_a_token(user):
    async def wait(endpoint):
        async with AsyncClient(endpoint, user=user, password="p", timeout_s=None) as client, asyncio.timeout(20):
            await client.connection.connect(time.monotonic() + 20)
            blocking = asyncio.create_task(client.get("k"))
            while not any(isinstance(event, h2.events.DataReceived) for event in seen):  # noqa: ASYNC110 - a thread's list
                await asyncio.sleep(0.01)
            for call in (client.get("k", timeout_s=0.1), client.put("k", "v", timeout_s=0.1)):
                with pytest.raises(LateError):
                    await call
            blocking.cancel()

    seen = []
    with scripted(silent, settings={Settings.MAX_CONCURRENT_STREAMS: 1}, seen=seen) as endpoint:
        asyncio.run(wait(endpoint))


def test_a_lease_is_lost_by_the_clock_while_its_renewal_hangs(monkeypatch):
    async def hang(*_):
        await asyncio.Event().wait()

    async def work(endpoint):
        async with AsyncClient(endpoint) as client, asyncio.timeout(20):
            lease = await client.lease(1)
            with pytest.raises(errors.LeaseExpiredError):
                await lease.run(hang())

    monkeypatch.setattr("quorate.client.lease.renew", hang)
    with scripted(answering(GRPC, framed(rpc.LeaseGrantResponse(ID=1, TTL=1)), OK)) as endpoint:
        asyncio.run(work(endpoint))


@pytest.mark.parametrize(
    ("resumed", "linearizable", "is_restored"),
    [
        ((1, 9), None, False),
        ((1, 4), (1, 9), False),
        ((1, 4), (1, 4), True),
        ((2, 9), None, True),
        ((2, 4), (2, 99), True),
    ],
)
def test_a_watcher_notices_another_history_and_tolerates_a_member_that_lags(resumed, linearizable, is_restored):
    def header(cluster_id, revision):
        return {"cluster_id": cluster_id, "revision": revision}

    change = framed(rpc.WatchResponse(events=[{"kv": {"key": b"k", "mod_revision": 10}}]))
    answers = [
        answering(GRPC, framed(rpc.WatchResponse(created=True, header=header(1, 9)))),
        answering(GRPC, framed(rpc.WatchResponse(created=True, header=header(*resumed))) + change),
    ]
    if linearizable:
        answers.append(answering(GRPC, framed(rpc.RangeResponse(header=header(*linearizable))), OK))
    with scripted(*answers) as endpoint, Client(endpoint) as client:
        responses = iter(client.watch("k", timeout_s=20))
        if is_restored:
            with pytest.raises(errors.RestoredError):
                next(responses)
        else:
            assert next(responses).events[0].kv.mod_revision == 10


@given(strategies.lists(strategies.dictionaries(strategies.sampled_from("abc"), strategies.sampled_from("xyz"))))
def test_a_repeated_header_block_is_read_with_the_table_of_its_time(blocks):
    encoder, session = hpack.Encoder(), Http2Session()
    encoder.header_table_size = 100  # two fields, so that indexes change their meaning
    for fields in (fields for each in blocks for fields in (each, each)):
        (event,) = session.receive(frames.frame(frames.HEADERS, frames.END_HEADERS, 1, encoder.encode(fields)))
        assert event.fields == fields
