"""The load generator counts and times the real answers of a server."""

import asyncio
from collections.abc import Iterator
from itertools import repeat

import pytest

from bench import load
from bench.cases.basic import put_all
from harness.callers import blocking, messages
from harness.deadlines import wait_until
from harness.nodes import servers
from quorate.client import errors
from quorate.client.transport.channel import PREFIX_BYTES
from quorate.proto import rpc_pb2


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Node]:
    with servers.running(servers.quorate(), 1, tmp_path_factory.mktemp("bench")) as cluster:
        yield cluster.nodes[0]


def puts(node: servers.Node, *options: str) -> dict[str, float]:
    """The figures of the first half second in which the node answers."""
    command = ["-m", "bench.load", "put", "--endpoints", node.endpoint, "--seconds=0.5", "--warmup=0"]
    figures = {}
    wait_until(lambda: figures.update(servers.load([*command, *options])) or figures["throughput"], "a put is answered")
    return figures


@pytest.mark.slow
def test_closed_loop_counts_no_more_calls_than_the_server_has_applied(node: servers.Node) -> None:
    before = node.status()["revision"]
    figures = puts(node, "--connections", "8")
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
    assert 20 == rpc_pb2.RangeResponse.FromString(answer).count
    assert PREFIX_BYTES + len(answer) == blocking.download(node.endpoint, messages.KV_RANGE, question)


@pytest.mark.slow
def test_failed_call_is_an_error_and_neither_an_answer_nor_a_latency(node: servers.Node) -> None:
    without_key = messages.put(b"", b"value")

    async def timed():
        async with load.connected([node.endpoint], 1) as channels:
            return await load.latencies_s(channels, messages.KV_PUT, repeat(without_key), load.lasting(60))

    for failing in (lambda: node.call(messages.KV_PUT, without_key), lambda: asyncio.run(timed())):
        with pytest.raises(errors.EtcdError, match="key is not provided"):
            failing()
