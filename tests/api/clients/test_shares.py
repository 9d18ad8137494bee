"""Fair shares: the rules alone, and behind a real port with a ring that holds its answers."""

import asyncio
from collections import Counter, deque
from functools import partial
from itertools import pairwise, product
from random import Random
from types import SimpleNamespace

import httpx
import pytest

from harness.deadlines import until
from quorate.api.clients import shares as rules
from quorate.api.clients.shares import CONTENDED_UNITS, SHARE_UNITS, Share, Shares
from quorate.api.http.metering import Metered
from quorate.api.port import grpc as port
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from tests.api.worker import TIMEOUT_S, failure, get, hello_app, put, unary, worker

SMALL, LARGE = 100, 100_000
FLOODS = {  # connections, calls of each, bytes of a request and of an answer
    "small puts": (1, 1000, SMALL, 0),
    "small puts on many connections": (100, 10, SMALL, 0),
    "large puts": (10, 10, LARGE, 0),
    "large puts, each on a connection": (100, 1, LARGE, 0),
    "short lists": (1, 1000, SMALL, 50_000),
    "long lists": (4, 5, SMALL, 20_000_000),
}


class Node:
    """Shares in front of a queue that is served in order."""

    def __init__(self) -> None:
        self.shares = Shares()
        self.started = deque()
        self.refused = 0
        self.now = 0.0

    def call(self, share, request_bytes=SMALL, answer_bytes=0):
        begin = partial(self._begin, share, request_bytes, answer_bytes)
        if units := self.shares.admit(share, request_bytes):
            begin(units)
        else:
            self.shares.hold(share, request_bytes, self.now, begin)
        return bool(units)

    def _begin(self, share, request_bytes, answer_bytes, units):
        if units:
            self.started.append((share, units, request_bytes, answer_bytes))
        else:
            self.refused += 1

    def answer(self, again=False):
        share, units, request_bytes, answer_bytes = self.started.popleft()
        self.shares.finish(share, units, answer_bytes)
        self.shares.release()
        if again:
            self.call(share, request_bytes, answer_bytes)
        return share, units

    def step(self):
        self.now += rules.STEP_S
        self.shares.step(self.now)

    def meet_a_quiet_client(self):
        quiet = Share()
        for _ in range(2):
            self.call(quiet)
            self.answer()
            self.shares.review([quiet], self.now)
        return quiet

    def flood(self, connections, calls, request_bytes, answer_bytes):
        flooding = [Share() for _ in range(connections)]
        for share in flooding * calls:
            self.call(share, request_bytes, answer_bytes)
        return flooding


@pytest.mark.parametrize("flood", FLOODS)
def test_a_quiet_call_starts_at_once_behind_little_work(flood):
    node = Node()
    quiet = node.meet_a_quiet_client()
    node.flood(*FLOODS[flood])
    for _ in range(2000):
        node.answer(again=True)
    largest = max(units for _, units, _, _ in node.started)
    assert node.shares.units < CONTENDED_UNITS + largest
    assert node.call(quiet)


def test_one_connection_is_bounded_without_a_quiet_client_and_many_are_not():
    alone, many = Node(), Node()
    alone.flood(1, 1000, SMALL, 0)
    many.shares.review(many.flood(100, 10, SMALL, 0), many.now)
    many.flood(100, 10, SMALL, 0)
    assert (SHARE_UNITS, 2000) == (len(alone.started), len(many.started))


@pytest.mark.parametrize("periods", list(product((0, 1, 2), repeat=3)), ids=str)
def test_a_share_is_quiet_after_two_periods_of_one_call_at_a_time(periods):
    node, share = Node(), Share()
    for calls in periods:
        for _ in range(calls):
            node.call(share)
        while node.started:
            node.answer()
        node.shares.review([share], node.now)
    assert ((1, 1) in pairwise(filter(None, periods))) == node.shares.is_contended


def test_the_bound_ends_some_time_after_the_last_quiet_call():
    node = Node()
    quiet = node.meet_a_quiet_client()
    node.shares.review([quiet], rules.QUIET_S - 1)
    assert node.shares.is_contended
    node.shares.review([quiet], rules.QUIET_S)
    assert not node.shares.is_contended


def test_busy_shares_get_equal_work_whatever_the_size_and_number_of_their_calls():
    node = Node()
    node.meet_a_quiet_client()
    busy = [*node.flood(1, 1000, SMALL, 0), *node.flood(1, 100, SMALL, 0), *node.flood(1, 10, LARGE, 0)]
    served = Counter()
    for _ in range(10_000):
        share, units = node.answer(again=True)
        served[share] += units
    assert min(served[share] for share in busy) > 0.9 * max(served.values())


@pytest.mark.parametrize("is_contended", [True, False])
def test_calls_keep_starting_while_no_answer_comes(is_contended):
    node = Node()
    if is_contended:
        node.meet_a_quiet_client()
    node.flood(1, 1000, SMALL, 0)
    before = len(node.started)
    for _ in range(10):
        node.step()
    assert before + 10 * CONTENDED_UNITS == len(node.started)


def test_a_list_waits_only_briefly_behind_one_that_takes_minutes():
    node, share = Node(), Share()
    node.call(share, answer_bytes=2**31)
    node.answer()
    for _ in range(3):
        node.call(share)
    for _ in range(12):
        node.step()
    assert len(node.started) == 3


def test_waiting_is_bounded_in_memory_and_in_time():
    node = Node()
    node.flood(1, 1000, 1 << 20, 0)
    assert node.shares.waiting_calls == rules.WAITING_BYTES_MAX >> 20
    while node.now <= rules.WAIT_S_MAX:
        node.step()
    assert (0, 1000) == (node.shares.waiting_calls, len(node.started) + node.refused)
    assert node.shares.refused_calls == node.refused


@pytest.mark.parametrize("seed", range(20))
def test_each_call_is_started_or_refused_once_and_nothing_stays_counted(seed):
    chance, node = Random(seed), Node()
    everyone = [Share() for _ in range(chance.choice((2, 20)))]
    calls = answers = 0
    for _ in range(3000):
        match chance.choices(("call", "answer", "step", "review", "stall"), (500, 400, 50, 10, 1))[0]:
            case "call":
                calls += 1
                node.call(chance.choice(everyone), chance.choice((SMALL, LARGE)), chance.choice((0, 0, 1 << 22)))
            case "answer" if node.started:
                answers += 1
                node.answer()
            case "step":
                node.step()
            case "review":
                node.shares.review(everyone, node.now)
            case "stall":
                node.now += rules.WAIT_S_MAX
        assert node.started or not node.shares.waiting_calls, "calls wait while nothing is in progress"
    while node.started:
        answers += 1
        node.answer()
    assert calls == answers + node.refused
    assert (0, 0, {0}) == (node.shares.units, node.shares.waiting_calls, {share.units for share in everyone})


# --- behind a port ---------------------------------------------------------------------------------------------------

WRITES = {
    "Put": rpc.PutRequest(key=b"stale", value=b"1"),
    "DeleteRange": rpc.DeleteRangeRequest(key=b"stale"),
    "Txn": rpc.TxnRequest(success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"stale"))]),
}


@pytest.fixture
def without_steps(monkeypatch):
    monkeypatch.setattr(port, "STEP_S", 3600)


async def fill_the_share(w, channel):
    w.fake.holds = True
    calls = [asyncio.ensure_future(put(channel, b"k", b"v")) for _ in range(SHARE_UNITS)]
    await until(lambda: len(w.fake.seen) == SHARE_UNITS)
    return calls


@pytest.mark.parametrize("fate", ["awaited", "cancelled", "late", "disconnected"])
@pytest.mark.parametrize("method", WRITES)
async def test_a_write_that_waited_for_its_share_goes_on_only_if_its_client_waits(method, fate, without_steps):
    async with worker() as w, w.channel() as channel:
        calls = await fill_the_share(w, channel)
        call = unary(channel, f"/etcdserverpb.KV/{method}", WRITES[method])
        await until(lambda: w.server.shares.waiting_calls == 1)
        (connection,) = w.server.connections
        if fate == "cancelled":
            call.cancel()
        elif fate == "disconnected":
            connection.abort()
        elif fate == "late":
            later = w.ring.now() + 2 * TIMEOUT_S
            connection._loop = SimpleNamespace(time=lambda: later)
        await until(lambda: fate in ("awaited", "late") or len(connection.engine.streams.open) <= SHARE_UNITS)
        w.fake.release()
        await asyncio.gather(*calls, call, return_exceptions=True)
        await until(lambda: not w.server.shares.units and not w.server.shares.waiting_calls)
        assert SHARE_UNITS + (fate == "awaited") == len(w.fake.seen)


async def test_reads_do_not_wait_behind_the_writes_of_their_connection(without_steps):
    async with worker() as w, w.channel() as channel:
        calls = await fill_the_share(w, channel)
        calls.append(asyncio.ensure_future(put(channel, b"k", b"v")))
        await until(lambda: w.server.shares.waiting_calls == 1)
        w.fake.holds = False
        assert (await get(channel, b"k")).count == 1
        assert w.server.shares.waiting_calls == 1
        w.fake.release()
        await asyncio.gather(*calls)


async def test_a_call_that_waited_too_long_is_refused_before_the_log(monkeypatch):
    monkeypatch.setattr(rules, "WAIT_S_MAX", 0)

    async with worker() as w, w.channel() as channel:
        calls = await fill_the_share(w, channel)
        refusal = errors.TOO_MANY_REQUESTS
        assert (refusal.code, refusal.text) == await failure(put(channel, b"k", b"v"))
        w.fake.release()
        await asyncio.gather(*calls)
        assert len(w.fake.seen) == SHARE_UNITS


async def test_a_call_that_is_cancelled_before_its_caller_is_known_returns_its_share():
    async with worker() as w, w.channel() as channel:
        w.fake.tokens["token"] = "alice"
        w.fake.say_auth(True, 2)
        await until(lambda: w.calls.callers.state.enabled)
        w.fake.holds = True
        call = unary(channel, "/etcdserverpb.KV/Put", WRITES["Put"], metadata=[("token", "token")])
        await until(lambda: w.fake.held)
        call.cancel()
        (connection,) = w.server.connections
        await until(lambda: not connection.engine.streams.open)
        assert w.server.shares.units == 1
        w.fake.release()
        await until(lambda: not w.server.shares.units)


@pytest.mark.parametrize(("key", "is_quiet"), [(b"health", False), (b"/registry/health", False), (b"unhealth", True)])
async def test_a_health_check_makes_no_quiet_client(key, is_quiet):
    async with worker() as w, w.channel() as channel:
        for _ in range(2):
            await get(channel, key)
            w.server.tick(w.ring.now())
        assert is_quiet == w.server.shares.is_contended


@pytest.mark.parametrize(
    ("api", "path", "is_quiet"),
    [
        *(("http", path, False) for path in ("/health", "/readyz", "/metrics", "/v1/status", "/v1/members")),
        *(("gateway", f"/v3/{path}", False) for path in ("maintenance/status", "cluster/member/list")),
        ("http", "/v1/keys/a", True),
        ("gateway", "/v3/kv/range", True),
        ("v2", "/v2/keys/a", True),
    ],
)
async def test_monitoring_over_http_makes_no_quiet_client(api, path, is_quiet):
    async def app(scope, receive, send):
        await Metered(w.calls, w.server.clients, api, hello_app)(scope, receive, send)

    async with worker(app=app) as w, httpx.AsyncClient(trust_env=False) as client:
        (await client.get(f"http://{w.address}{path}")).raise_for_status()
        assert is_quiet == w.server.shares.is_contended
