"""Answers that explain a fault or a load: problems and flame graphs."""

import asyncio
import select
import socket

from quorate.api.http.rest import peers
from quorate.api.http.rest.routes import processes
from quorate.node.settings.config import Config
from quorate.wire import errors
from tests.api.conftest import Pages


def test_a_flame_graph_has_no_start_up_frames() -> None:
    start = "MainThread;<frozen runpy>:_run_code;api/__main__:<module>;process/lifecycle:run;uvloop/__init__:run"
    loop = f"{start};asyncio/runners:Runner.run"
    (thread,) = processes.tree(f"{loop} 5\n{loop};calls/ring:Ring.add;asyncio/base_events:call_soon 7\n")["children"]
    inner = {"name": "asyncio/base_events:call_soon", "us": 7, "children": []}
    assert (thread["us"], thread["children"]) == (12, [{"name": "calls/ring:Ring.add", "us": 7, "children": [inner]}])


def test_a_storage_process_older_than_its_api_is_named(pages: Pages) -> None:
    """Such a process answers UNKNOWN_METHOD, like the fake of the fixture."""
    for path in ("/v1/tree", "/v1/history/a", "/v1/diff?since=1", "/v1/usage", "/v1/search?q=a"):
        answer = pages.get(path)
        assert (answer.status_code, answer.json()["type"]) == (503, "tag:quorate,2026:storage-too-old"), path
        assert "restart storage" in answer.json()["detail"]


def test_problems_have_the_media_type_of_rfc_9457_when_asked_for(pages: Pages) -> None:
    pages.calls.fail["/etcdserverpb.KV/Range"] = errors.NO_LEADER
    answer = pages.get("/v1/keys/a", headers={"Accept": "application/problem+json"})
    assert answer.headers["content-type"] == "application/problem+json"
    body = answer.json()
    assert (body["type"], body["detail"]) == ("tag:quorate,2026:no-leader", errors.NO_LEADER.text)
    assert (body["status"], body["code"]) == (503, 14)


def test_a_token_that_came_encrypted_is_not_passed_on_in_plain_text() -> None:
    with socket.create_server(("127.0.0.1", 0)) as member:
        url = f"http://127.0.0.1:{member.getsockname()[1]}"
        assert "without TLS" in asyncio.run(peers.examine(Config(), url, "token", is_secure=True)).reason
        assert not select.select([member], [], [], 0)[0]
