"""Typical tasks in the console: find a key, see its earlier values, restore one."""

import re
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any
from zoneinfo import ZoneInfo

from playwright.sync_api import Page, expect

from harness.deadlines import wait_until
from quorate.wire.versions import release
from tests.console.conftest import Visitor, call, put


def tree_item(page: Page, name: str) -> object:
    return page.get_by_role("treeitem").filter(has_text=name).first


def test_a_browser_at_the_address_of_the_node_finds_the_console(visitor: Visitor) -> None:
    page = visitor.context.new_page()
    page.goto(visitor.base)
    expect(page.get_by_role("tree")).to_be_visible()
    assert page.url.startswith(f"{visitor.base}/console/")


def test_a_new_user_finds_a_key_and_its_history_and_undoes_a_change(visitor: Visitor) -> None:
    call(visitor.base, "PUT", "/keys/walk/nginx", "good")
    call(visitor.base, "PUT", "/keys/walk/nginx", "bad")
    page = visitor.open()
    expect(page.get_by_role("tree")).to_be_visible()
    page.keyboard.press("/")
    page.keyboard.type("walk ngi")
    expect(page.get_by_role("option", name="walk/nginx")).to_be_visible()
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="walk/nginx")).to_be_visible()
    page.get_by_role("link", name="History").click()
    page.get_by_role("button", name="Put back").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.locator(".added")).to_contain_text("good")
    expect(dialog.locator(".removed")).to_contain_text("bad")
    dialog.get_by_role("button", name="Put 1 key back").click()
    expect(dialog).to_be_hidden()
    assert call(visitor.base, "GET", "/keys/walk/nginx")["value"] == "good"


def test_put_back_changes_only_what_its_preview_showed(visitor: Visitor) -> None:
    visitor.expected = ["409"]
    put(visitor.base, b"walk/seen", "one", "two")
    page = visitor.open("#/keys/key/walk%2Fseen/history")
    page.get_by_role("button", name="Put back").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.locator(".removed")).to_contain_text("two")
    put(visitor.base, b"walk/seen", "saved meanwhile")
    dialog.get_by_role("button", name="Put 1 key back").click()
    expect(dialog.get_by_role("alert")).to_contain_text("changed since")
    expect(dialog.locator(".removed")).to_contain_text("saved meanwhile")
    assert call(visitor.base, "GET", "/keys/walk/seen")["value"] == "saved meanwhile"


def test_a_history_and_the_changes_show_when_and_why(visitor: Visitor) -> None:

    def changed() -> Any:
        call(visitor.base, "POST", "/txn", {"then": [{"put": "walk/when", "value": "1"}]})
        return call(visitor.base, "GET", "/history/walk/when")["versions"][0]

    wait_until(lambda: "time" in changed(), "a recorded change")  # recording begins once all members are connected
    page = visitor.open("#/keys/key/walk%2Fwhen/history")
    row = page.get_by_role("row").filter(has_text="in a transaction").first
    version = call(visitor.base, "GET", "/history/walk/when")["versions"][0]
    time = page.evaluate("text => new Date(text).toLocaleTimeString('en-US')", version["time"])
    expect(row).to_contain_text(time)
    page = visitor.open("#/changes")
    expect(page.locator(".row").filter(has_text="walk/when")).to_contain_text(time)


def test_folders_are_opened_with_the_keyboard(visitor: Visitor) -> None:
    page = visitor.open("#/keys/folder/app%2F")
    expect(page.get_by_role("treeitem", selected=True)).to_contain_text("app/")
    page.get_by_role("tree").focus()
    page.keyboard.press("ArrowRight")
    expect(tree_item(page, "prod/")).to_be_visible()
    page.keyboard.press("ArrowRight")
    expect(page.get_by_role("heading", name="app/dev/")).to_be_visible()


def test_an_edit_shows_its_difference_and_never_overwrites_others(visitor: Visitor) -> None:
    visitor.expected = ["412"]
    call(visitor.base, "PUT", "/keys/walk/edit", "one\ntwo")
    page = visitor.open("#/keys/key/walk%2Fedit")
    page.get_by_role("button", name="Edit").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Value").fill("one\nTWO")
    dialog.get_by_role("button", name="See the change").click()
    expect(dialog.locator(".added")).to_contain_text("TWO")
    call(visitor.base, "PUT", "/keys/walk/edit", "somebody else")
    dialog.get_by_role("button", name="Save").click()
    expect(dialog.locator(".theirs .added")).to_contain_text("somebody else")
    assert call(visitor.base, "GET", "/keys/walk/edit")["value"] == "somebody else"
    dialog.get_by_role("button", name="Save").click()
    expect(dialog).to_be_hidden()
    assert call(visitor.base, "GET", "/keys/walk/edit")["value"] == "one\nTWO"


def test_a_key_can_be_created_and_deleted(visitor: Visitor) -> None:
    visitor.expected = ["404"]
    page = visitor.open()
    page.get_by_role("button", name="New key").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Key").fill("walk/it's <b>new</b>")
    dialog.get_by_label("Value").fill("<img src=x onerror=alert(1)>")
    dialog.get_by_role("button", name="Create").click()
    expect(page.get_by_role("heading", name="walk/it's <b>new</b>")).to_be_visible()
    expect(page.locator("pre.content")).to_have_text("<img src=x onerror=alert(1)>")
    page.get_by_role("button", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(page.get_by_text("There is no such key now.")).to_be_visible()
    page.get_by_role("link", name="See its history").click()
    expect(page.get_by_role("cell", name="deleted")).to_be_visible()
    page.get_by_role("link", name="Value").click()
    page.get_by_role("button", name="just before it was deleted").click()
    page.get_by_role("button", name="Put 1 key back").click()
    expect(page.locator("pre.content")).to_have_text("<img src=x onerror=alert(1)>")


def test_a_deleted_folder_can_be_restored(visitor: Visitor) -> None:
    for number in range(12):
        call(visitor.base, "PUT", f"/keys/gone/{number:02}", str(number))
    page = visitor.open("#/keys/folder/gone%2F")
    page.get_by_role("button", name="Delete folder").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("12 keys are deleted")
    dialog.get_by_role("button", name="Delete 12 keys").click()
    expect(dialog).to_be_hidden()
    page.get_by_label("Show deleted").check()
    expect(tree_item(page, "gone/")).to_contain_text("12 deleted")
    call(visitor.base, "PUT", "/keys/walk/later", "x")
    page.get_by_role("button", name="Restore as of").click()
    expect(page.get_by_label("Just before gone/11 was deleted")).to_be_checked()
    page.get_by_role("dialog").get_by_role("button", name="See the change").click()
    page.get_by_role("dialog").get_by_role("button", name="Put 12 keys back").click()
    expect(page.get_by_role("dialog")).to_be_hidden()
    assert call(visitor.base, "GET", "/tree?prefix=gone/")["total"] == 12


def test_a_folder_is_restored_to_a_time_in_the_zone_of_the_browser(browser, base):
    visitor = Visitor(browser, base, {"timezone_id": "Asia/Tokyo"}, expected=["status of 400"])
    revision = call(base, "PUT", "/keys/timed/a", "old")["mod_revision"]
    then = datetime.fromisoformat(call(base, "GET", "/keys/timed/a?who=true")["time"])
    wait_until(lambda: (datetime.now(UTC) - then).total_seconds() >= 1, "the next second")
    call(base, "PUT", "/keys/timed/a", "new")
    page = visitor.open("#/keys/folder/timed%2F")
    page.get_by_role("button", name="Restore as of").click()
    dialog, typed = page.get_by_role("dialog"), f"{then.astimezone(ZoneInfo('Asia/Tokyo')):%Y-%m-%d %H:%M:%S}"
    for text, shown in (
        ("yesterday", "is a whole day"),
        (typed, f"{typed} +09:00 (Asia/Tokyo) is revision {revision:,}."),
    ):
        dialog.get_by_label("Revision, or a time").fill(text)
        dialog.get_by_role("button", name="See the change").click()
        expect(dialog).to_contain_text(shown)
    dialog.get_by_role("button", name="Put 1 key back").click()
    expect(dialog).to_be_hidden()
    assert "old" == call(base, "GET", "/keys/timed/a")["value"]
    visitor.close()


def test_live_changes_can_be_paused_filtered_and_undone(visitor: Visitor) -> None:
    page = visitor.open("#/changes")
    expect(page.locator(".row").first).to_be_visible()
    call(visitor.base, "PUT", "/keys/live/a", "1")
    expect(page.locator(".row").first).to_contain_text("live/a")
    page.get_by_role("button", name="Pause").click()
    call(visitor.base, "PUT", "/keys/live/a", "2")
    call(visitor.base, "PUT", "/keys/live/b", "3")
    page.get_by_role("button", name="Go on").click()
    expect(page.locator(".row").first).to_contain_text("live/b")
    page.get_by_placeholder("Filter").fill("live a")
    expect(page.locator(".row")).to_have_count(2)
    page.locator(".row").first.click()
    expect(page.locator(".diff .removed")).to_contain_text("1")
    page.get_by_role("button", name="Undo").click()
    page.get_by_role("dialog").get_by_role("button", name="Put 1 key back").click()
    expect(page.get_by_role("dialog")).to_be_hidden()
    assert call(visitor.base, "GET", "/keys/live/a")["value"] == "1"


def test_a_busy_key_is_folded_and_keys_can_be_excluded(visitor: Visitor) -> None:
    put(visitor.base, b"busy/calm", "1")
    put(visitor.base, b"busy/lease", *map(str, range(12)))
    page = visitor.open("#/changes//busy%2F")
    rows = page.locator(".row")
    expect(rows).to_contain_text(["\N{MULTIPLICATION SIGN}12", "busy/calm"])
    expect(rows).to_have_count(2)
    page.get_by_label("Fold busy keys").uncheck()
    expect(rows).to_have_count(13)
    page.get_by_placeholder("Filter").fill("busy -calm")
    expect(rows).to_have_count(12)
    page.get_by_placeholder("Filter").fill("")
    rows.first.click()
    page.get_by_role("button", name="Hide this key").click()
    expect(rows).to_have_count(1)


def test_a_folder_lists_its_values_a_page_at_a_time(visitor: Visitor) -> None:
    page = visitor.open("#/keys/folder/services%2F")
    page.get_by_role("button", name="Next").click()
    page.get_by_role("link", name="web-39/").click()
    expect(page.get_by_role("row").filter(has_text="address")).to_contain_text("10.0.0.39:8080")


def test_the_member_has_the_samples_from_before_the_page_was_opened(visitor: Visitor) -> None:
    def is_sampled() -> bool:
        return any(each["writes_per_s"] and "sync_ms" in each for each in call(visitor.base, "GET", "/activity"))

    wait_until(is_sampled, "a sample")
    page = visitor.open("#/cluster")
    for title in ("Requests a second", "Latency", "Disk sync"):
        expect(page.get_by_role("img", name=title)).not_to_have_accessible_name(re.compile("peak 0( ms)?$"))
    member = page.get_by_role("row").filter(has_text="Follower").first
    expect(member).to_contain_text(re.compile(rf"{re.escape(release())}\s*[\d.]+ .iB"))


def test_the_cluster_page_explains_its_findings(visitor: Visitor) -> None:
    for kind in (b"events", b"pods"):
        put(visitor.base, b"/registry/%s/web" % kind, "x")
    page = visitor.open("#/cluster")
    expect(page.get_by_role("table").first).to_contain_text("infra2")
    expect(page.get_by_text("users are not checked")).to_be_visible(visible=not visitor.token)
    for part in ("api", "consensus", "storage", "watch"):
        expect(page.get_by_role("heading", name=part, exact=True)).to_be_visible()
    page.get_by_role("button", name="Flame graph").first.click()
    expect(page.get_by_role("dialog").locator(".flame").first).to_be_visible()
    page.keyboard.press("Escape")
    if visitor.token:  # the cluster with a million keys
        page.get_by_role("button", name="Sum up by folder").click()
    page.get_by_role("button", name="services/").click()
    expect(page.get_by_role("button", name="web-39/")).to_be_visible()
    page.get_by_role("button", name="All keys").click()
    page.get_by_role("button", name="/", exact=True).click()  # its only folder opens with it
    expect(page.get_by_role("button", name="pods/")).to_be_visible()


def test_leases_show_their_keys(visitor: Visitor) -> None:
    call(visitor.base, "PUT", "/keys/lease/short?ttl=500", "x")
    page = visitor.open("#/leases")
    row = page.get_by_role("row").filter(has_text="lease/short")
    row.get_by_role("button", name="End lease").click()
    page.get_by_role("dialog").get_by_role("button", name="End lease").click()
    expect(row).to_have_count(0)


class Foreign(BaseHTTPRequestHandler):
    """A page of another origin."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>foreign</title><link rel=icon href=data:,>")

    def log_message(self, *_: object) -> None:
        pass


def test_a_page_of_another_origin_can_neither_read_nor_write(visitor: Visitor) -> None:
    visitor.expected = ["asked another host", "Failed to load resource", "CORS"]
    call(visitor.base, "PUT", "/keys/private", "x")
    server = ThreadingHTTPServer(("127.0.0.1", 0), Foreign)
    Thread(target=server.serve_forever, daemon=True).start()
    try:
        page = visitor.context.new_page()
        page.goto(f"http://127.0.0.1:{server.server_port}/")
        fetched = "([url, options]) => fetch(url, options).then(answer => answer.text(), () => 'refused')"
        assert page.evaluate(fetched, [f"{visitor.base}/v1/keys/private", {}]) == "refused"
        evil = {"method": "POST", "mode": "no-cors", "body": '{"then":[{"put":"evil","value":"1"}]}'}
        page.evaluate(fetched, [f"{visitor.base}/v1/txn", evil])
    finally:
        server.shutdown()
    assert call(visitor.base, "GET", "/search?q=evil")["hits"] == []


def test_a_large_folder_can_be_scrolled_to_its_end(visitor: Visitor) -> None:
    count = 5000
    for start in range(0, count, 100):
        puts = [{"put": f"zz/{number:05}", "value": "x"} for number in range(start, start + 100)]
        call(visitor.base, "POST", "/txn", {"then": puts})
    page = visitor.open("#/keys/folder/zz%2F")
    expect(page.locator(".big")).to_have_text("5,000 keys")
    page.get_by_role("tree").focus()
    page.keyboard.press("ArrowRight")
    expect(page.get_by_role("treeitem").filter(has_text="00000")).to_be_visible()
    while not page.get_by_role("treeitem").filter(has_text="04999").count():
        page.evaluate("document.querySelector('.rows').scrollTop = 1e9")
        assert page.get_by_role("treeitem").count() < 80, "only visible rows exist"
        page.wait_for_timeout(50)
