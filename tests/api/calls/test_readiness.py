"""The conditions under which a starting member serves gRPC, and its answers before that."""

import asyncio
from dataclasses import replace

import pytest
from hpack import Encoder

from harness.deadlines import until
from harness.fakes.ring import LEADER
from quorate.api.calls import readiness
from quorate.node.process import scoreboard
from quorate.proto import frames
from quorate.wire import errors
from tests.api.worker import worker


@pytest.fixture(autouse=True)
def own_scoreboard(monkeypatch):
    monkeypatch.setattr(scoreboard, "_scoreboard", scoreboard.Scoreboard())


@pytest.mark.parametrize(
    ("role", "is_silent", "refusal", "joins"),
    [
        pytest.param(LEADER, False, None, True, id="leader"),
        pytest.param(replace(LEADER, is_leader=False, is_learner=True), False, None, True, id="learner"),
        pytest.param(LEADER, False, errors.CORRUPT, True, id="other data than its leader"),
        pytest.param(replace(LEADER, leader_id=0), False, None, False, id="no leader"),
        pytest.param(replace(LEADER, is_published=False), False, None, False, id="not published"),
        pytest.param(LEADER, True, None, False, id="no quorum, or far behind"),
        pytest.param(LEADER, False, errors.NO_LEADER, False, id="recovering"),
    ],
)
async def test_a_member_has_joined_when_it_is_published_and_reads(role, is_silent, refusal, joins) -> None:
    async with worker() as w:
        w.fake.is_silent, w.fake.refuse = is_silent, refusal
        w.fake.say_role(role)
        await until(lambda: w.ring.role == role)
        waiting = asyncio.ensure_future(readiness.wait_joined(w.ring))
        if not joins:
            await asyncio.wait([waiting], timeout=0.2)
            assert (False, False) == (waiting.done(), scoreboard.has_joined())
            w.fake.is_silent, w.fake.refuse = False, None
            w.fake.say_role(LEADER)
        await waiting
        assert scoreboard.has_joined()


async def first_reply(address: str, path: str, content_type: str) -> tuple[int, bytes]:
    """Send a request without waiting for the server's settings. Returns the first frame of its stream."""
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": host, "content-type": content_type}
    writer.write(frames.PREFACE + frames.frame(frames.SETTINGS, 0, 0, b""))
    writer.write(frames.frame(frames.HEADERS, frames.END_HEADERS, 1, Encoder().encode({**fields, "te": "trailers"})))
    writer.write(frames.frame(frames.DATA, frames.END_STREAM, 1, b"\0\0\0\0\3\n\1k"))
    try:
        while True:
            head, _flags, stream_id = frames.frame_header.unpack(await reader.readexactly(frames.FRAME_HEADER_BYTES))
            payload = await reader.readexactly(head >> 8)
            if stream_id and head & 0xFF != frames.WINDOW_UPDATE:
                return head & 0xFF, payload
    finally:
        writer.close()


async def test_before_the_join_every_grpc_method_is_refused_unprocessed_and_other_requests_are_answered() -> None:
    async with worker() as w:
        w.calls.has_joined = False
        refused = (frames.RST_STREAM, frames.REFUSED_STREAM.to_bytes(4, "big"))
        for method in (*w.calls.routes, *w.calls.streams):
            assert refused == await first_reply(w.address, method, "application/grpc"), method
        assert not w.fake.seen
        assert (await first_reply(w.address, "/livez", "text/plain"))[0] == frames.HEADERS
