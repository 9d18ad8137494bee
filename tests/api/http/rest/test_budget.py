"""The budget that the requests of a worker share."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from harness.deadlines import until
from quorate.api.http.rest import budget
from quorate.api.http.rest.budget import MIB, Budget, Memory
from quorate.api.http.rest.models import Pair
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.routes.transactions import Outcome, Result
from quorate.api.http.rest.routing import paced_json
from quorate.api.http.rest.store import RestStore, Services
from quorate.proto import explore_pb2 as explore
from quorate.proto import kv_pb2


def test_large_requests_share_a_limit_and_small_ones_always_pass():
    memory = Memory(2 * MIB)
    large = [Budget(memory) for _ in range(4)]
    for each in large:
        each.charge(32 * MIB)
    with pytest.raises(RestError, match="more than 32 MiB"):
        large[0].charge(1)
    with pytest.raises(RestError, match="hold the 128 MiB"):
        Budget(memory).charge(MIB)
    Budget(memory).charge(1000)
    large[0].renew()
    Budget(memory).charge(MIB)


def test_requests_return_their_memory_however_they_end(pages):
    for _ in range(3):
        pages.request("PUT", "/v1/keys/a", content="x" * 900)
        pages.request("PATCH", "/v1/keys/a", content="{}")
        pages.get("/v1/keys")
    layer = pages.app.middleware_stack
    while not hasattr(layer, "_memory"):
        layer = layer.app
    assert layer._memory.held_bytes == 0


def test_a_task_that_outlives_its_request_holds_no_shared_memory():
    memory = Memory(0)
    ended = Budget(memory)
    ended.close()
    ended.charge(MIB)
    assert memory.held_bytes == 0


@pytest.mark.parametrize("exclude_none", [True, False])
def test_an_answer_that_is_written_with_pauses_is_the_same(exclude_none):
    pairs = [Pair.of(kv_pb2.KeyValue(key=b"{", value=value)) for value in (b"\xff", b'"\1{', b"x" * MIB)]
    outcome = Outcome(succeeded=True, revision=2**62, results=[Result(keys=pairs), Result(keys=[]), Result(put=True)])
    wanted = outcome.model_dump(exclude_none=exclude_none)
    answer = asyncio.run(paced_json(outcome, Budget(Memory(0)), exclude_none))
    assert wanted == json.loads(bytes(answer.body))


async def test_endless_work_is_ended(monkeypatch):
    monkeypatch.setattr(budget, "WORK_S_MAX", 0.01)
    with pytest.raises(RestError, match=r"0\.01 s of processor time"):
        async for _ in Budget(Memory(0)).paced(range(10**7)):
            pass


async def test_a_turn_lasts_until_storage_has_answered_even_if_the_client_leaves(monkeypatch):
    monkeypatch.setattr(budget, "TURN_WAIT_S", 0.01)
    asked, answered = [], asyncio.Event()

    async def ask(question, *_):
        asked.append(question)
        await answered.wait()
        return explore.Answer()

    services = Services(None, None, 0, SimpleNamespace(query=ask))
    scope = {"headers": []}
    headers = type("Headers", (dict,), {"raw": []})()
    request = SimpleNamespace(
        scope=scope, headers=headers, method="GET", state=SimpleNamespace(budget=Budget(Memory(0)))
    )

    def hot():
        return RestStore(services, request).explore("heavy", hot=explore.Hot())

    first = asyncio.ensure_future(hot())
    await until(lambda: asked)
    first.cancel()
    with pytest.raises(RestError, match="still running"):
        await hot()
    answered.set()
    await until(lambda: not services.turns["scan"].locked())
    await hot()
    assert len(asked) == 2
