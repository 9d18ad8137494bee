"""Steps common to all HTTP requests: the old prefix, host whitelist, CORS, OPTIONS, disconnected clients."""

import asyncio
from typing import Any

import pytest

from harness.fakes.calls import FakeCalls
from quorate.api.http.asgi import Message, Receive, Scope, Send, respond_text
from quorate.api.http.front import NAME_IGNORED, Front, MetricsFront
from quorate.api.http.gateway.application import Gateway
from tests.api.exchange import Conversation, post, request

SCOPE = {"type": "http", "method": "GET", "path": "/", "scheme": "http", "headers": []}


async def pages(scope: Scope, receive: Receive, send: Send) -> None:
    await respond_text(send, 200, f"page {scope['path']}")


async def gone() -> Message:
    return {"type": "http.disconnect"}


def front(**options: Any) -> Front:
    return Front(Gateway(FakeCalls(), 1000), pages, **options)


def test_v3beta_is_v3() -> None:
    assert post(front(), "/v3beta/kv/put").status_code == 200
    assert post(front(), "/v3alpha/kv/put").text == "page /v3alpha/kv/put"


def test_without_a_gateway_its_paths_are_pages() -> None:
    assert post(Front(None, pages), "/v3/kv/put").text == "page /v3/kv/put"


def test_every_origin_may_read_answers_by_default() -> None:
    for path in ("/v3/kv/put", "/v3/nothing", "/version"):
        headers = post(front(), path).headers
        assert headers["access-control-allow-origin"] == "*"
        assert headers["access-control-allow-methods"] == "POST, GET, OPTIONS, PUT, DELETE"
        assert headers["access-control-allow-headers"] == "accept, content-type, authorization"


def test_only_a_configured_origin_may_read() -> None:
    api = front(cors=["https://a.example"])
    allowed = post(api, "/v3/kv/put", headers={"Origin": "https://a.example"})
    refused = post(api, "/v3/kv/put", headers={"Origin": "https://b.example"})
    assert allowed.headers["access-control-allow-origin"] == "https://a.example"
    assert "access-control-allow-origin" not in refused.headers


def test_options_is_answered_empty_for_every_path() -> None:
    for path in ("/v3/kv/put", "/nothing"):
        answer = request(front(), "OPTIONS", path)
        assert (200, b"") == (answer.status_code, answer.content)
        assert "access-control-allow-origin" in answer.headers


@pytest.mark.parametrize("base_url", ["http://a.example:2379", "http://a.example", "http://[::1]:2379"])
def test_a_whitelisted_host_is_served(base_url: str) -> None:
    api = front(host_whitelist=["a.example", "::1"])
    assert request(api, "GET", "/x", base_url).text == "page /x"


def test_another_host_is_misdirected_on_plain_http_only() -> None:
    api = front(host_whitelist=["a.example"])
    assert request(api, "GET", "/x", "http://b.example").status_code == 421
    assert request(api, "GET", "/x", "https://b.example").status_code == 200


@pytest.mark.parametrize(
    ("path", "status"),
    [("/a%zz", 400), ("/v3/kv/%", 400), ("/v2/keys/%2", 400), ("/a%41", 200), ("/a?b=%zz", 200), ("/v1/keys/50%", 200)],
)
async def test_a_path_with_a_broken_escape_is_refused_except_below_v1(path: str, status: int) -> None:
    scope = {**SCOPE, "path": path.partition("?")[0], "raw_path": path.encode()}
    assert (await Conversation(Front(None, pages), scope).next())["status"] == status


def test_a_client_that_left_before_its_answer_causes_no_error() -> None:
    async def closed(_: Message) -> None:
        raise RuntimeError("unable to perform operation on <TCPTransport closed=True>; the handler is closed")

    asyncio.run(front()(dict(SCOPE), gone, closed))


def test_another_error_while_answering_is_not_hidden() -> None:
    async def broken(_: Message) -> None:
        raise RuntimeError("Unexpected ASGI message")

    with pytest.raises(RuntimeError, match="Unexpected"):
        asyncio.run(front()(dict(SCOPE), gone, broken))


@pytest.mark.parametrize(
    ("name", "auth", "path", "status"),
    [
        ("alice", True, "/v3/kv/put", 400),
        ("alice", True, "/v3beta/kv/put", 400),
        ("alice", True, "/version", 200),
        ("alice", False, "/v3/kv/put", 200),
        ("", True, "/v3/kv/put", 200),
    ],
)
def test_the_gateway_does_not_use_the_identity_of_a_certificate(name: str, auth: bool, path: str, status: int) -> None:
    inner = front(auth_enabled=lambda: auth)

    async def with_certificate(scope: Scope, receive: Receive, send: Send) -> None:
        scope["state"] = {"common_name": name}
        await inner(scope, receive, send)

    answer = post(with_certificate, path)
    assert answer.status_code == status
    assert (NAME_IGNORED in answer.text) == (status == 400)


def test_a_metrics_listener_serves_only_metrics_and_health() -> None:
    api = MetricsFront(pages)
    for path, status in (("/metrics", 200), ("/health", 200), ("/livez", 200), ("/readyz/x", 200)):
        assert request(api, "GET", path).status_code == status
    for path in ("/v3/kv/put", "/version", "/docs"):
        assert request(api, "GET", path).status_code == 404


@pytest.mark.parametrize("make", [front, lambda: MetricsFront(pages)])
def test_head_is_answered_as_get(make) -> None:
    asked = []

    async def noting(scope: Scope, receive: Receive, send: Send) -> None:
        asked.append(scope["method"])
        await pages(scope, receive, send)

    api = make()
    api._pages = noting
    assert request(api, "HEAD", "/health").status_code == 200
    assert asked == ["GET"]
