"""The screen of the clients: their load, a disconnect, and limits."""

from urllib.request import Request, urlopen

import pytest
from playwright.sync_api import expect

from harness.nodes.cluster import quorate_cluster
from tests.console.conftest import TOKENS, Visitor, call

pytestmark = pytest.mark.thorough
NAME = "<b>a/b?"


def test_root_limits_and_disconnects_a_client(browser, tmp_path):
    with quorate_cluster(1, "--bcrypt-cost=4") as cluster:
        base = f"http://{cluster.nodes[0].endpoint}"
        for name in ("root", NAME):
            call(base, "POST", "/users", {"name": name, "password": "good", "roles": ["root"]})
        cluster.leader().call("/etcdserverpb.Auth/AuthEnable", b"")
        token, TOKENS[base] = (
            call(base, "POST", "/session", {"name": name, "password": "good"})["token"] for name in (NAME, "root")
        )
        visitor = Visitor(browser, base)
        del TOKENS[base]
        headers = {"Authorization": token, "Accept": "application/x-ndjson"}
        with urlopen(Request(f"{base}/v1/watch?prefix=app/prod/", headers=headers), timeout=30):
            page = visitor.open("#/clients")
            row = page.get_by_role("region", name="Clients").locator("tr", has_text=NAME)
            expect(row).to_contain_text("app/prod/")
            row.get_by_role("button", name="Limit").click()
            page.get_by_label("Calls a second (empty").fill("25")
            page.get_by_label("MiB a second").fill("1.5")
            page.get_by_role("button", name="Save").click()
            limit = page.get_by_role("region", name="Limits").locator("tr", has_text=NAME)
            expect(limit).to_contain_text("251.5 MiB")
            page.screenshot(path=tmp_path / "clients.png", full_page=True)
            row.get_by_role("button", name="Disconnect").click()
            page.get_by_role("dialog").get_by_role("button", name="Disconnect").click()
            expect(row.get_by_role("button", name="Disconnect")).to_have_count(0)
        limit.get_by_role("button", name="Remove").click()
        page.get_by_role("dialog").get_by_role("button", name="Remove").click()
        expect(page.get_by_text("No user has a limit.")).to_be_visible()
        visitor.close()
