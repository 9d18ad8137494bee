# ruff: noqa: E501 - the answers stay whole so that they can be compared and searched
"""/v2/auth, /v2/members and /v2/stats as etcd 3.4 answers them: requests, and the status and body that follow."""

import json
from datetime import UTC, datetime
from typing import Any, cast

import httpx
import pytest

from harness.callers.v2 import HttpRequest
from harness.fakes.v2_store import FakeV2Store
from quorate.api.calls.protocols import Done, Metadata
from quorate.api.http.v2.access import V2Access
from quorate.api.http.v2.auth import AuthPages
from quorate.api.http.v2.keys import KeysApp
from quorate.api.http.v2.members import MemberPages
from quorate.api.http.v2.paths import V2Api
from quorate.api.http.v2.stats import Stats
from quorate.api.http.v2.store_client import V2Store
from quorate.api.http.v2.users import Users
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors, v2
from tests.api.exchange import BASE_URL

OLD_ID = 0xABC

SESSIONS = {
    "users need a password, and roles are granted and revoked": """
        GET /v2/auth/users
        200 {"users":null}
        PUT /v2/auth/users/ann {"user":"ann"}
        400 {"message":"auth: Cannot create user ann with an empty password"}
        PUT /v2/auth/users/ann {"user":"ann","password":"pw"}
        201 {"user":"ann","roles":null}
        PUT /v2/auth/users/ann {"user":"ann","grant":["s","r"]}
        200 {"user":"ann","roles":["r","s"]}
        PUT /v2/auth/users/ann {"user":"ann","grant":["r"]}
        409 {"message":"auth: Granting duplicate role r for user ann"}
        PUT /v2/auth/users/ann {"user":"ann","revoke":["s"]}
        200 {"user":"ann","roles":["r"]}
        GET /v2/auth/users/ann
        404 {"message":"auth: Role r does not exist."}
        GET /v2/auth/users
        200 {"users":[{"user":"ann"}]}
        DELETE /v2/auth/users/ann
        200
        DELETE /v2/auth/users/ann
        404 {"message":"auth: User ann does not exist"}
    """,
    "permissions of a role": """
        PUT /v2/auth/roles/r {"role":"r","permissions":{"kv":{"read":["/b"]}}}
        201 {"role":"r","permissions":{"kv":{"read":["/b"],"write":null}}}
        PUT /v2/auth/roles/r {"role":"r","grant":{"kv":{"read":["/a"]}}}
        200 {"role":"r","permissions":{"kv":{"read":["/a","/b"],"write":[]}}}
        PUT /v2/auth/roles/r {"role":"r","revoke":{"kv":{"read":["/b","/c"]}}}
        200 {"role":"r","permissions":{"kv":{"read":["/a"],"write":[]}}}
        PUT /v2/auth/roles/r {"role":"s"}
        400 {"message":"Role JSON name does not match the name in the URL"}
        DELETE /v2/auth/roles/root
        403 {"message":"auth: Cannot modify role root: is root role."}
        GET /v2/auth/roles
        200 {"roles":[{"role":"r","permissions":{"kv":{"read":["/a"],"write":[]}}},{"role":"root","permissions":{"kv":{"read":["/*"],"write":["/*"]}}}]}
    """,
    "once they are enabled, users decide": """
        PUT /v2/auth/enable
        409 {"message":"auth: No root user available, please create one"}
        PUT /v2/auth/users/root {"user":"root","password":"pw"}
        201 {"user":"root","roles":["root"]}
        PUT /v2/auth/roles/r {"role":"r","permissions":{"kv":{"read":["/a*"],"write":["/a/b"]}}}
        201 {"role":"r","permissions":{"kv":{"read":["/a*"],"write":["/a/b"]}}}
        PUT /v2/auth/users/ann {"user":"ann","password":"pw","roles":["r"]}
        200 {"user":"ann","roles":["r"]}
        PUT /v2/auth/enable
        200
        GET /v2/auth/enable
        200 {"enabled":true}
        GET /v2/auth/users
        401 {"message":"Insufficient credentials"}
        root:no GET /v2/auth/users/root
        401 {"message":"Insufficient credentials"}
        ann:pw PUT /a/b value=x
        201 {"action":"set","node":{"key":"/a/b","value":"x","modifiedIndex":13,"createdIndex":13}}
        ann:pw PUT /a/c value=x
        401 {"errorCode":110,"message":"The request requires user authentication","cause":"Insufficient credentials","index":0}
        ann:pw GET /a?recursive=true
        200 {"action":"get","node":{"key":"/a","dir":true,"nodes":[{"key":"/a/b","value":"x","modifiedIndex":13,"createdIndex":13}],"modifiedIndex":13,"createdIndex":13}}
        ann:pw DELETE /a/b?recursive=true
        401 {"errorCode":110,"message":"The request requires user authentication","cause":"Insufficient credentials","index":0}
        DELETE /v2/members/1
        401 {"message":"Insufficient credentials"}
        PUT /guest value=x
        201 {"action":"set","node":{"key":"/guest","value":"x","modifiedIndex":14,"createdIndex":14}}
        root:pw DELETE /v2/auth/roles/guest
        200
        GET /guest
        401 {"errorCode":110,"message":"The request requires user authentication","cause":"Insufficient credentials","index":0}
        root:pw DELETE /v2/auth/users/root
        403 {"message":"auth: Cannot delete root user while auth is enabled."}
        root:pw DELETE /v2/auth/enable
        200
        GET /guest
        200 {"action":"get","node":{"key":"/guest","value":"x","modifiedIndex":14,"createdIndex":14}}
    """,
    "members": """
        GET /v2/members
        200 {"members":[{"id":"1","name":"m1","peerURLs":["http://a:2380"],"clientURLs":["http://a:2379"]},{"id":"2","name":"m2","peerURLs":["http://b:2380"],"clientURLs":["http://b:2379"]}]}
        GET /v2/members/leader
        200 {"id":"2","name":"m2","peerURLs":["http://b:2380"],"clientURLs":["http://b:2379"]}
        GET /v2/machines
        200 http://a:2379, http://b:2379
        POST /v2/members {"peerURLs":["http://c:2380"]}
        201 {"id":"3","name":"","peerURLs":["http://c:2380"],"clientURLs":[]}
        POST /v2/members {"peerURLs":["http://a:2380"]}
        409 {"message":"membership: peerURL exists"}
        POST /v2/members {"peerURLs":["http://c"]}
        400 {"message":"URL address does not have the form \\"host:port\\": http://c"}
        POST /v2/members peerURLs=http://c:2380
        415 {"message":"Bad Content-Type application/x-www-form-urlencoded, accept application/json"}
        PUT /v2/members/1 {"peerURLs":["http://d:2380"]}
        204
        DELETE /v2/members/1
        204
        DELETE /v2/members/9
        404 {"message":"No such member: 9"}
        DELETE /v2/members/abc
        410 {"message":"Member permanently removed: abc"}
        DELETE /v2/members/me
        404 {"message":"No such member: me"}
    """,
    "a follower has no followers": """
        GET /v2/stats/leader
        403 {"message":"not current leader"}
        GET /v2/stats/nothing
        404 404 page not found
    """,
}


class PlainPasswords:
    """Stores them readably."""

    async def hash(self, password: str) -> bytes:
        return f"${password}".encode()

    async def check(self, _name: str, password: str, hashed: bytes, _revision: int) -> bool:
        return hashed == await self.hash(password)


class FakeCluster:
    """Two members. This one is the first, and the second one leads."""

    name = "m1"
    started_at = datetime(2023, 11, 14, tzinfo=UTC)

    async def members(self) -> list[rpc.Member]:
        return [
            rpc.Member(
                ID=number, name=f"m{number}", peerURLs=[f"http://{host}:2380"], clientURLs=[f"http://{host}:2379"]
            )
            for number, host in enumerate("ab", 1)
        ]

    async def was_removed(self, member_id: int) -> bool:
        return member_id == OLD_ID

    async def traffic(self) -> dict[str, Any]:
        return {"sent": 0, "received": 7, "followers": {}}

    def member_id(self) -> int:
        return 1

    def leader_id(self) -> int:
        return 2

    def led_for_s(self) -> float:
        return 75.25

    def unary(
        self, method: str, body: bytes, _metadata: Metadata, done: Done, _deadline_s: float | None = None
    ) -> None:
        match method.rpartition("/")[2]:
            case "MemberAdd" if "http://a:2380" in (urls := rpc.MemberAddRequest.FromString(body).peerURLs):
                done(errors.PEER_URL_EXIST, b"")
            case "MemberAdd":
                done(None, rpc.MemberAddResponse(member=rpc.Member(ID=3, peerURLs=urls)).SerializeToString())
            case _ if rpc.MemberRemoveRequest.FromString(body).ID == 1:
                done(None, b"")
            case _:
                done(errors.MEMBER_NOT_FOUND, b"")


class SilentAboutUsers(FakeV2Store):
    """Does not answer questions about users and roles."""

    async def do(self, request: v2.V2Request) -> v2.Event:
        if request.path.startswith(v2.SECURITY):
            raise v2.V2Error(v2.Ecode.RAFT_INTERNAL, b"etcdserver: too many requests")
        return await super().do(request)


def api(fake: FakeV2Store) -> V2Api:
    """The v2 API over a store."""
    store, cluster = cast(V2Store, fake), FakeCluster()
    users = Users(store.do, PlainPasswords())
    access = V2Access(users)
    members, auth, stats = MemberPages(cluster, cluster, access), AuthPages(users, access), Stats(cluster, store.stats)
    pages = {"/v2/machines": members.machines, "/v2/stats/self": stats.self_, "/v2/stats/leader": stats.leader}
    guarded = {"/v2/members": members, "/v2/members/": members, "/v2/auth/enable": auth}
    guarded |= {f"/v2/auth/{kind}{end}": auth for kind in ("users", "roles") for end in ("", "/")}
    return V2Api(KeysApp(store, access, lambda: 7), pages, guarded, lambda: 7, 10_000)


async def ask(app: V2Api, line: str) -> httpx.Response:
    method, path, headers, body = HttpRequest.parse(line)
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url=BASE_URL) as client:
        return await client.request(method, path, headers=headers, content=body)


@pytest.fixture
def app() -> V2Api:
    """The API over a new store, which begins at index 3."""
    return api(FakeV2Store())


@pytest.mark.parametrize("name", SESSIONS)
async def test_a_session(app: V2Api, name: str) -> None:
    lines = [line.strip() for line in SESSIONS[name].strip().splitlines()]

    for request, expected in zip(lines[::2], lines[1::2], strict=True):
        response = await ask(app, request)
        assert expected == f"{response.status_code} {response.text}".strip(), request


async def test_the_cluster_is_named_only_to_clients_that_are_admitted(app: V2Api) -> None:
    lines = ("GET /v2/members", "DELETE /v2/members", "PATCH /v2/members", "GET /v2/machines")
    assert [True, True, False, False] == ["x-etcd-cluster-id" in (await ask(app, line)).headers for line in lines]


async def test_requests_fail_while_it_is_unknown_whether_they_need_a_user() -> None:
    app = api(SilentAboutUsers())
    for line in ("GET /a", "PUT /a value=x", "DELETE /v2/members/1", "GET /v2/auth/users", "GET /v2/auth/enable"):
        assert (await ask(app, line)).status_code == 500, line


async def test_the_figures_of_a_member_name_its_leader(app: V2Api) -> None:
    figures = json.loads((await ask(app, "GET /v2/stats/self")).text)
    led_since = datetime.fromisoformat(figures["leaderInfo"].pop("startTime"))
    assert 75 < (datetime.now(UTC) - led_since).total_seconds() < 135
    assert figures == {
        "name": "m1",
        "id": "1",
        "state": "StateFollower",
        "startTime": "2023-11-14T00:00:00Z",
        "leaderInfo": {"leader": "2", "uptime": "1m15s"},
        "recvAppendRequestCnt": 7,
        "sendAppendRequestCnt": 0,
    }
