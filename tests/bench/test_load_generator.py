"""The load generator counts and times the real answers of a server."""

from collections.abc import Iterator

import pytest

from bench.cases.basic import put_all
from bench.generator import engine, http2, messages
from harness.deadlines import wait_until
from harness.nodes import servers
from quorate.testing.ports import HOST


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Node]:
    with servers.running(servers.quorate(), 1, tmp_path_factory.mktemp("bench")) as cluster:
        yield cluster.nodes[0]


def puts(node: servers.Node, *options: str) -> dict[str, float]:
    """The figures of the first half second in which the node answers."""
    command = ["-m", "bench.generator.unary", "put", "--endpoints", node.endpoint, "--seconds=0.5", "--warmup=0"]
    figures = {}
    wait_until(lambda: figures.update(servers.load([*command, *options])) or figures["throughput"], "a put is answered")
    return figures


@pytest.mark.slow
def test_closed_loop_counts_no_more_calls_than_the_server_has_applied(node: servers.Node) -> None:
    before = node.status()["revision"]
    figures = puts(node, "--connections", "8")
    assert figures["errors"] == 0
    assert 0 < figures["throughput"] * 0.5 <= node.status()["revision"] - before
    assert 0 < figures["p50_ms"] <= figures["p99_ms"] <= figures["max_ms"]


@pytest.mark.slow
def test_open_loop_sends_no_faster_than_asked_for(node: servers.Node) -> None:
    assert 0 < puts(node, "--rate", "100")["throughput"] <= 105


@pytest.mark.slow
def test_messages_longer_than_a_frame_are_split_and_a_download_counts_their_bytes(node: servers.Node) -> None:
    put_all(node, [b"long/%02d" % number for number in range(20)], b"x" * 50_000)
    question = messages.range_(b"long/", b"long0")
    answer = node.call(messages.KV_RANGE, question)
    assert 20 == messages.first_number(answer, 4)
    assert len(answer) == engine.download(HOST, node.client_port, messages.KV_RANGE, question)


def test_frames_cut_anywhere_are_put_together() -> None:
    client = http2.Connection(messages.KV_PUT, "test")
    client.request(b"")
    trailers = b"\x88\x00\x0bgrpc-status\x010"
    stream = b"".join(
        http2.frame(http2.DATA, 0, n, b"answer") + http2.frame(http2.HEADERS, 0x5, n, trailers) for n in (1, 3)
    )
    done = [stream_id for byte in stream for stream_id in client.receive(bytes([byte]))]
    assert done == [1, 3]


def test_failed_call_is_an_error_and_not_a_latency() -> None:
    client = http2.Connection(messages.KV_PUT, "test")
    trailers = b"\x88\x00\x0bgrpc-status\x0214\x00\x0cgrpc-message\x04gone"
    assert client.receive(http2.frame(http2.HEADERS, 0x5, 1, trailers)) == []
    assert (client.errors, client.failed, client.first_error) == (1, [1], "grpc-status 14: gone")


def test_ping_and_settings_are_acknowledged() -> None:
    client = http2.Connection(messages.KV_PUT, "test")
    client.take_out()
    client.receive(http2.frame(http2.SETTINGS, 0, 0) + http2.frame(http2.PING, 0, 0, b"12345678"))
    expected = http2.frame(http2.SETTINGS, 1, 0) + http2.frame(http2.PING, 1, 0, b"12345678")
    assert expected == client.take_out()


def test_calls_wait_for_the_servers_window() -> None:
    client = http2.Connection(messages.KV_PUT, "test")
    client.request(b"x" * 60_000)
    assert not client.can_send(10_000)
    client.receive(http2.frame(http2.WINDOW_UPDATE, 0, 0, (60_000).to_bytes(4)))
    assert client.can_send(10_000)
