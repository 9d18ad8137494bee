"""The continuous backup on the page of the cluster, and who may use it."""

from urllib.error import HTTPError

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from harness.deadlines import wait_until
from harness.nodes.cluster import quorate_cluster
from tests.console.conftest import TOKENS, Visitor, call
from tests.console.test_pages import RULES

pytestmark = pytest.mark.thorough


def test_root_makes_and_verifies_a_backup_and_nobody_else(browser, tmp_path):
    place = tmp_path / "<b>place"
    with quorate_cluster(1, f"--backup-to={place}", "--backup-verify-interval=0", "--bcrypt-cost=4") as cluster:
        base = f"http://{cluster.nodes[0].endpoint}"
        for name, roles in (("root", ["root"]), ("alice", [])):
            call(base, "POST", "/users", {"name": name, "password": "good", "roles": roles})
        cluster.leader().call("/etcdserverpb.Auth/AuthEnable", b"")
        TOKENS[base] = call(base, "POST", "/session", {"name": "alice", "password": "good"})["token"]
        for route in (("GET", "/backups"), ("POST", "/backups"), ("POST", "/backups/verify")):
            with pytest.raises(HTTPError, match="403"):
                call(base, *route)
        TOKENS[base] = call(base, "POST", "/session", {"name": "root", "password": "good"})["token"]
        wait_until(lambda: list(place.rglob("full.db")), "the first full backup")
        (first,) = place.rglob("full.db")
        visitor = Visitor(browser, base)
        del TOKENS[base]
        page = visitor.open("#/cluster")
        section = page.locator("section", has=page.get_by_role("heading", name="Backup"))
        section.get_by_role("button", name="Full backup now").click()
        expect(section).to_contain_text("is stored")
        expect(section).to_contain_text(f"default ships all changes to {place}")
        section.get_by_role("button", name="Verify").click()
        expect(section).to_contain_text("files are intact")
        first.write_bytes(b"damaged")
        section.get_by_role("button", name="Verify").click()
        expect(section).to_contain_text("full.db is damaged")
        expect(page.locator(".findings")).to_contain_text("failed its last verification")
        assert [] == Axe().run(page, options=RULES).response["violations"]
        page.screenshot(path=tmp_path / "cluster.png", full_page=True)
        visitor.close()
