"""An internal fault ends one call: its caller gets an error, the log has one entry, and all others are served."""

import logging
from collections.abc import Awaitable, Callable
from typing import Any

import grpc.aio
import pytest
from google.protobuf.message import Message

from harness.deadlines import until
from quorate.api.calls import faults
from quorate.api.calls.dispatch import StreamRoute
from quorate.api.concurrency.recipes import RecipeKeys, Waiter
from quorate.api.credentials.passwords import Passwords
from quorate.api.v3rpc import kv
from quorate.api.v3rpc.snapshot import SnapshotCall
from quorate.proto import rpc_pb2, v3election_pb2, v3lock_pb2
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.messages import Kind, Op, Part
from tests.api.worker import TIMEOUT_S, Worker, failure, get, put, unary, worker

FAULT = errors.INTERNAL_FAULT
DETAIL = "nobody thought of this"


def breaks(*_: Any, **__: Any) -> Any:
    raise RuntimeError(DETAIL)


async def breaks_later(*_: Any, **__: Any) -> Any:
    raise RuntimeError(DETAIL)


def streamed(channel: grpc.aio.Channel, method: str, request: Message) -> Awaitable[bytes]:
    """Return the first response of a streaming call."""
    return channel.unary_stream(method)(request.SerializeToString(), timeout=TIMEOUT_S).read()


def told(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.exc_text or str(record.exc_info) for record in caplog.records if record.msg == faults.MESSAGE]


LOCK = v3lock_pb2.LockRequest(name=b"n", lease=7)
LEADER = v3election_pb2.LeaderRequest(name=b"n")
ALICE = rpc_pb2.AuthUserAddRequest(name="alice", password="secret")
SNAPSHOT = rpc_pb2.SnapshotRequest()
PUT = rpc_pb2.PutRequest(key=b"k", prev_kv=True)
PLACES = {  # the broken attribute and its substitute, and the call that meets it
    "a password's thread": (Passwords, "hash", breaks_later, unary, "/etcdserverpb.Auth/UserAdd", ALICE),
    "a lock": (Waiter, "create", breaks_later, unary, "/v3lockpb.Lock/Lock", LOCK),
    "an election": (RecipeKeys, "get", breaks_later, unary, "/v3electionpb.Election/Leader", LEADER),
    "an observation": (RecipeKeys, "get", breaks_later, streamed, "/v3electionpb.Election/Observe", LEADER),
    "a request": (kv, "check_put", breaks, unary, "/etcdserverpb.KV/Put", PUT),
    "a request of a stream": (SnapshotCall, "send", breaks, streamed, "/etcdserverpb.Maintenance/Snapshot", SNAPSHOT),
}


@pytest.mark.parametrize("place", PLACES)
async def test_a_bug_fails_one_call_and_is_logged(place, monkeypatch, caplog):
    caplog.set_level(logging.INFO)
    target, name, substitute, call, method, request = PLACES[place]
    async with worker() as api, api.channel() as channel:
        await put(channel, b"before", b"v")
        with monkeypatch.context() as broken:
            broken.setattr(target, name, substitute)
            assert await failure(call(channel, method, request)) == (FAULT.code, FAULT.text)
        await put(channel, b"after", b"v")
        assert (await get(channel, b"before")).kvs
    (trace,) = told(caplog)
    assert DETAIL in trace


async def test_a_stream_that_cannot_be_opened_is_ended(caplog: pytest.LogCaptureFixture) -> None:
    async with worker() as api, api.channel() as channel:
        method = "/grpc.health.v1.Health/Watch"
        api.calls.streams[method] = StreamRoute(breaks)
        assert await failure(streamed(channel, method, SNAPSHOT)) == (FAULT.code, FAULT.text)
        await put(channel, b"after", b"v")
    assert len(told(caplog)) == 1


def asked(api: Worker, done: Callable[[EtcdError | None, bytes], None]) -> None:
    request = rpc_pb2.RangeRequest(key=b"k").SerializeToString()
    api.ring.add(api.ring.local, Op.RANGE, request, done)


async def test_a_failing_callback_does_not_affect_other_answers(caplog: pytest.LogCaptureFixture) -> None:
    async with worker() as api:
        outcomes: list[tuple[int, str]] = []

        def fails(error: EtcdError | None, _response: bytes) -> None:
            outcomes.append(error)
            if not error:
                raise RuntimeError(DETAIL)

        asked(api, lambda error, _: outcomes.append(error))
        asked(api, fails)
        asked(api, lambda error, _: outcomes.append(error))
        await until(lambda: len(outcomes) == 4)
        assert outcomes == [None, None, FAULT, None]
        assert api.fake.chunks == [3]
        assert api.ring.waiting == 0
    assert len(told(caplog)) == 1


async def test_a_callback_that_also_fails_at_the_error_is_not_called_again(caplog: pytest.LogCaptureFixture) -> None:
    async with worker() as api, api.channel() as channel:
        asked(api, breaks)
        await until(lambda: api.ring.waiting == 0)
        await put(channel, b"after", b"v")
    assert len(told(caplog)) == 1


async def test_a_message_that_cannot_be_processed_ends_the_process() -> None:
    async with worker() as api:
        api.ring.on_message(Part.STORAGE, Kind.AUTH, breaks)
        api.fake.say_auth(True, 5)
        with pytest.raises(RuntimeError, match=DETAIL):
            await api.ring.fail()
