"""Signing in over TLS, limited permissions, and a member whose console is read-only."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Browser, expect

from harness.nodes.cluster import fetch, quorate_cluster, single_node
from harness.nodes.secure import serve_tls
from harness.nodes.servers import Node
from harness.tls.authority import Authority
from quorate.node.tls.certificates import Purpose, Subject
from quorate.testing.ports import free_port
from tests.console.conftest import Visitor, call


def ask(node: Node, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None) -> int:
    """The status of a request to a member with TLS."""
    with httpx.Client(base_url=f"https://{node.endpoint}", verify=node.context, timeout=30, trust_env=False) as http:
        return http.request(method, path, json=body, headers=headers).status_code


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A member with TLS, users and a read-only console."""
    authority = Authority(tmp_path_factory.mktemp("tls"), "console")
    certificate, key, _ = authority.files("server", Subject("server", ("127.0.0.1",)), Purpose.SERVER)
    with single_node("--console", "read-only", ready=False) as node:
        serve_tls(node, "--cert-file", certificate, "--key-file", key)
        node.context = authority.dialler()
        node.start_and_wait()
        for key in ("app/a", "secret/a"):
            assert ask(node, "PUT", f"/v1/keys/{key}", "x") == 201
        role = {"name": "app", "permissions": [{"key": "app/", "prefix": True, "access": "readwrite"}]}
        assert ask(node, "POST", "/v1/roles", role) == 201
        for name, its_role in (("root", "root"), ("alice", "app")):
            user = {"name": name, "password": "good", "roles": [its_role]}
            assert ask(node, "POST", "/v1/users", user) == 201
        assert ask(node, "POST", "/v3/auth/enable", {}) == 200
        yield node


def test_a_user_signs_in_once_for_all_tabs_and_sees_permitted_keys(browser: Browser, secured: Node) -> None:
    visitor = Visitor(browser, f"https://{secured.endpoint}", expected=["400"])
    page = visitor.open()
    page.get_by_label("Name").fill("alice")
    page.get_by_label("Password").fill("wrong")
    page.get_by_role("button", name="Sign in").click()
    expect(page.get_by_role("alert")).to_contain_text("authentication failed")
    page.get_by_label("Password").fill("good")
    page.get_by_role("button", name="Sign in").click()
    expect(page.get_by_role("treeitem")).to_have_count(1)
    expect(page.get_by_text("You see the keys that you may read.")).to_be_visible()
    expect(page.get_by_text("read-only")).to_be_visible()
    expect(page.get_by_role("button", name="New key")).to_have_count(0)
    other = visitor.open("#/access")
    expect(other.get_by_text("You are signed in as alice.")).to_be_visible()
    assert visitor.context.cookies() == []
    other.get_by_role("button", name="Sign out").click()
    expect(other.get_by_role("button", name="Sign in")).to_be_visible()
    visitor.close()


def test_a_read_only_member_rejects_writes_of_browsers_alone(secured: Node) -> None:
    alice = {"name": "alice", "password": "good"}
    token = {"Authorization": call(f"https://{secured.endpoint}", "POST", "/session", alice)["token"]}
    own = {**token, "Origin": f"https://{secured.endpoint}"}
    assert ask(secured, "PUT", "/v1/keys/app/a", "y", own) == 403
    assert ask(secured, "POST", "/v1/undo", {"key": "app/a", "to": 2}, own) == 403
    assert ask(secured, "POST", "/v1/undo", {"key": "app/a", "to": 2, "dry_run": True}, own) == 200
    assert ask(secured, "PUT", "/v1/keys/app/a", "y", token) == 200


@pytest.mark.thorough
def test_a_user_by_certificate_needs_no_sign_in(browser: Browser, tmp_path: Path) -> None:
    authority = Authority(tmp_path, "console")
    certificate, key, _ = authority.files("server", Subject("server", ("127.0.0.1",)), Purpose.SERVER)
    own_certificate, own_key, _ = authority.files("root", Subject("root", ()), Purpose.CLIENT)
    flags = (
        "--cert-file",
        certificate,
        "--key-file",
        key,
        "--trusted-ca-file",
        authority.ca_file,
        "--client-cert-auth",
    )
    origin = f"https://127.0.0.1:{free_port()}"
    with quorate_cluster(1, *flags, ready=False) as cluster:
        (node,) = cluster.nodes
        node.flags += ("--listen-client-urls", f"http://{node.endpoint},{origin}")
        cluster.start()
        call(f"http://{node.endpoint}", "POST", "/users", {"name": "root", "roles": ["root"]})
        node.call("/etcdserverpb.Auth/AuthEnable", b"")
        own = {"origin": origin, "certPath": own_certificate, "keyPath": own_key}
        visitor = Visitor(browser, origin, {"client_certificates": [own]})
        page = visitor.open()
        expect(page.locator(".who")).to_contain_text("root")
        page.get_by_role("button", name="New key").click()
        page.get_by_role("dialog").get_by_label("Key").fill("mine")
        page.get_by_role("button", name="Create").click()
        expect(page.get_by_role("treeitem", name="mine")).to_be_visible()
        expect(page.get_by_role("button", name="Sign out")).to_have_count(0)
        visitor.close()


def test_a_member_without_a_console_answers_404() -> None:
    with single_node("--console", "off") as node:
        for path in ("/", "/console/"):
            assert 404 == fetch(node.endpoint, "GET", path, headers={"Accept": "text/html"}).status
