"""Users without a password: on gRPC and below /v1, the common name of a verified certificate identifies the caller."""

import ssl
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import Any

import httpx
import pytest
from google.protobuf.message import Message
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.calls import refused
from harness.nodes.cluster import single_node
from harness.nodes.processes import running
from harness.nodes.proxies import proxy
from harness.nodes.secure import client_flags, issue, serve_tls
from harness.nodes.servers import Node
from harness.tls.authority import Authority
from quorate.node.tls.certificates import Purpose, Subject
from quorate.proto import auth_pb2, rpc_pb2
from quorate.testing.ports import free_port
from quorate.wire import errors
from tests.cluster.nginx import NGINX, reverse_proxy

TIMEOUT_S = 20.0
DENIED = ("PERMISSION_DENIED", errors.PERMISSION_DENIED.text)
ALICE = rpc_pb2.AuthUserAddRequest(name="alice", options={"no_password": True})  # type: ignore[arg-type]
A_TO_B = auth_pb2.Permission(permType=auth_pb2.Permission.READWRITE, key=b"a", range_end=b"b")


@dataclass
class Door:
    """A node that requires client certificates, and channels by the common name of their certificate."""

    node: Node
    authority: Authority

    def call(self, name: str, method: str, request: Message, *metadata: tuple[str, str]) -> Any:
        """Make a call as the user named in a certificate. Raises grpc.RpcError."""
        with calling(self.node.endpoint, metadata, self.authority.credentials(*self.files(name))) as caller:
            return caller.unary(method, request)

    def browser(self, name: str, http2: bool = False) -> httpx.Client:
        """A client of /v1 with this certificate."""
        url = f"https://{self.node.endpoint}/v1"
        return httpx.Client(base_url=url, verify=self.context(name), timeout=TIMEOUT_S, http2=http2)

    def context(self, name: str) -> ssl.SSLContext:
        return self.authority.dialler(*self.files(name))

    def files(self, name: str) -> tuple[str, str]:
        certificate, key, _ = self.authority.files(name, Subject(name), Purpose.CLIENT)
        return certificate, key


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Door]:
    directory = tmp_path_factory.mktemp("certificates")
    authority = Authority(directory, "good")
    with single_node("--bcrypt-cost=4", ready=False) as node:
        made = Door(node, authority)
        issue(authority, node)
        serve_tls(node, *client_flags(authority, node))
        node.context = made.context("setup")
        node.start_and_wait()
        for method, request in (
            ("Auth/UserAdd", rpc_pb2.AuthUserAddRequest(name="root", password="secret")),
            ("Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root")),
            ("Auth/UserAdd", ALICE),
            ("Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name="a")),
            ("Auth/RoleGrantPermission", rpc_pb2.AuthRoleGrantPermissionRequest(name="a", perm=A_TO_B)),
            ("Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="alice", role="a")),
            ("Auth/AuthEnable", rpc_pb2.AuthEnableRequest()),
        ):
            made.call("setup", method, request)
        yield made


def test_a_certificate_identifies_its_user(api: Door) -> None:
    api.call("alice", "KV/Put", rpc_pb2.PutRequest(key=b"a", value=b"1"))
    outside = rpc_pb2.PutRequest(key=b"z", value=b"1")
    assert refused(api.call, "alice", "KV/Put", outside) == DENIED
    assert refused(api.call, "alice", "Auth/UserList", rpc_pb2.AuthUserListRequest()) == DENIED
    api.call("root", "Auth/UserList", rpc_pb2.AuthUserListRequest())


def test_a_certificate_without_a_user_permits_only_the_member_list(api: Door) -> None:
    request = rpc_pb2.RangeRequest(key=b"a")
    assert refused(api.call, "stranger", "KV/Range", request) == DENIED
    api.call("stranger", "Cluster/MemberList", rpc_pb2.MemberListRequest())
    api.call("stranger", "Auth/AuthStatus", rpc_pb2.AuthStatusRequest())


def test_a_token_wins_over_a_certificate_and_an_invalid_one_fails(api: Door) -> None:
    login = rpc_pb2.AuthenticateRequest(name="root", password="secret")
    token = api.call("alice", "Auth/Authenticate", login).token
    api.call("alice", "KV/Put", rpc_pb2.PutRequest(key=b"z", value=b"1"), ("token", token))
    for name in ("alice", "root", "stranger"):
        for method, request in (("KV/Put", rpc_pb2.PutRequest(key=b"a")), ("KV/Range", rpc_pb2.RangeRequest(key=b"a"))):
            _, text = refused(api.call, name, method, request, ("token", "nonsense.1"))
            assert text == errors.INVALID_AUTH_TOKEN.text


def test_a_revoked_permission_ends_for_certificates_too(api: Door) -> None:
    put = rpc_pb2.PutRequest(key=b"a", value=b"1")
    api.call("alice", "KV/Put", put)
    api.call("root", "Auth/UserRevokeRole", rpc_pb2.AuthUserRevokeRoleRequest(name="alice", role="a"))
    assert refused(api.call, "alice", "KV/Put", put) == DENIED
    api.call("root", "Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="alice", role="a"))
    api.call("alice", "KV/Put", put)


def test_a_certificate_identifies_its_user_below_v1(api):
    with api.browser("alice") as alice:
        assert alice.get("/me").json()["name"] == "alice"
        assert [alice.put(f"/keys/{key}", content="1").is_success for key in "az"] == [True, False]
        for path in ("/keys?prefix=a", "/history/a", "/tree", "/watch?wait=0"):
            assert alice.get(path).status_code == 200, path
        assert alice.get("/keys/a", headers={"Authorization": "nonsense.1"}).status_code == 401


@pytest.mark.parametrize("header", ["Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Proto", "X-Envoy-Internal"])
def test_a_forwarded_request_does_not_run_as_the_user_of_the_certificate(api, header):
    with api.browser("root") as root:
        assert root.get("/keys", headers={header: "1"}).status_code == 401


def test_nginx_with_its_default_settings_does_not_lend_its_user(api, tmp_path):
    cert, key, _ = api.authority.files("nginx", Subject("nginx", ("127.0.0.1",)), Purpose.SERVER)
    as_root = "proxy_ssl_certificate {}; proxy_ssl_certificate_key {}; proxy_pass".format(*api.files("root"))
    ports = {"port": free_port(), "member": api.node.client_port}
    settings = NGINX.format(directory=tmp_path, cert=cert, key=key, http="https", grpc="grpcs", **ports)
    (tmp_path / "settings").write_text(settings.replace("proxy_pass", as_root))
    url = f"https://127.0.0.1:{ports['port']}"
    with (
        running([reverse_proxy("nginx"), "-c", tmp_path / "settings"]),
        httpx.Client(base_url=url, verify=api.authority.dialler(), timeout=TIMEOUT_S) as visitor,
    ):
        wait_until((tmp_path / "nginx.pid").exists, "nginx listens")
        assert visitor.get("/v1/keys").status_code == 401
        token = visitor.post("/v1/session", json={"name": "root", "password": "secret"}).json()["token"]
        assert visitor.get("/v1/keys", headers={"Authorization": token}).status_code == 200
        assert visitor.get("/v2/keys", headers={"Sec-Fetch-Site": "cross-site"}).status_code == 403


def test_a_page_of_another_origin_cannot_use_the_certificate(api):
    own = {"Origin": f"https://{api.node.endpoint}", "Sec-Fetch-Site": "same-origin"}
    foreign = [{"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}]
    foreign += [{"Origin": origin} for origin in ("https://evil.example", "null", f"http://{api.node.endpoint}")]
    with api.browser("root") as root:
        assert root.put("/keys/a", content="1", headers=own).is_success
        paths = root.get(f"https://{api.node.endpoint}/openapi.json").json()["paths"]
        routes = [(method, path[3:]) for path, item in paths.items() if path.startswith("/v1/") for method in item]
        assert {403} == {root.request(*route, headers=headers).status_code for route in routes for headers in foreign}


def test_the_gateway_rejects_certificates_with_a_common_name(api: Door) -> None:
    with api.browser("alice") as alice:
        answer = alice.post(f"https://{api.node.endpoint}/v3/kv/range", content='{"key":"YQ=="}')
    assert answer.status_code == 400
    assert "CommonName of client sending a request against gateway will be ignored" in answer.text


def test_a_page_of_another_origin_reaches_no_api_with_the_certificate(api):
    """Forms, `no-cors` fetches, images, EventSource and WebSocket need no permission from a preflight."""
    page = {"User-Agent": "Mozilla/5.0", "Content-Type": "text/plain"}
    foreign = [{"Origin": "https://evil.example"}, {"Origin": "null"}, {"Sec-Fetch-Site": "cross-site"}]
    requests = [("POST", path) for path in ("/v1/txn", "/v1/defragment", "/v2/keys/a", "/v3/kv/put", "/v3beta/kv/put")]
    requests += [("GET", path) for path in ("/v1/watch", "/v1/processes/api/profile", "/v2/keys/a", "//v2/keys/a")]
    base = f"https://{api.node.endpoint}"
    api.call("root", "Auth/AuthDisable", rpc_pb2.AuthDisableRequest())  # the certificate alone admits a client
    try:
        for http2, headers in product((False, True), foreign):
            with api.browser("root", http2) as root:
                for method, path in requests:
                    answer = root.request(method, base + path, headers=page | headers)
                    assert answer.status_code == 403, (path, headers, answer.text)
                    assert "your" in answer.text, (path, headers, answer.text)
                linked = root.get(f"{base}/", headers=page | headers | {"Accept": "text/html"}, follow_redirects=True)
                assert linked.is_success
                for own in (page | {"Origin": base, "Sec-Fetch-Site": "same-origin"}, {}):
                    assert root.post(f"{base}/v3/kv/range", json={"key": "YQ=="}, headers=own).is_success
        watch = partial(connect, f"wss://{api.node.endpoint}/v3/watch", ssl=api.context("root"), proxy=None)
        as_page = partial(watch, user_agent_header=page["User-Agent"])
        with pytest.raises(InvalidStatus, match="403"), as_page(origin="https://evil.example"):
            pass
        with as_page(origin=base) as own_page, watch(origin="http://localhost") as library:  # they send any origin
            assert own_page.response.status_code == library.response.status_code == 101
    finally:
        api.call("root", "Auth/AuthEnable", rpc_pb2.AuthEnableRequest())


def test_the_peer_port_and_the_proxies_lend_no_identity(api, tmp_path):
    cert, key, _ = api.authority.files("proxy", Subject("", ("localhost",)), Purpose.CLIENT)
    start = ("start", f"--endpoints=https://{api.node.endpoint}")
    dialling = (f"--cacert={api.authority.ca_file}", f"--cert={cert}", f"--key={key}")
    with proxy(tmp_path, "gateway", *start) as gateway, proxy(tmp_path, "grpc-proxy", *start, *dialling) as forwarder:
        with httpx.Client(verify=api.context("alice")) as alice:
            assert alice.get(f"https://{gateway.endpoint}/v1/me").json()["name"] == "alice"
        with httpx.Client(verify=api.authority.dialler()) as guest, pytest.raises(httpx.TransportError):
            guest.get(f"https://{gateway.endpoint}/v1/me")
        for endpoint, http2 in product((forwarder.endpoint, f"127.0.0.1:{api.node.peer_port}"), (False, True)):
            with httpx.Client(http1=not http2, http2=http2) as guest, suppress(httpx.TransportError):
                answer = guest.get(f"http://{endpoint}/v1/me")
                assert "has_leader" not in answer.text, endpoint
