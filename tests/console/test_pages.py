"""Every screen in both colours, all widths and languages: accessible, complete and small."""

import gzip
import re
from pathlib import Path
from typing import Any

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, expect

from tests.console.conftest import Visitor, put
from tests.console.values import deployment

ROOT = Path(__file__).resolve().parent.parent.parent
CONSOLE = ROOT / "services" / "console"
IMAGES = ROOT / "docs" / "images"
SIZE_MAX = 80_000  # bytes; each file compressed by itself, as it is sent
ON_DEMAND = ("kubernetes-fields.js", "yaml.js")
RULES = {"runOnly": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]}
SCREENS = {
    "keys": ("#/keys", "[role=treeitem]"),
    "folder": ("#/keys/folder/app%2Fprod%2F", ".listing td + td .path"),
    "key": ("#/keys/key/app%2Fprod%2Fnginx", "pre.content"),
    "history": ("#/keys/key/app%2Fprod%2Fnginx/history", "pre.diff"),
    "changes": ("#/changes", "[role=option]"),
    "cluster": ("#/cluster", ".graph"),
    "clients": ("#/clients", "tbody td"),
    "leases": ("#/leases", "tbody td"),
    "access": ("#/access", ".notice, td"),
}


@pytest.mark.parametrize(
    ("language", "colours", "width"),
    [
        ("zh", "dark", 390),
        pytest.param("en", "light", 1280, marks=pytest.mark.thorough),
        pytest.param("en", "dark", 1280, marks=pytest.mark.thorough),
        pytest.param("en", "light", 390, marks=pytest.mark.thorough),
    ],
)
def test_every_screen_is_accessible(browser: Browser, base: str, language: str, colours: Any, width: int) -> None:
    options = {"color_scheme": colours, "locale": {"en": "en-GB", "zh": "zh-CN"}[language]}
    visitor = Visitor(browser, base, options)
    found = []
    for name, (place, ready) in SCREENS.items():
        page = visitor.open(place)
        page.set_viewport_size({"width": width, "height": 800})
        expect(page.locator(ready).first).to_be_visible()
        if name == "cluster" and not visitor.token:  # a large store is summed up only on request
            expect(page.locator(".usage td").first).to_be_visible()
        for violation in Axe().run(page, options=RULES).response["violations"]:
            found.append((name, violation["id"], [node["html"][:150] for node in violation["nodes"][:3]]))
        if width == 390:
            overflow = page.evaluate("document.documentElement.scrollWidth - innerWidth")
            assert overflow <= 0, f"{name} is {overflow} px too wide"
        page.close()
    visitor.close()
    assert found == []


def test_no_text_is_missing_in_any_language(visitor: Visitor) -> None:
    page = visitor.open()
    texts = page.evaluate(
        """async () => {
            const [{en}, {zh}] = await Promise.all(["en", "zh"].map(code => import(`/console/texts-${code}.js`)));
            return {en, zh};
        }"""
    )
    source = "".join(path.read_text() for path in CONSOLE.rglob("*.js") if "vendor" not in path.parts)
    used = set(re.findall(r'\bt\("([\w.]+)"', source))
    assert used - set(texts["en"]) == set()
    assert set(texts["en"]) - set(texts["zh"]) == set()
    for name, text in texts["en"].items():
        assert set(re.findall(r"\{(\w+)\}", texts["zh"][name])) <= set(re.findall(r"\{(\w+)\}", text)), name
    rules = "".join(path.read_text() for path in (ROOT / "services" / "doctor").glob("*.py"))
    kinds = set(re.findall(r'(?:Finding|Rule)\([^()]*?"(?:bad|warning|good|note)",\s*"([\w-]+)"', rules))
    translated = {name.split(".")[1] for name in texts["zh"] if name.startswith(("finding.", "advice."))}
    assert len(kinds) > 30
    assert set() == kinds - translated


def test_the_console_is_small() -> None:
    files = [path for path in CONSOLE.rglob("*") if path.suffix in (".html", ".css", ".js", ".svg")]
    assert sum(len(gzip.compress(path.read_bytes())) for path in files if path.name not in ON_DEMAND) < SIZE_MAX


@pytest.mark.thorough
def test_pictures_of_the_manual(browser: Browser, base: str, tmp_path: Path) -> None:
    """Three screens for docs/console.md. Written there if they are missing."""
    put(base, b"/registry/deployments/shop/web", deployment(2), deployment(3), deployment(9))
    put(base, b"nodes/worker-1/heartbeat", *map(str, range(30)))
    screens = SCREENS | {"history": ("#/keys/key/%2Fregistry%2Fdeployments%2Fshop%2Fweb/history", "pre.diff")}
    visitor = Visitor(browser, base, {"color_scheme": "light", "locale": "en-GB"})
    for name in ("history", "changes", "cluster"):
        place, ready = screens[name]
        page = visitor.open(place)
        page.set_viewport_size({"width": 1100, "height": 860 if name == "cluster" else 680})
        expect(page.locator(ready).first).to_be_visible()
        if name == "changes":
            page.locator(".row").filter(has_text="app/prod/nginx").first.click()
            expect(page.locator(".diff")).to_be_visible()
        picture = page.screenshot(path=tmp_path / f"{name}.png")
        assert len(picture) < 150_000
        if not (IMAGES / f"{name}.png").exists():
            IMAGES.mkdir(exist_ok=True)
            (IMAGES / f"{name}.png").write_bytes(picture)
    visitor.close()
