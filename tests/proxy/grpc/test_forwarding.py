"""What the proxy passes between a client and a member, with grpcio on both sides."""

import itertools
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import grpc
import pytest

from harness.deadlines import wait_until
from harness.nodes.proxies import proxy
from quorate.client import methods
from quorate.proto import rpc_pb2 as rpc

WAIT_S = 20
PIECE = bytes(1 << 20)


class ScriptedMember(grpc.GenericRpcHandler):
    """Answers every method as a stream, by the function in `handlers`."""

    def __init__(self):
        self.handlers = {}
        self.endpoint = ""

    def service(self, details):
        handler = self.handlers.get(details.method)
        return handler and grpc.stream_stream_rpc_method_handler(handler)


@contextmanager
def serving():
    member = ScriptedMember()
    server = grpc.server(ThreadPoolExecutor(4), [member])
    member.endpoint = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    server.start()
    try:
        yield member
    finally:
        server.stop(0)


@pytest.fixture(scope="module")
def member():
    with serving() as started:
        yield started


@pytest.fixture(scope="module")
def channel(member, tmp_path_factory):
    words = ("grpc-proxy", "start", "--endpoints", member.endpoint, "--namespace", "n/")
    with proxy(tmp_path_factory.mktemp("proxy"), *words) as started, grpc.insecure_channel(started.endpoint) as opened:
        yield opened


def test_an_unknown_method_is_forwarded_with_its_metadata_until_both_sides_end(member, channel):
    metadata = {"token": "t", "trace-bin": b"\xff\0,"}

    def echo(requests, context):
        assert metadata.items() <= dict(context.invocation_metadata()).items()
        yield b"+".join(requests)

    member.handlers["/later.KV/Echo"] = echo
    call = channel.stream_stream("/later.KV/Echo")(iter([b"a", b"", PIECE]), WAIT_S, tuple(metadata.items()))
    assert list(call) == [b"a++" + PIECE]


@pytest.mark.parametrize("path", [methods.PUT.path, methods.SNAPSHOT_PATH])
@pytest.mark.parametrize("timeout_s", [None, 1])
def test_a_call_ends_at_the_member_when_its_client_gives_up(member, channel, path, timeout_s):
    began, ended = threading.Event(), threading.Event()

    def hang(_requests, context):
        context.add_callback(ended.set)
        began.set()
        ended.wait(WAIT_S)
        return iter(())

    member.handlers[path] = hang
    call = channel.unary_stream(path)(b"", timeout_s)
    assert began.wait(WAIT_S)
    if timeout_s is None:
        call.cancel()
    assert ended.wait(WAIT_S)


@pytest.mark.parametrize(
    ("path", "request_", "code"),
    [
        ("/etcdserverpb.KV/RangeStream", b"\xff", grpc.StatusCode.INTERNAL),
        (methods.WATCH_PATH, b"\xff", grpc.StatusCode.INTERNAL),
        (methods.RANGE.path, b"\xff", grpc.StatusCode.INTERNAL),
        (methods.PUT.path, PIECE * 2, grpc.StatusCode.RESOURCE_EXHAUSTED),
        ("/later.KV/Absent", b"", grpc.StatusCode.UNIMPLEMENTED),
    ],
    ids=["unreadable stream", "unreadable watch", "unreadable call", "too large", "unknown to the member"],
)
def test_a_bad_request_ends_its_call(member, channel, path, request_, code):
    member.handlers["/etcdserverpb.KV/RangeStream"] = lambda requests, _context: requests
    assert channel.unary_stream(path)(request_, WAIT_S).code() is code


def test_a_client_that_does_not_read_slows_the_member_down(member, channel):
    sent = []

    def download(_requests, _context):
        for number in range(64):
            sent.append(number)
            yield PIECE

    member.handlers["/later.KV/Download"] = download
    member.handlers["/later.KV/Ping"] = lambda requests, _context: requests
    call = channel.unary_stream("/later.KV/Download")(b"", WAIT_S)
    for _ in range(200):  # the download shares the connections, and has as many turns
        assert channel.unary_unary("/later.KV/Ping")(b"x", WAIT_S) == b"x"
    assert len(sent) < 40
    assert sum(map(len, call)) == 64 * len(PIECE)


def test_requests_do_not_pile_up_before_a_member_that_does_not_read(member, channel):
    ended = threading.Event()

    def ignore(_requests, context):
        context.add_callback(ended.set)
        ended.wait(WAIT_S)
        return iter(())

    member.handlers["/later.KV/Upload"] = ignore
    call = channel.stream_stream("/later.KV/Upload")(itertools.repeat(PIECE, 100), WAIT_S)
    assert call.details() == "etcdserver: too many requests"


def test_the_proxy_follows_the_member_list_and_ends_streams_when_it_stops(tmp_path):
    with serving() as first, serving() as second:
        listed = rpc.MemberListResponse(members=[rpc.Member(clientURLs=[f"http://{second.endpoint}"])])
        for one in (first, second):
            one.handlers[methods.MEMBER_LIST.path] = lambda _requests, _context: iter([listed.SerializeToString()])
            one.handlers["/later.KV/Who"] = lambda requests, _context, one=one: (
                one.endpoint.encode() for _ in requests
            )
        words = ("grpc-proxy", "start", "--endpoints", first.endpoint, "--endpoints-auto-sync-interval", "50ms")
        with proxy(tmp_path, *words) as started, grpc.insecure_channel(started.endpoint) as opened:
            who = opened.unary_unary("/later.KV/Who")
            wait_until(lambda: who(b"", WAIT_S) == second.endpoint.encode(), "the listed member answers", WAIT_S)
            requests = queue.SimpleQueue()
            stream = opened.stream_stream("/later.KV/Who")(iter(requests.get, None), WAIT_S)
            requests.put(b"")
            next(stream)
            started.process.terminate()
            assert (stream.code(), stream.details()) == (grpc.StatusCode.UNAVAILABLE, "etcdserver: server stopped")
            requests.put(None)
            assert started.process.wait(WAIT_S) == 0
