"""Identifying callers: each token is looked up once, cached until users or roles change, and kept alive by use."""

import asyncio
from collections.abc import Callable
from functools import partial

import pytest

from harness.deadlines import until
from quorate.api.calls.dispatch import Context
from quorate.api.calls.identities import Callers
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.identity import UNCHECKED, Caller
from quorate.wire.messages import Kind, Op
from tests.api.worker import Worker, failure, get, put, worker

INVALID = (errors.INVALID_AUTH_TOKEN.code, errors.INVALID_AUTH_TOKEN.text)
GOOD = (("token", "abc.7"),)
BEARER = (("authorization", "Bearer abc.7"),)


def asked(api: Worker) -> int:
    return sum(op == Op.TOKEN for _, op in api.fake.seen)


async def guarded(api: Worker, callers: Callers | None = None) -> None:
    """Enable auth with a token of alice, and wait until the worker's callers, or the given ones, know it."""
    api.fake.tokens["abc.7"] = "alice"
    api.fake.say_auth(True, 5)
    await until(lambda: (callers or api.calls.callers).state.enabled)


async def test_a_token_is_resolved_once_and_its_identity_precedes_every_command() -> None:
    async with worker() as api, api.channel() as channel:
        await guarded(api)
        for metadata in (GOOD, BEARER, GOOD):
            await put(channel, b"k", b"v", metadata=metadata)
        await get(channel, b"k", metadata=GOOD)
        identity = Caller("alice", 5).pack()
        assert [b"", *[identity] * 4] == api.fake.identities
        assert asked(api) == 1


async def test_concurrent_calls_with_an_unknown_token_resolve_it_once() -> None:
    async with worker() as api, api.channel() as channel:
        await guarded(api)
        await asyncio.gather(*(put(channel, b"k%d" % i, b"v", metadata=GOOD) for i in range(20)))
        assert asked(api) == 1


async def test_a_bad_token_fails_the_call_and_nothing_is_ordered() -> None:
    async with worker() as api, api.channel() as channel:
        await guarded(api)
        for token in ("nonsense", "xyz.9", ""):
            refused = await failure(put(channel, b"k", b"v", metadata=(("token", token),)))
            assert refused == INVALID
        assert not any(op == Op.PUT for _, op in api.fake.seen)


async def test_a_token_newer_than_this_member_is_resolved_after_pending_entries() -> None:
    async with worker() as api, api.channel() as channel:
        await guarded(api)
        api.fake.new_tokens["new.9"] = "bob"
        await put(channel, b"k", b"v", metadata=(("token", "new.9"),))
        assert [(Kind.LOCAL, Op.TOKEN), (Kind.READ, Op.TOKEN)] == api.fake.seen[:2]
        assert Caller("bob", 5).pack() == api.fake.identities[-1]


async def test_of_several_tokens_the_first_counts() -> None:
    async with worker() as api, api.channel() as channel:
        await guarded(api)
        bad = ("token", "bad.1")
        await put(channel, b"k", b"v", metadata=(*GOOD, bad))
        refusal = await failure(put(channel, b"k", b"v", metadata=(bad, *GOOD)))
        assert refusal == (16, "etcdserver: invalid auth token")


async def test_a_change_of_users_clears_the_cache_of_identities() -> None:
    async with worker() as api, api.channel() as channel:
        await guarded(api)
        await put(channel, b"k", b"v", metadata=GOOD)
        del api.fake.tokens["abc.7"]
        api.fake.say_auth(True, 6)
        await until(lambda: api.calls.callers.state.revision == 6)
        assert await failure(put(channel, b"k", b"v", metadata=GOOD)) == INVALID


async def test_a_restart_of_storage_clears_the_cache_of_identities() -> None:
    async with worker() as api, api.channel() as channel:
        await guarded(api)
        await put(channel, b"k", b"v", metadata=GOOD)
        epoch = api.calls.callers.epoch
        api.fake.stop_storage()
        api.fake.start_storage()
        await until(lambda: api.calls.callers.epoch > epoch)
        await put(channel, b"k", b"v", metadata=GOOD)
        assert asked(api) == 2


async def test_tokens_are_ignored_while_auth_is_off() -> None:
    async with worker() as api, api.channel() as channel:
        await put(channel, b"k", b"v", metadata=(("token", "nonsense"),))
        assert [UNCHECKED] == api.fake.identities


async def identify(callers: Callers, context: Context) -> errors.EtcdError | None:
    answer: asyncio.Future[errors.EtcdError | None] = asyncio.get_running_loop().create_future()
    callers.identify(context, lambda error: answer.set_result(error))
    return await answer


class Timers:
    """Replaces the ring's timers. A test decides when they fire, so the speed of the machine does not matter."""

    def __init__(self, api: Worker, monkeypatch: pytest.MonkeyPatch) -> None:
        self.due: list[tuple[float, Callable[[], None]]] = []
        self._now = api.ring.now
        monkeypatch.setattr(api.ring, "at", self._at)

    def _at(self, when: float, callback: Callable[..., None], *values: object) -> Callable[[], None]:
        one = (when - self._now(), partial(callback, *values))
        self.due.append(one)
        return lambda: self.due.remove(one)

    def end(self) -> float:
        """Fire the only running timer. Returns its delay in seconds."""
        [(seconds, callback)] = self.due
        self.due.clear()
        callback()
        return seconds


async def test_a_token_in_use_is_refreshed_and_one_at_rest_is_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    async with worker() as api:
        callers = Callers(api.ring, token_ttl_s=80.0)
        await guarded(api, callers)
        timers = Timers(api, monkeypatch)
        context = Context({"token": "abc.7"})
        assert await identify(callers, context) is None
        assert 0 < timers.end() <= 10.0, "an eighth"
        await until(lambda: asked(api) == 2)
        assert callers.recognize(Context({"token": "abc.7"})), "it is known and now in use again"
        timers.end()
        await until(lambda: asked(api) == 3)
        timers.end()
        assert not timers.due
        assert not callers.recognize(context)
        assert await identify(callers, context) is None
        assert asked(api) == 4


async def test_a_cached_token_is_rejected_soon_after_its_end(monkeypatch: pytest.MonkeyPatch) -> None:
    async with worker() as api:
        callers = Callers(api.ring, token_ttl_s=80.0)
        await guarded(api, callers)
        timers = Timers(api, monkeypatch)
        context = Context({"token": "abc.7"})
        await identify(callers, context)
        del api.fake.tokens["abc.7"]
        known = callers.epoch
        timers.end()
        await until(lambda: callers.epoch == known + 2)  # the elapsed time, and the refusal
        assert await identify(callers, context) == errors.INVALID_AUTH_TOKEN


class Verifier:
    """Accepts one token."""

    def __init__(self) -> None:
        self.asked = 0

    def verify(self, token: str, now_s: float) -> Caller:
        self.asked += 1
        if token != "jwt":
            raise CallFailed(errors.INVALID_AUTH_TOKEN)
        return Caller("alice", 3)


async def test_a_jwt_is_verified_here_once_and_keeps_the_revision_of_its_login() -> None:
    async with worker() as api:
        verifier = Verifier()
        callers = Callers(api.ring, verifier)
        await guarded(api, callers)
        for context in (Context({"token": "jwt"}), Context({"authorization": "Bearer jwt"})):
            assert await identify(callers, context) is None
            assert context.identity == Caller("alice", 3).pack()
        assert (1, 0) == (verifier.asked, asked(api))
        assert (await identify(callers, Context({"token": "x"}))).code == errors.Code.UNAUTHENTICATED


@pytest.mark.parametrize(
    ("metadata", "identity"),
    [
        pytest.param({}, Caller("carol", 5).pack(), id="it names a caller without a token"),
        pytest.param({"token": "abc.7"}, Caller("alice", 5).pack(), id="a valid token wins over it"),
        pytest.param({"grpcgateway-accept": "*/*"}, b"", id="that of a JSON gateway names no caller"),
    ],
)
async def test_the_identity_of_a_caller_with_a_certificate(metadata: dict[str, str], identity: bytes) -> None:
    async with worker() as api:
        await guarded(api)
        context = Context(metadata, common_name="carol")
        assert await identify(api.calls.callers, context) is None
        assert context.identity == identity


@pytest.mark.parametrize("name", ["token", "authorization"])
@pytest.mark.parametrize("token", ["", "nonsense", "ended.3", "x" * 20_000, "\udcff"])
@pytest.mark.parametrize("signed", [False, True], ids=["simple tokens", "JWT"])
async def test_a_certificate_does_not_replace_an_invalid_token(name: str, token: str, signed: bool) -> None:
    async with worker() as api:
        callers = Callers(api.ring, Verifier() if signed else None)
        await guarded(api, callers)
        for _ in range(2):
            answer = await identify(callers, Context({name: token}, common_name="root"))
            assert answer == errors.INVALID_AUTH_TOKEN
