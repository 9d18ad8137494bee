"""Maintenance.Snapshot of an api worker: the remaining size decreases, the digest comes last, and no socket file
remains.
"""

from hashlib import sha256

import grpc.aio
import pytest

from harness.deadlines import until
from quorate.proto.rpc_pb2 import SnapshotRequest, SnapshotResponse
from quorate.wire import errors
from quorate.wire.backups import SIZE
from tests.api.worker import TIMEOUT_S, Worker, failure, worker

METHOD = "/etcdserverpb.Maintenance/Snapshot"
CONTENT = bytes(range(256)) * 1024 + b"\1" * 512
STREAM = SIZE.pack(len(CONTENT)) + CONTENT + sha256(CONTENT).digest()


async def download(channel: grpc.aio.Channel) -> list[SnapshotResponse]:
    call = channel.unary_stream(METHOD)(SnapshotRequest().SerializeToString(), timeout=TIMEOUT_S)
    return [SnapshotResponse.FromString(message) async for message in call]


def sockets(one: Worker) -> list[str]:
    return [path.name for path in one.fake.run_directory.glob("b[0-9]*")]


async def test_a_snapshot_arrives_in_blobs_and_ends_with_its_digest() -> None:
    async with worker() as one, one.channel() as channel:
        one.fake.backup = STREAM
        *blobs, last = await download(channel)
        assert CONTENT == b"".join(each.blob for each in blobs)
        assert max(len(each.blob) for each in blobs) <= 32 * 1024
        left = [len(CONTENT) - sum(len(each.blob) for each in blobs[: n + 1]) for n in range(len(blobs))]
        assert left == [each.remaining_bytes for each in blobs]
        assert (0, sha256(CONTENT).digest()) == (last.remaining_bytes, last.blob)
        assert {"3.6.0"} == {each.version for each in (*blobs, last)}
        assert not sockets(one)


async def test_a_disconnected_client_leaves_no_socket() -> None:
    async with worker() as one, one.channel() as channel:
        one.fake.backup = STREAM
        one.fake.holds = True
        call = channel.unary_stream(METHOD)(b"", timeout=TIMEOUT_S)
        await until(lambda: one.fake.held == 1)
        call.cancel()
        await until(lambda: not sockets(one))
        one.fake.release()


async def test_a_slow_client_gets_everything() -> None:
    async with worker() as one, one.channel(**{"http2.lookahead_bytes": 1024}) as channel:
        content = CONTENT * 100
        one.fake.backup = SIZE.pack(len(content)) + content + sha256(content).digest()
        call = channel.unary_stream(METHOD)(b"", timeout=TIMEOUT_S)
        digest, last = sha256(), b""
        async for message in call:
            digest.update(last)
            last = SnapshotResponse.FromString(message).blob
        assert digest.digest() == last


async def test_a_snapshot_waits_longer_than_other_calls() -> None:
    async with worker(election_timeout_s=0.01, request_timeout_s=0.01) as one, one.channel() as channel:
        one.fake.backup = None
        one.fake.holds = True
        call = channel.unary_stream(METHOD)(b"", timeout=TIMEOUT_S)
        await until(lambda: one.fake.held == 1)
        other = channel.unary_unary("/etcdserverpb.KV/Put")(b"\x0a\x01k")
        assert (await failure(other))[1] == errors.TIMEOUT.text
        one.fake.release()
        with pytest.raises(grpc.aio.AioRpcError, match="cannot read"):
            [message async for message in call]


@pytest.mark.parametrize("length", [0, 5, 8, 100_000, len(STREAM) - 1])
async def test_a_snapshot_that_is_cut_short_fails(length: int) -> None:
    async with worker() as one, one.channel() as channel:
        one.fake.backup = STREAM[:length]
        with pytest.raises(grpc.aio.AioRpcError, match="could not read its database to the end"):
            await download(channel)
        assert not sockets(one)
