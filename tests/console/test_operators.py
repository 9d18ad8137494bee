"""A cluster with users: one identity on every screen, editing access, a proxy in front, and a lost majority."""

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Browser, Page, expect

from harness.deadlines import wait_until
from harness.nodes.cluster import quorate_cluster
from harness.nodes.processes import running
from harness.nodes.servers import Cluster
from quorate.testing.ports import free_port
from tests.cluster.nginx import NGINX, reverse_proxy
from tests.console.conftest import TOKENS, Visitor, call, put

PREFIXED = """  server {{
    listen 127.0.0.1:{port};
    location /tools/quorate/ {{
      proxy_pass {member}/;
      proxy_set_header Host $http_host;
    }}
  }}
}}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Three members. `call` acts as root at the first one; alice may read and write below app/."""
    with quorate_cluster(3, "--record-changes", "--enable-v2", "--bcrypt-cost=4") as cluster:
        base = address(cluster)
        role = {"name": "app", "permissions": [{"key": "app/", "prefix": True, "access": "readwrite"}, {"key": "motd"}]}
        call(base, "POST", "/roles", role)
        for name, its_role in (("root", "root"), ("alice", "app")):
            call(base, "POST", "/users", {"name": name, "password": "good", "roles": [its_role]})
        cluster.leader().call("/etcdserverpb.Auth/AuthEnable", b"")
        TOKENS[base] = call(base, "POST", "/session", {"name": "root", "password": "good"})["token"]

        def is_recorded() -> bool:
            put(base, b"motd", "hello")
            return "user" in call(base, "GET", "/keys/motd?who=true")

        wait_until(is_recorded, "a recorded change")
        yield cluster
        del TOKENS[base]


def address(cluster: Cluster) -> str:
    return f"http://{cluster.nodes[0].endpoint}"


def stranger(browser: Browser, base: str, *expected: str) -> Visitor:
    """A visitor who is not signed in."""
    return Visitor(browser, base, expected=list(expected), is_signed_in=False)


def sign_in(page: Page, name: str, password: str = "good") -> None:
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Sign in").click()
    expect(page.locator(".who")).to_contain_text(name)


def test_a_user_with_one_prefix_sees_her_own_and_no_other_buttons(browser: Browser, cluster: Cluster) -> None:
    base = address(cluster)
    for folder in ("app", "bank"):
        lease = call(base, "POST", "/leases", {"ttl": 600})["id"]
        put(base, f"{folder}/lock/{lease}".encode(), "", lease=lease)
        put(base, f"{folder}/a".encode(), "1", "2")
    call(base, "POST", "/leases", {"ttl": 600})
    visitor = stranger(browser, base)
    page = visitor.open()
    sign_in(page, "alice")
    expect(page.locator(".who")).to_contain_text(f"on {cluster.nodes[0].name}")
    screens = {  # a text that is there, and all buttons
        "keys/key/app%2Fa": ("Last change", ["New key", "Copy name", "Edit", "Delete", "Text", "Hex", "Download"]),
        "changes": ("app/a", ["Pause"]),
        "keys/key/motd/history": ("What revision", ["New key", "Copy name"]),
        "leases": ("root", ["End lease"]),
        "keys/folder/": ("hello", ["New key"]),
        "cluster": ("Written most", ["Examine all members", "app/", "Refresh"]),
        "access": ("You may write", []),
    }
    for place, (text, buttons) in screens.items():
        page.goto(f"{base}/console/#/{place}")
        main = page.locator("main")
        expect(main).to_contain_text(text)
        expect(main.locator("button:visible:not(.history .link, .advice *)"), place).to_have_text(buttons)
        assert "bank" not in page.content(), place
    visitor.close()


def test_nothing_outlives_a_sign_out_in_any_tab(browser: Browser, cluster: Cluster) -> None:
    for key in (b"app/own", b"bank/account"):
        put(address(cluster), key, "1000")
    visitor = stranger(browser, address(cluster))
    page = visitor.open("#/keys/key/bank%2Faccount")
    sign_in(page, "root")
    other = visitor.open("#/keys/folder/bank%2F")
    for tab in (page, other):
        expect(tab.get_by_role("tree")).to_contain_text("bank/")
    page.get_by_role("button", name="Sign out").click()
    expect(other.get_by_role("button", name="Sign in")).to_be_visible()
    sign_in(page, "alice")
    for tab in (page, other):
        expect(tab.get_by_role("tree")).to_contain_text("app/")
        assert "bank" not in tab.content() + tab.url
    visitor.close()


def test_root_edits_passwords_roles_and_permissions(browser: Browser, cluster: Cluster) -> None:
    base = address(cluster)
    call(base, "POST", "/users", {"name": "bob", "password": "old", "roles": ["app"]})
    call(base, "POST", "/roles", {"name": "audit", "permissions": [{"key": "old/", "prefix": True}]})
    visitor = Visitor(browser, base)
    page = visitor.open("#/access")
    dialog = page.get_by_role("dialog")
    bob, audit = (page.get_by_role("row").filter(has=page.locator("b", has_text=name)) for name in ("bob", "audit"))

    def confirm(action: str) -> None:
        dialog.get_by_role("button", name=action).click()
        expect(dialog).to_be_hidden()

    bob.get_by_role("button", name="Change password").click()
    dialog.get_by_label("Password").fill("new")
    confirm("Save")
    bob.get_by_role("button", name="Change roles").click()
    dialog.get_by_label("app").uncheck()
    dialog.get_by_label("audit").check()
    confirm("Save")
    audit.get_by_role("button", name="Revoke").click()
    confirm("Revoke")
    audit.get_by_role("button", name="Add permission").click()
    dialog.get_by_label("Keys that begin with").fill("logs/")
    confirm("Save")
    expect(audit).to_contain_text("read logs/…")
    token = call(base, "POST", "/session", {"name": "bob", "password": "new"})["token"]
    me = httpx.get(f"{base}/v1/me", headers={"Authorization": token}, trust_env=False).json()
    assert ([keys["key"] for keys in me["reads"]], me["writes"]) == (["logs/"], [])

    call(base, "POST", "/roles", {"name": ".."})
    call(base, "PUT", "/users/bob/roles/..")
    page.reload()
    bob.get_by_role("button", name="Change roles").click()
    dialog.get_by_label("..").uncheck()
    dialog.get_by_role("button", name="Save").click()  # a browser would send DELETE /v1/users/bob/
    expect(dialog.get_by_role("alert")).to_contain_text("use quoratectl")
    visitor.close()


@pytest.mark.thorough
def test_the_console_works_below_the_path_prefix_of_nginx(browser: Browser, cluster: Cluster, tmp_path: Path) -> None:
    base, port = address(cluster), free_port()
    settings = NGINX.partition("  server {{")[0] + PREFIXED
    (tmp_path / "nginx.conf").write_text(settings.format(directory=tmp_path, port=port, member=base))
    key = b"app/a//b/../c"  # nginx would normalize this in a path
    put(base, key, "before")
    with running([reverse_proxy("nginx"), "-e", "stderr", "-c", tmp_path / "nginx.conf"]):
        wait_until((tmp_path / "nginx.pid").exists, "nginx listens")
        visitor = stranger(browser, f"http://127.0.0.1:{port}/tools/quorate")
        page = visitor.context.new_page()
        for start in ("/console", "/"):
            page.goto(visitor.base + start)
            assert page.url == f"{visitor.base}/console/"
        sign_in(page, "alice")
        page.get_by_role("link", name="Changes").click()
        put(base, key, "after")
        page.locator(".row").filter(has_text=key.decode()).filter(has_text="changed").click()
        expect(page.locator(".diff .added")).to_contain_text("after")
        expect(page.locator(".curl code")).to_contain_text(f"{visitor.base}/v1/watch")
        page.get_by_role("button", name="Undo").click()
        page.get_by_role("button", name="Put 1 key back").click()
        expect(page.get_by_role("dialog")).to_be_hidden()
        visitor.close()
    assert call(base, "GET", "/keys?prefix=app/a//")["keys"][0]["value"] == "before"


def test_an_open_v2_is_reported_until_its_guests_are_restricted(cluster: Cluster) -> None:
    base = address(cluster)

    def is_reported() -> bool:
        return "v2-open" in [finding["type"] for finding in call(base, "GET", "/status")["findings"]]

    assert is_reported()
    wait_until(lambda: "does not cover /v2" in cluster.nodes[0].log_path.read_text(), "a line in the log")
    with httpx.Client(base_url=f"{base}/v2/auth", trust_env=False) as v2:
        v2.put("/users/root", json={"user": "root", "password": "good"}).raise_for_status()
        v2.put("/enable").raise_for_status()
        assert is_reported()
        change = {"role": "guest", "revoke": {"kv": {"write": ["/*"]}}}
        v2.put("/roles/guest", json=change, auth=("root", "good")).raise_for_status()
    assert not is_reported()


@pytest.mark.thorough
def test_the_cluster_page_works_without_a_majority(browser: Browser, cluster: Cluster) -> None:
    """The last test of this cluster."""
    base, (_, second, third) = address(cluster), cluster.nodes
    assert httpx.get(f"{base}/v1/status", trust_env=False).is_client_error
    visitor = Visitor(browser, base)
    page = visitor.open("#/cluster")
    expect(page.locator(".verdict")).to_contain_text("The cluster may lose one member.")
    page.close()
    second.kill()
    third.kill()
    wait_until(lambda: call(base, "GET", "/status").get("may_lose") == -1, "the loss is noticed")
    wait_until(lambda: not call(base, "GET", "/me")["has_leader"], "the leader is gone")
    page = visitor.open("#/cluster")
    expect(page.locator(".verdict")).to_contain_text("There is no leader")
    expect(page.locator(".verdict")).to_contain_text("does not reach a majority")
    expect(page.get_by_role("row").filter(has_text=third.name)).to_contain_text("No")
    expect(page.locator(".graph")).to_have_count(3)
    expect(page.get_by_role("heading", name="consensus")).to_be_visible()
    expect(page.get_by_role("button", name="Remove")).to_have_count(0)
    visitor.close()

    visitor = stranger(browser, base)
    page = visitor.open()
    expect(page.locator(".verdict")).to_contain_text("There is no leader")
    expect(page.get_by_role("row").filter(has_text="Voter")).to_have_count(3)
    assert not any(node.name in page.content() or node.endpoint in page.inner_text("table") for node in cluster.nodes)
    expired = httpx.get(f"{base}/v1/status", headers={"Authorization": "expired.1"}, trust_env=False, timeout=30).json()
    assert (expired["findings"][0]["type"], expired["name"]) == ("no-leader", "")
    assert "keys" not in expired
    visitor.close()
