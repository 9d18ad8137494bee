"""/v2/keys as etcd 3.4 answers it: requests, and the status and body that follow.

The store is the real one. It begins at index 3, and its clock stands at 2023-11-14T22:13:20Z. Long answers go on in
lines that are indented further.
"""

from typing import cast

import httpx
import pytest

from harness.fakes.v2_store import FakeV2Store
from quorate.api.http.asgi import Message
from quorate.api.http.v2.access import V2Access
from quorate.api.http.v2.keys import KeysApp
from quorate.api.http.v2.paths import V2Api
from quorate.api.http.v2.store_client import V2Store
from tests.api.exchange import BASE_URL, Conversation

SESSIONS = {
    "a key is set, read and deleted": """
        PUT /a value=one
        201 {"action":"set","node":{"key":"/a","value":"one","modifiedIndex":4,"createdIndex":4}}
        PUT /a value=%3Ctwo%3E
        200 {"action":"set","node":{"key":"/a","value":"\\u003ctwo\\u003e","modifiedIndex":5,"createdIndex":5},
            "prevNode":{"key":"/a","value":"one","modifiedIndex":4,"createdIndex":4}}
        GET /a?quorum=true
        200 {"action":"get","node":{"key":"/a","value":"\\u003ctwo\\u003e","modifiedIndex":5,"createdIndex":5}}
        DELETE /a
        200 {"action":"delete","node":{"key":"/a","modifiedIndex":6,"createdIndex":5},"prevNode":{"key":"/a",
            "value":"\\u003ctwo\\u003e","modifiedIndex":5,"createdIndex":5}}
        GET /a
        404 {"errorCode":100,"message":"Key not found","cause":"/a","index":6}
    """,
    "directories are made on the way, and listed without hidden keys": """
        PUT /d/e/f value=1
        201 {"action":"set","node":{"key":"/d/e/f","value":"1","modifiedIndex":4,"createdIndex":4}}
        PUT /d/_hidden value=1
        201 {"action":"set","node":{"key":"/d/_hidden","value":"1","modifiedIndex":5,"createdIndex":5}}
        GET /
        200 {"action":"get","node":{"dir":true,"nodes":[{"key":"/d","dir":true,"modifiedIndex":4,"createdIndex":4}]}}
        GET /d?recursive=true
        200 {"action":"get","node":{"key":"/d","dir":true,"nodes":[{"key":"/d/e","dir":true,
            "nodes":[{"key":"/d/e/f","value":"1","modifiedIndex":4,"createdIndex":4}],"modifiedIndex":4,
            "createdIndex":4}],"modifiedIndex":4,"createdIndex":4}}
        GET /d/_hidden
        200 {"action":"get","node":{"key":"/d/_hidden","value":"1","modifiedIndex":5,"createdIndex":5}}
        PUT /d/e/f/g value=1
        400 {"errorCode":104,"message":"Not a directory","cause":"/d/e/f","index":5}
        PUT /d value=1
        403 {"errorCode":102,"message":"Not a file","cause":"/d","index":5}
        DELETE /d
        403 {"errorCode":102,"message":"Not a file","cause":"/d","index":5}
        DELETE /d?dir=true
        403 {"errorCode":108,"message":"Directory not empty","cause":"/d","index":5}
        DELETE /d?recursive=true
        200 {"action":"delete","node":{"key":"/d","dir":true,"modifiedIndex":6,"createdIndex":4},
            "prevNode":{"key":"/d","dir":true,"modifiedIndex":4,"createdIndex":4}}
        DELETE /?recursive=true
        400 {"errorCode":107,"message":"Root is read only","cause":"/","index":6}
    """,
    "keys in order": """
        POST /q value=one
        201 {"action":"create","node":{"key":"/q/00000000000000000004","value":"one","modifiedIndex":4,
            "createdIndex":4}}
        POST /q value=two
        201 {"action":"create","node":{"key":"/q/00000000000000000005","value":"two","modifiedIndex":5,
            "createdIndex":5}}
        GET /q?sorted=true
        200 {"action":"get","node":{"key":"/q","dir":true,"nodes":[{"key":"/q/00000000000000000004","value":"one",
            "modifiedIndex":4,"createdIndex":4},{"key":"/q/00000000000000000005","value":"two","modifiedIndex":5,
            "createdIndex":5}],"modifiedIndex":4,"createdIndex":4}}
    """,
    "conditions": """
        PUT /a?prevExist=true value=x
        404 {"errorCode":100,"message":"Key not found","cause":"/a","index":3}
        PUT /a?prevExist=false value=x
        201 {"action":"create","node":{"key":"/a","value":"x","modifiedIndex":4,"createdIndex":4}}
        PUT /a?prevExist=false value=y
        412 {"errorCode":105,"message":"Key already exists","cause":"/a","index":4}
        PUT /a?prevValue=y value=z
        412 {"errorCode":101,"message":"Compare failed","cause":"[y != x]","index":4}
        PUT /a?prevValue=y&prevIndex=9 value=z
        412 {"errorCode":101,"message":"Compare failed","cause":"[y != x] [9 != 4]","index":4}
        PUT /a?prevValue=x&prevIndex=4 value=z
        200 {"action":"compareAndSwap","node":{"key":"/a","value":"z","modifiedIndex":5,"createdIndex":4},
            "prevNode":{"key":"/a","value":"x","modifiedIndex":4,"createdIndex":4}}
        DELETE /a?prevIndex=4
        412 {"errorCode":101,"message":"Compare failed","cause":"[4 != 5]","index":5}
        DELETE /a?prevIndex=5
        200 {"action":"compareAndDelete","node":{"key":"/a","modifiedIndex":6,"createdIndex":4},
            "prevNode":{"key":"/a","value":"z","modifiedIndex":5,"createdIndex":4}}
    """,
    "times to live": """
        PUT /a value=x&ttl=5
        201 {"action":"set","node":{"key":"/a","value":"x","expiration":"2023-11-14T22:13:25Z","ttl":5,
            "modifiedIndex":4,"createdIndex":4}}
        PUT /a?refresh=true ttl=7
        200 {"action":"set","node":{"key":"/a","value":"x","expiration":"2023-11-14T22:13:27Z","ttl":7,
            "modifiedIndex":5,"createdIndex":5},"prevNode":{"key":"/a","value":"x",
            "expiration":"2023-11-14T22:13:25Z","ttl":5,"modifiedIndex":4,"createdIndex":4}}
        PUT /a?prevExist=true value=y
        200 {"action":"update","node":{"key":"/a","value":"y","modifiedIndex":6,"createdIndex":5},
            "prevNode":{"key":"/a","value":"x","expiration":"2023-11-14T22:13:27Z","ttl":7,"modifiedIndex":5,
            "createdIndex":5}}
        PUT /d dir=true
        201 {"action":"set","node":{"key":"/d","dir":true,"modifiedIndex":7,"createdIndex":7}}
        PUT /d?prevExist=true ttl=5
        200 {"action":"update","node":{"key":"/d","dir":true,"expiration":"2023-11-14T22:13:25Z","ttl":5,
            "modifiedIndex":8,"createdIndex":7},"prevNode":{"key":"/d","dir":true,"modifiedIndex":7,"createdIndex":7}}
        GET /d
        200 {"action":"get","node":{"key":"/d","dir":true,"expiration":"2023-11-14T22:13:25Z","ttl":5,
            "modifiedIndex":7,"createdIndex":7}}
    """,
    "parameters that cannot be": """
        PUT /a?ttl=x value=1
        400 {"errorCode":202,"message":"The given TTL in POST form is not a number",
            "cause":"invalid value for \\"ttl\\"","index":0}
        PUT /a?prevIndex=-1 value=1
        400 {"errorCode":203,"message":"The given index in POST form is not a number",
            "cause":"invalid value for \\"prevIndex\\"","index":0}
        PUT /a?prevExist=maybe value=1
        400 {"errorCode":209,"message":"Invalid field","cause":"invalid value for prevExist","index":0}
        PUT /a?wait=true value=1
        400 {"errorCode":209,"message":"Invalid field","cause":"\\"wait\\" can only be used with GET requests",
            "index":0}
        PUT /a?prevValue= value=1
        400 {"errorCode":201,"message":"PrevValue is Required in POST form",
            "cause":"\\"prevValue\\" cannot be empty","index":0}
        PUT /a?refresh=true&ttl=5 value=1
        400 {"errorCode":211,"message":"Value provided on refresh","cause":"A value was provided on a refresh",
            "index":0}
        PUT /a?refresh=true
        400 {"errorCode":212,"message":"A TTL must be provided on refresh","cause":"No TTL value set","index":0}
        PUT /a value=%zz
        400 {"errorCode":210,"message":"Invalid POST form","cause":"invalid URL escape \\"%zz\\"","index":0}
        GET /a?wait=true&waitIndex=x
        400 {"errorCode":203,"message":"The given index in POST form is not a number",
            "cause":"invalid value for \\"waitIndex\\"","index":0}
    """,
    "text stays text": """
        PUT /%23%3F%25%20%C3%A9 value=%23%3F%25+%C3%A9
        201 {"action":"set","node":{"key":"/#?% é","value":"#?% é","modifiedIndex":4,"createdIndex":4}}
        GET /%23%3F%25%20%C3%A9
        200 {"action":"get","node":{"key":"/#?% é","value":"#?% é","modifiedIndex":4,"createdIndex":4}}
        PUT /a value=%FF%00%22
        201 {"action":"set","node":{"key":"/a","value":"\\ufffd\\u0000\\"","modifiedIndex":5,"createdIndex":5}}
    """,
    "answers without the value": """
        PUT /a?noValueOnSuccess=true value=x
        201 {"action":"set"}
        GET /a?noValueOnSuccess=true
        200 {"action":"get","node":{"key":"/a","value":"x","modifiedIndex":4,"createdIndex":4}}
    """,
}


class Everybody:
    """Permits everything."""

    async def may(self, *_: object) -> bool:
        return True


class Site:
    """The v2 API over a new store."""

    def __init__(self) -> None:
        self.store = FakeV2Store()
        keys = KeysApp(cast(V2Store, self.store), cast(V2Access, Everybody()), lambda: 0xABC)
        self.app = V2Api(keys, {}, {}, lambda: 0xABC, 1000)
        self.client = httpx.AsyncClient(transport=httpx.ASGITransport(self.app), base_url=BASE_URL)

    async def ask(self, line: str) -> httpx.Response:
        method, path, *form = line.split(" ")
        headers = {"content-type": "application/x-www-form-urlencoded"} if form else {}
        return await self.client.request(method, f"/v2/keys{path}", content="".join(form), headers=headers)


class Waiting(Conversation):
    """A GET that waits for events."""

    head: Message

    async def line(self) -> str:
        """The next line of the body, empty at the end."""
        return (await self.next())["body"].decode()


async def wait(site: Site, query: str) -> Waiting:
    """Start a wait, and read the head of its answer."""
    path, _, parameters = f"/v2/keys{query}".partition("?")
    scope = {"type": "http", "method": "GET", "path": path, "raw_path": path.encode(), "headers": []}
    waiting = Waiting(site.app, scope | {"query_string": f"wait=true&{parameters}".encode()})
    waiting.head = await waiting.next()
    assert await waiting.line() == ""
    return waiting


@pytest.fixture
def site() -> Site:
    return Site()


@pytest.mark.parametrize("name", SESSIONS)
async def test_a_session(site: Site, name: str) -> None:
    lines = SESSIONS[name].rstrip().replace(",\n            ", ",").split("\n        ")[1:]

    for request, expected in zip(lines[::2], lines[1::2], strict=True):
        response = await site.ask(request)
        assert f"{expected}\n" == f"{response.status_code} {response.text}", request


async def test_the_headers_tell_the_indexes(site: Site) -> None:
    read = await site.ask("GET /")
    failed = await site.ask("GET /a")
    expected = {"x-etcd-cluster-id": "abc", "x-etcd-index": "3", "content-type": "application/json"}
    assert expected.items() <= dict(failed.headers).items()
    assert (expected | {"x-raft-index": "9", "x-raft-term": "2"}).items() <= dict(read.headers).items()


async def test_a_client_waits_for_the_next_event_and_is_told_the_index_at_once(site: Site) -> None:
    waiting = await wait(site, "/d?recursive=true")
    assert (b"x-etcd-index", b"3") in waiting.head["headers"]
    await site.ask("PUT /other value=1")
    await site.ask("PUT /d/e value=1")
    expected = '{"action":"set","node":{"key":"/d/e","value":"1","modifiedIndex":5,"createdIndex":5}}\n'
    assert expected == await waiting.line()
    assert await waiting.line() == ""
    await waiting.end()


async def test_an_event_that_has_been_is_answered_from_history_until_it_is_cleared(site: Site) -> None:
    for number in range(3):
        await site.ask(f"PUT /a value={number}")
    waiting = await wait(site, "/a?waitIndex=5")
    assert '"value":"1"' in await waiting.line()
    for number in range(1000):
        await site.ask(f"PUT /b value={number}")
    refused = await site.ask("GET /a?wait=true&waitIndex=5")
    cause = "the requested history has been cleared [7/5]"
    assert (400, 401, cause) == (refused.status_code, refused.json()["errorCode"], refused.json()["cause"])


async def test_a_stream_goes_on_and_skips_nothing(site: Site) -> None:
    await site.ask("PUT /a value=0")
    waiting = await wait(site, "/a?stream=true&waitIndex=4")
    for number in range(1, 4):
        await site.ask(f"PUT /a value={number}")
    for number in range(4):
        assert f'"value":"{number}"' in await waiting.line()
    waiting.disconnect()
    await waiting.end()


async def test_an_expired_key_is_told_to_those_who_wait_in_its_directory(site: Site) -> None:
    await site.ask("PUT /d value=&dir=true&ttl=5")
    await site.ask("PUT /d/e value=x")
    waiting = await wait(site, "/d/e")
    site.store.now_ns += 5_000_000_000
    site.store.expire()
    assert (await waiting.line()).startswith('{"action":"expire","node":{"key":"/d","dir":true,"modifiedIndex":6,')
    assert (await site.ask("GET /d")).status_code == 404


async def test_a_refresh_wakes_nobody(site: Site) -> None:
    await site.ask("PUT /a value=x&ttl=5")
    waiting = await wait(site, "/a")
    await site.ask("PUT /a?refresh=true ttl=9")
    await site.ask("PUT /a value=y")
    assert '"value":"y"' in await waiting.line()


async def test_a_worker_that_stops_ends_the_waits(site: Site) -> None:
    waiting = await wait(site, "/a")
    site.store.is_stopping.set()
    assert await waiting.line() == ""
    await waiting.end()


async def test_an_unclean_path_is_redirected(site: Site) -> None:
    response = await site.ask("GET //a%20b//c?sorted=true")
    assert (301, "/v2/keys/a%20b/c?sorted=true") == (response.status_code, response.headers["location"])


async def test_other_methods_are_refused(site: Site) -> None:
    response = await site.ask("PATCH /a")
    assert (405, "HEAD,GET,PUT,POST,DELETE") == (response.status_code, response.headers["allow"])
