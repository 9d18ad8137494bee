"""Values are exact, secrets stay covered and names stay text, on every screen that shows them."""

import json
import os
import subprocess
from base64 import b64decode
from collections.abc import Iterator
from urllib.parse import quote

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.console.conftest import Visitor, call, put
from tests.console.values import KEYS, deployment, message, stored


def go(page: Page, place: str) -> None:
    page.evaluate("place => { location.hash = place }", place)


def differences(page: Page, key: str) -> Iterator[tuple[Locator, bool]]:
    """Each screen that shows the last change of a key, and whether it shows the way back."""
    name = quote(key, safe="")
    go(page, f"#/keys/key/{name}/history")
    expect(page.get_by_role("heading", name=key)).to_be_visible()
    yield page.locator(".history"), False
    go(page, f"#/changes//{name}")
    page.locator(".row").filter(has_text="changed").first.click()
    yield page.locator(".detail"), False
    page.get_by_role("button", name="Undo").click()
    yield page.get_by_role("dialog"), True
    page.keyboard.press("Escape")


CHANGES = {  # two values, and a part of the line that is removed and of the line that is added
    "id": ('{"id":1234567890123456789}', '{"id":1234567890123456790}', "6789", "6790"),
    "zero": ('{"price":19.9}', '{"price":19.90}', "19.9", "19.90"),
    "escape": ('["é"]', '["\\u00e9"]', "é", "\\u00e9"),
    "twice": ('{"a":1,"a":3}', '{"a":2,"a":3}', '"a": 1', '"a": 2'),
    "blank": ('{"a":1}', '{"a": 1}', '{"a":1}', '{"a": 1}'),
    "binary": (b"\0one", b"\0two", "00 6f 6e 65", "00 74 77 6f"),
    "far": (bytes(20_000) + b"a", bytes(20_000) + b"b", "004e20 61", "004e20 62"),
    "return": ("a\r", "a\u200b", "aCR", "aU+200B"),
    "emptied": ("a", "", "a", "empty"),
    "kubernetes": (deployment(3), deployment(9), "replicas: 3", "replicas: 9"),
    "unknown": (*(stored("x/v1", "New", message((2, message((1, n))))) for n in (3, 9)), "field-1: 3", "field-1: 9"),
}


def test_every_screen_shows_the_real_difference(visitor: Visitor) -> None:
    page = visitor.open()
    for key, (before, after, removed, added) in CHANGES.items():
        put(visitor.base, f"exact/{key}".encode(), before, after)
        for screen, is_undo in differences(page, f"exact/{key}"):
            expect(screen.locator(".diff .removed"), key).to_contain_text(added if is_undo else removed)
            expect(screen.locator(".diff .added"), key).to_contain_text(removed if is_undo else added)
            if key not in ("id", "binary", "emptied", "kubernetes"):  # the screens share the code for the others
                break


def test_numbers_keep_their_digits(visitor: Visitor) -> None:
    numbers = ["9007199254740993", "19.90", "1e999", "-0", "0.10000000000000000001"]
    put(visitor.base, b"digits/all", f"[{','.join(numbers)}]")
    page = visitor.open("#/keys/key/digits%2Fall")
    expect(page.locator("pre.content .literal")).to_have_text(numbers)
    page.get_by_role("heading").get_by_role("link", name="digits/").click()
    expect(page.get_by_role("row").last).to_contain_text(",".join(numbers))


def test_a_missing_key_is_not_an_empty_one(visitor: Visitor) -> None:
    put(visitor.base, b"exact/new", "")
    page = visitor.open("#/keys/key/exact%2Fnew/history")
    expect(page.locator(".diff > span")).to_have_text(["− no such key", "+ empty"])  # noqa: RUF001 - a minus sign


def test_field_names_are_loaded_with_the_first_object_of_kubernetes(visitor: Visitor) -> None:
    put(visitor.base, b"/registry/deployments/shop/api", deployment(0))
    page = visitor.open("#/keys/key/app%2Fprod%2Fnginx")
    expect(page.locator("pre.content")).to_be_visible()
    loaded = page.evaluate("performance.getEntriesByType('resource').map(entry => entry.name).join()")
    assert "kubernetes.js" in loaded
    assert "kubernetes-fields" not in loaded
    assert "yaml" not in loaded
    go(page, "#/keys/key/%2Fregistry%2Fdeployments%2Fshop%2Fapi")
    expect(page.locator("pre.content")).to_contain_text("kind: Deployment")
    text = page.locator("pre.content").inner_text()
    assert "  creationTimestamp: 2026-09-21T14:13:20Z\n  labels:\n    app: web\nspec:\n  replicas: 0\n" in text
    assert "      containers:\n      - name: web\n        image: nginx:1.27\n        ports:\n" in text
    assert "          limits:\n            memory: 256Mi\n" in text


def test_a_secret_is_covered_on_every_screen(visitor: Visitor) -> None:
    put(visitor.base, b"team/secrets/db", "hunter1", "hunter2")
    lease = call(visitor.base, "POST", "/leases", {"ttl": 600})["id"]
    put(visitor.base, f"secrets/leader/{lease}".encode(), "hunter3", lease=lease)
    page = visitor.open()

    def screens() -> Iterator[Locator]:
        yield from (screen for screen, _ in differences(page, "team/secrets/db"))
        for place in ("#/leases", "#/keys/folder/team%2Fsecrets%2F", "#/keys/key/team%2Fsecrets%2Fdb"):
            go(page, place)
            yield page.locator("main")
        page.get_by_role("button", name="Edit").click()
        yield page.get_by_role("dialog")

    shown = "hunter"
    for screen in screens():
        cover = screen.get_by_role("button", name="A secret")
        expect(cover).to_be_visible()
        assert shown not in screen.inner_html()
        expect(screen.locator("textarea")).to_have_count(0)
        cover.click()
        expect(screen.get_by_text(shown).or_(screen.locator("textarea")).first).to_be_visible()


def test_the_shell_line_of_a_plain_key_is_plain(visitor: Visitor) -> None:
    header = ' -H "Authorization: $TOKEN"' if visitor.token else ""
    line = visitor.open("#/keys/key/app%2Fprod%2Fnginx").locator(".curl code")
    expect(line).to_have_text(f"curl{header} '{visitor.base}/v1/keys/app/prod/nginx'")


def test_every_key_opens_and_its_shell_line_reads_it(visitor: Visitor) -> None:
    page = visitor.open()
    for number, (key, shown) in enumerate(KEYS.items()):
        put(visitor.base, key, f"value {number}")
        go(page, f"#/keys/key/{quote(key, safe='')}")
        expect(page.locator("pre.content")).to_have_text(f"value {number}")
        assert page.locator("h2.path").text_content() == shown
        line = f"{page.locator('.curl code').text_content()} --silent --insecure --noproxy '*'"
        answer = subprocess.check_output(["sh", "-c", line], env={**os.environ, "TOKEN": visitor.token})
        pair = json.loads(answer)
        assert (b64decode(pair["key_base64"]) if "key_base64" in pair else pair["key"].encode()) == key


def test_no_screen_shows_a_hidden_character_as_it_is(visitor: Visitor) -> None:
    word, name = "a\u202eb", quote("hidden/a\u202eb", safe="")
    lease = call(visitor.base, "POST", "/leases", {"ttl": 600})["id"]
    put(visitor.base, f"hidden/{word}".encode(), *(f"{word}{number}" for number in range(20)))
    put(visitor.base, f"hidden/{word}/{lease}".encode(), word, lease=lease)
    call(visitor.base, "POST", "/roles", {"name": word, "permissions": [{"key": word}]})
    page = visitor.open()
    places = (f"keys/key/{name}", "changes", f"keys/key/{name}/history", "leases", "keys/folder/hidden%2F", "access")
    for place in (*places, "cluster"):
        go(page, f"#/{place}")
        expect(page.locator(f"nav a[aria-current][href='#/{place.split('/')[0]}']")).to_be_visible()
        expect(page.locator("main .odd").filter(has_text="U+202E").first).to_be_visible()
        assert "\u202e" not in page.content(), place


def test_parts_of_a_name_from_right_to_left_keep_their_order(visitor: Visitor) -> None:
    key = "אחד/שתיים/3"
    put(visitor.base, key.encode(), "x")
    page = visitor.open(f"#/changes//{quote(key, safe='')}")
    page.locator(".row").click()
    for place in (".row", "h2.path", ".chip"):
        parts = page.locator(f"{place} bdi")
        expect(parts).to_have_text(key.split("/"))
        lefts = parts.evaluate_all("all => all.map(part => part.getBoundingClientRect().left)")
        assert lefts == sorted(lefts), place


@pytest.mark.parametrize("written", ["app';true;'", "app%27;$(true)&limit=%", "é%zz`true`"])
def test_an_address_cannot_add_words_to_a_shell_line(visitor: Visitor, written: str) -> None:
    page = visitor.open(f"#/keys/folder/{written}")
    expect(page.locator(".big")).to_have_text("0 keys")
    line = page.locator(".curl code").text_content()
    words = subprocess.check_output(["sh", "-c", f'curl() {{ echo "$#"; }}; {line}'], text=True)
    assert words == ("3\n" if visitor.token else "1\n")


@pytest.mark.parametrize(
    ("before", "wrong", "syntax"), [('{"a": 1}', '{"a": 1,}', "JSON"), ("a: 1\nb: 2\n", "a: 1\n b: [\n", "YAML")]
)
def test_the_editor_checks_the_syntax_before_it_saves(visitor: Visitor, before: str, wrong: str, syntax: str) -> None:
    put(visitor.base, b"editor/checked", before)
    page = visitor.open("#/keys/key/editor%2Fchecked")
    page.get_by_role("button", name="Edit").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Value").fill(wrong)
    dialog.get_by_role("button", name="See the change").click()
    expect(dialog.get_by_role("alert")).to_contain_text(f"not valid {syntax}")
    dialog.get_by_label("Check as").select_option("text")
    dialog.get_by_role("button", name="See the change").click()
    dialog.get_by_role("button", name="Save").click()
    expect(dialog).to_be_hidden()
    assert call(visitor.base, "GET", "/keys/editor/checked")["value"] == wrong


def test_an_edit_keeps_the_bytes_that_it_did_not_touch(visitor: Visitor) -> None:
    put(visitor.base, b"editor/windows", "\ufeffone\r\ntwo\r\n")
    put(visitor.base, b"editor/mixed", "one\r\ntwo\n")
    page = visitor.open("#/keys/key/editor%2Fwindows")
    page.get_by_role("button", name="Edit").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Value").press("Control+End")
    page.keyboard.type("three")
    dialog.get_by_role("button", name="See the change").click()
    dialog.get_by_role("button", name="Save").click()
    expect(dialog).to_be_hidden()
    assert call(visitor.base, "GET", "/keys/editor/windows")["value"] == "\ufeffone\r\ntwo\r\nthree"
    go(page, "#/keys/key/editor%2Fmixed")
    expect(page.get_by_role("heading", name="editor/mixed")).to_be_visible()
    page.get_by_role("button", name="Edit").click()
    expect(dialog.get_by_label("Replace it by a file")).to_be_visible()
