"""A complete api worker, tested with grpcio over real sockets on both sides."""

import asyncio
import gc
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import grpc
import grpc.aio
import pytest

from harness.deadlines import until
from harness.fakes.http2_peer import RawClient
from harness.fakes.ring import LEADER
from quorate.api.calls import ring
from quorate.api.http2.limits import ConnectionLimits
from quorate.api.port.grpc import HOLD_BYTES
from quorate.api.port.listener import open_sockets
from quorate.proto import frames, health_pb2, rpc_pb2
from quorate.wire import errors
from quorate.wire.messages import Kind, Op
from quorate.wire.versions import ETCD_VERSION
from tests.api.worker import Worker, failure, get, put, run, unary, worker

KV = "/etcdserverpb.KV"


async def test_put_is_ordered_and_get_sees_it() -> None:
    async with worker() as w, w.channel() as channel:
        assert (await put(channel, b"foo", b"bar")).header.revision == 2
        found = await get(channel, b"foo")
        assert found.kvs[0].value == b"bar"
        assert w.fake.seen == [(Kind.PROPOSE, Op.PUT), (Kind.READ, Op.RANGE)]


async def test_messages_during_the_close_of_the_ring_are_dropped(caplog: pytest.LogCaptureFixture) -> None:
    """A stream that ends at the last moment still releases its place, one turn of the loop later."""
    async with worker() as w:
        w.ring.flush_soon()
    await asyncio.sleep(0)
    assert "Exception in callback" not in caplog.text


async def test_each_kind_of_call_uses_its_lane() -> None:
    ranges = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"a"))
    local = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=b"a", serializable=True))
    write = rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"a"))
    async with worker() as w, w.channel() as channel:
        await get(channel, b"a", serializable=True)
        await unary(channel, f"{KV}/Txn", rpc_pb2.TxnRequest(success=[ranges], failure=[local]))
        await unary(channel, f"{KV}/Txn", rpc_pb2.TxnRequest(success=[local]))
        await unary(channel, f"{KV}/Txn", rpc_pb2.TxnRequest())
        await unary(channel, f"{KV}/Txn", rpc_pb2.TxnRequest(failure=[write]))
        await unary(channel, f"{KV}/DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"a"))
        await unary(channel, f"{KV}/Compact", rpc_pb2.CompactionRequest(revision=1))
        assert w.fake.seen == [
            (Kind.LOCAL, Op.RANGE),
            (Kind.READ, Op.TXN),
            (Kind.LOCAL, Op.TXN),
            (Kind.LOCAL, Op.TXN),
            (Kind.PROPOSE, Op.TXN),
            (Kind.PROPOSE, Op.DELETE_RANGE),
            (Kind.PROPOSE, Op.COMPACT),
        ]


async def test_hundreds_of_calls_at_once_travel_in_chunks() -> None:
    async with worker() as w, w.channel() as one, w.channel(use_local_subchannel_pool=1) as two:
        answers = await asyncio.gather(*(put((one, two)[n % 2], b"%d" % n, b"v" * 300) for n in range(600)))
        assert sorted(answer.header.revision for answer in answers) == list(range(2, 602))
        assert sum(w.fake.chunks) == 600
        assert len(w.fake.chunks) < 300


async def test_errors_before_the_ring_have_etcds_text() -> None:
    async with worker() as w, w.channel() as channel:
        assert await failure(put(channel, b"", b"v")) == (3, "etcdserver: key is not provided")
        assert (await failure(unary(channel, f"{KV}/Put", b"\x0a\xff")))[0] == 13
        large = rpc_pb2.PutRequest(key=b"k", value=b"v" * 1_572_864)
        assert await failure(unary(channel, f"{KV}/Put", large)) == (3, "etcdserver: request is too large")
        huge = rpc_pb2.PutRequest(key=b"k", value=b"v" * 2_097_153)
        code, text = await failure(unary(channel, f"{KV}/Put", huge))
        assert code == 8
        assert text == f"grpc: received message larger than max ({len(huge.SerializeToString())} vs. 2097152)"
        assert w.fake.seen == []


async def test_unknown_methods_and_services_are_unimplemented() -> None:
    async with worker() as w, w.channel() as channel:
        text = "unknown method Increment for service etcdserverpb.KV"
        assert await failure(unary(channel, f"{KV}/Increment", b"")) == (12, text)
        assert await failure(unary(channel, "/no.Such/Thing", b"")) == (12, "unknown service no.Such")


async def test_refusal_of_consensus_reaches_the_caller() -> None:
    async with worker() as w, w.channel() as channel:
        w.fake.refuse = errors.LEADER_CHANGED
        assert await failure(get(channel, b"a")) == (14, "etcdserver: leader changed")
        w.fake.refuse = errors.TOO_MANY_REQUESTS
        assert await failure(put(channel, b"a", b"")) == (2, "etcdserver: too many requests")


async def test_client_deadline_ends_the_call_at_the_server_too() -> None:
    async with worker() as w, w.channel() as channel:
        w.fake.is_silent = True
        assert (await failure(put(channel, b"a", b"", timeout=0.2)))[0] == 4
        assert await answer_to_put(w, deadline_s=0.05) == [(errors.CONTEXT_DEADLINE_EXCEEDED, b"")]


async def answer_to_put(w: Worker, value: bytes = b"", deadline_s: float | None = None) -> list[tuple[Any, bytes]]:
    """Put without a client. Returns the errors and bodies with which the call was answered."""
    answers: list[tuple[Any, bytes]] = []
    request = rpc_pb2.PutRequest(key=b"a", value=value).SerializeToString()
    w.calls.unary(f"{KV}/Put", request, {}, lambda *answer: answers.append(answer), deadline_s)
    await until(lambda: answers)
    return answers


async def test_long_waiting_requests_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    async with worker(election_timeout_s=0.05, request_timeout_s=0.4, slow_s=0.05) as w:
        w.fake.is_silent = True
        answers: list[tuple[int, str, bytes]] = []
        for _ in range(3):
            w.ring.add(w.ring.writes, Op.PUT, b"secret", lambda *end: answers.append(end))
        await until(lambda: len(answers) == 3)
    (told,) = [record for record in caplog.records if record.message == "request stats"]
    fields = cast(Any, told).fields
    assert ("PROPOSE", 3) == (fields["response type"], fields["requests"])
    assert "secret" not in str(vars(told))


async def test_request_without_an_answer_times_out_as_etcds() -> None:
    async with worker(election_timeout_s=0.05, request_timeout_s=0.1) as w:
        w.ring.leader_seen_at = 0.0
        w.fake.is_silent = True
        assert await answer_to_put(w) == [(errors.TIMEOUT, b"")]
        assert w.ring.waiting == 0


async def test_a_timeout_after_an_election_names_the_election() -> None:
    async with worker(election_timeout_s=0.5, request_timeout_s=0.0) as w:
        w.fake.is_silent = True
        asyncio.get_running_loop().call_soon(w.fake.say_role, replace(LEADER, term=3))  # after the put has begun
        assert await answer_to_put(w) == [(errors.TIMEOUT_DUE_TO_LEADER_FAIL, b"")]


async def test_cancelled_call_does_not_disturb_its_neighbours() -> None:
    async with worker() as w, w.channel() as channel:
        w.fake.holds = True
        gone = asyncio.ensure_future(put(channel, b"a", b""))
        stays = asyncio.ensure_future(put(channel, b"b", b""))
        await until(lambda: w.fake.held == 2)
        gone.cancel()
        with pytest.raises(asyncio.CancelledError):
            await gone
        w.fake.release()
        assert (await stays).header.revision in (2, 3)


async def test_reads_survive_a_restart_of_storage_and_writes_get_their_answer() -> None:
    async with worker() as w, w.channel() as channel:
        await put(channel, b"a", b"1")
        w.fake.holds = True
        reads = [asyncio.ensure_future(get(channel, b"a", serializable=bool(n % 2))) for n in range(10)]
        await until(lambda: w.fake.held == 10)
        w.fake.stop_storage()
        w.fake.holds = False
        write = asyncio.ensure_future(put(channel, b"a", b"2"))
        w.fake.start_storage()
        assert {(await read).kvs[0].value for read in reads} <= {b"1", b"2"}
        assert (await write).header.revision == 3


async def test_reads_survive_a_restart_of_consensus() -> None:
    async with worker() as w, w.channel() as channel:
        w.fake.is_silent = True
        read = asyncio.ensure_future(get(channel, b"a"))
        await until(lambda: w.ring.waiting == 1)
        await asyncio.sleep(0)
        w.fake.stop_consensus()
        w.fake.is_silent = False
        w.fake.start_consensus()
        assert (await read).count == 0


async def test_writes_during_a_restart_of_consensus_are_ordered_afterwards() -> None:
    async with worker() as w, w.channel() as channel:
        assert (await put(channel, b"a", b"")).header.revision == 2
        await w.stop_consensus()
        write = asyncio.ensure_future(put(channel, b"a", b""))
        await until(lambda: w.ring.waiting == 1)
        w.fake.start_consensus()
        assert (await write).header.revision == 3


async def test_calls_that_timed_out_during_a_restart_free_their_place(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ring, "UNSENT_BYTES_MAX", 1000)
    async with worker(election_timeout_s=0.05, request_timeout_s=0.2) as w:
        await w.stop_consensus()
        for _ in range(3):
            assert await answer_to_put(w, bytes(2000)) == [(errors.TIMEOUT, b"")]
        w.fake.start_consensus()
        await until(lambda: w.ring.consensus.opened and not w.ring.consensus.gone())
        assert [error for error, _ in await answer_to_put(w, bytes(2000))] == [None]


async def test_calls_wait_for_a_restarting_process() -> None:
    async with worker() as w, w.channel() as channel:
        w.fake.stop_storage()
        local = asyncio.ensure_future(get(channel, b"a", serializable=True))
        await until(lambda: w.ring.waiting == 1)
        w.fake.start_storage()
        assert (await local).count == 0


async def test_call_that_wants_a_leader_is_refused_without_one() -> None:
    async with worker() as w, w.channel() as channel:
        await w.say_role(leader_id=0, is_leader=False)
        wants = (("hasleader", "true"),)
        assert await failure(get(channel, b"a", metadata=wants)) == (14, "etcdserver: no leader")
        assert (await get(channel, b"a", serializable=True)).count == 0


async def test_stream_that_wants_a_leader_ends_when_there_is_none_for_long() -> None:
    async with worker(election_timeout_s=0.03) as w, w.channel() as channel:
        watch = channel.unary_stream("/grpc.health.v1.Health/Watch")
        wants = watch(b"", metadata=(("hasleader", "true"),))
        bears = watch(b"")
        assert health_pb2.HealthCheckResponse.FromString(await wants.read()).status == 1
        assert health_pb2.HealthCheckResponse.FromString(await bears.read()).status == 1
        w.fake.say_role(replace(LEADER, leader_id=0, is_leader=False))
        assert await failure(wants.read()) == (14, "etcdserver: no leader")
        assert not bears.done()
        bears.cancel()


async def test_learner_answers_serializable_reads_and_status_only() -> None:
    async with worker() as w, w.channel() as channel:
        await w.say_role(is_learner=True)
        refused = (9, "etcdserver: rpc not supported for learner")
        assert await failure(get(channel, b"a")) == refused
        assert await failure(put(channel, b"a", b"")) == refused
        assert await failure(unary(channel, "/grpc.health.v1.Health/Check", b"")) == refused
        assert (await get(channel, b"a", serializable=True)).count == 0
        status = await unary(channel, "/etcdserverpb.Maintenance/Status", b"")
        assert rpc_pb2.StatusResponse.FromString(status).isLearner


async def test_status_is_composed_of_both_shares() -> None:
    async with worker() as w, w.channel() as channel:
        body = await unary(channel, "/etcdserverpb.Maintenance/Status", b"")
        status = rpc_pb2.StatusResponse.FromString(body)
        assert (status.version, status.dbSize, status.raftIndex) == (ETCD_VERSION, 4096, 9)
        assert status.leader == LEADER.leader_id
        assert list(status.errors) == []
        assert status.HasField("downgradeInfo")  # Go clients read its fields
        await w.say_role(leader_id=0, is_leader=False)
        body = await unary(channel, "/etcdserverpb.Maintenance/Status", b"")
        assert list(rpc_pb2.StatusResponse.FromString(body).errors) == ["etcdserver: no leader"]


async def test_members_are_listed_by_consensus() -> None:
    async with worker() as w, w.channel() as channel:
        body = await unary(channel, "/etcdserverpb.Cluster/MemberList", b"")
        assert [m.name for m in rpc_pb2.MemberListResponse.FromString(body).members] == ["default"]


async def test_health_check_knows_the_empty_name_only() -> None:
    async with worker() as w, w.channel() as channel:
        method = "/grpc.health.v1.Health/Check"
        body = await unary(channel, method, b"")
        assert health_pb2.HealthCheckResponse.FromString(body).status == 1
        listed = health_pb2.HealthListResponse.FromString(await unary(channel, "/grpc.health.v1.Health/List", b""))
        assert {"": 1} == {name: each.status for name, each in listed.statuses.items()}
        request = health_pb2.HealthCheckRequest(service="other")
        assert await failure(unary(channel, method, request)) == (5, "unknown service")


async def test_http11_on_the_same_port_reaches_the_application() -> None:
    async with worker() as w:
        reader, writer = await asyncio.open_connection(*w.host_and_port)
        for piece in (b"G", b"ET / HTTP/1.1\r\n", b"Host: x\r\nConnection: close\r\n\r\n"):
            writer.write(piece)
            await writer.drain()
        answer = await reader.read()
        writer.close()
    assert answer.startswith(b"HTTP/1.1 200 OK\r\n")
    assert answer.endswith(b"hello")


async def test_a_unix_socket_works_and_replaces_an_abandoned_one(tmp_path: Path) -> None:
    path = tmp_path / "s"
    async with worker(url=f"unix://{path}") as w, grpc.aio.insecure_channel(f"unix:{w.address}") as channel:
        assert (await put(channel, b"a", b"")).header.revision == 2
    assert not path.exists()


async def test_port_in_use_is_an_os_error() -> None:
    async with worker() as w:
        with pytest.raises(OSError, match="in use"):
            open_sockets(f"http://{w.address}")


async def test_a_client_that_never_reads_delays_no_other_and_uses_little_memory() -> None:
    large, asked = 4_000_000, 12
    limits = ConnectionLimits(message_bytes_max=large + 1_000)
    async with (
        worker(limits=limits, max_request_bytes=large + 100) as w,
        w.channel(max_receive_message_length=-1, max_send_message_length=-1) as channel,
    ):
        await put(channel, b"large", b"v" * large)
        client = RawClient()
        _, slow = await asyncio.open_connection(*w.host_and_port, limit=1)  # it never reads
        slow.write(frames.PREFACE + frames.settings({}) + reads(client, b"large", range(asked)))
        await until(lambda: len(w.fake.seen) == 1 + asked and not w.ring.waiting)
        connection = next(c for c in w.listener.grpc.connections if c.queued_bytes)
        kept = connection.held_bytes
        assert HOLD_BYTES < connection.queued_bytes <= asked * (large + 1_000)
        slow.write(reads(client, b"large", range(asked, 2 * asked)))
        await until(lambda: connection.held_bytes > kept)
        for n in range(50):
            await put(channel, b"%d" % n, b"")
        assert (await get(channel, b"large")).kvs[0].value == b"v" * large
        assert len(w.fake.seen) == 1 + asked + 51, "what it asked for beyond the bound was not begun"
        assert connection.held_bytes < kept + large
        slow.close()
        await until(lambda: connection not in w.listener.grpc.connections)


def reads(client: RawClient, key: bytes, numbers: range) -> bytes:
    """Build range calls with these stream numbers, all for the same key."""
    body = rpc_pb2.RangeRequest(key=key).SerializeToString()
    return b"".join(client.call(2 * number + 1, body, f"{KV}/Range") for number in numbers)


async def test_shutdown_finishes_calls_in_progress_and_rejects_new_ones() -> None:
    async with worker() as w, w.channel() as channel:
        w.fake.holds = True
        last = asyncio.ensure_future(put(channel, b"a", b""))
        await until(lambda: w.fake.held == 1)
        closing = asyncio.ensure_future(w.listener.close(5.0))
        await asyncio.sleep(0)
        w.fake.release()
        assert (await last).header.revision == 2
        await closing
        assert w.listener.connections == 0
        assert (await failure(put(channel, b"b", b"", timeout=1.0)))[0] in (4, 14)


async def watching(channel: grpc.aio.Channel) -> grpc.aio.StreamStreamCall:
    call = channel.stream_stream("/etcdserverpb.Watch/Watch")()
    await call.write(rpc_pb2.WatchRequest(create_request={"key": b"k", "start_revision": 2}).SerializeToString())
    assert rpc_pb2.WatchResponse.FromString(await call.read()).created
    return call


async def test_shutdown_ends_streams_that_would_not_end_by_themselves() -> None:
    async with worker() as w, w.channel() as channel:
        watch = await watching(channel)
        health = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"")
        await health.read()
        w.fake.holds = True
        last = asyncio.ensure_future(put(channel, b"a", b""))
        await until(lambda: w.fake.held == 1)
        closing = asyncio.ensure_future(w.listener.close(3600.0))
        for stream in (watch, health):
            assert await stream.code() == grpc.StatusCode.UNAVAILABLE
            assert await stream.details() == "etcdserver: server stopped"
        assert not closing.done()
        w.fake.release()
        assert (await last).header.revision == 2
        await closing
        assert w.listener.grpc.streams == 0


async def test_shutdown_ends_lasting_streams_of_the_gateway_once() -> None:
    async with worker() as w:
        ended: list[tuple[int, str]] = []
        streams = [
            w.calls.stream("/etcdserverpb.Watch/Watch", {}, lambda _body: None, lambda *end: ended.append(end))
            for _ in range(2)
        ]
        streams[0].cancel()
        w.listener.grpc.drain()
        w.listener.grpc.drain()
        assert ended == [(errors.STOPPED,)]


def test_ended_calls_are_freed_without_the_garbage_collector() -> None:
    """The garbage collector runs only after a hundred thousand new objects. Until then, reference cycles would stay."""

    async def come_and_go(w: Worker) -> None:
        async with w.channel(use_local_subchannel_pool=1) as channel:
            await put(channel, b"k", b"v")
            (await watching(channel)).cancel()

    async def scenario() -> None:
        async with worker() as w:
            await come_and_go(w)
            gc.collect()
            gc.disable()
            for _ in range(20):
                await come_and_go(w)
            await until(lambda: not w.server.connections)
            gc.set_debug(gc.DEBUG_SAVEALL)
            gc.collect()
            left = [type(one) for one in gc.garbage if type(one).__module__.startswith("quorate.api")]
            assert not left

    try:
        run(scenario)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()
