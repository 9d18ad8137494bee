"""A browser with pages of a real cluster. It records everything that a page must not do."""

import json
import shutil
import ssl
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit
from urllib.request import Request, urlopen

import pytest
from playwright.sync_api import Browser, BrowserContext, Page, expect, sync_playwright

from bench.cases.basic import preload
from harness.nodes.cluster import quorate_cluster
from quorate.testing.ports import free_ports

WITHIN_MS = 30_000  # generous, because other processes run on the machine
KEYS = 1_000_000  # in the guarded cluster
TOKENS: dict[str, str] = {}  # of the user root, by the address of a member
expect.set_options(timeout=WITHIN_MS)


@pytest.fixture(scope="package")  # playwright keeps an event loop running, which other tests do not tolerate
def browser() -> Iterator[Browser]:
    path = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
    if path is None:
        pytest.skip("no Chromium on PATH: apt-get install chromium")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=path)
        yield browser
        browser.close()


@dataclass
class Visitor:
    """Opens pages of one member. `complaints` are console messages, errors and requests to other hosts."""

    browser: Browser
    base: str
    options: dict[str, Any] = field(default_factory=dict)
    complaints: list[str] = field(default_factory=list)
    expected: list[str] = field(default_factory=list)  # parts of messages that the test causes on purpose
    is_signed_in: bool = True  # as root, if the member has users

    def __post_init__(self) -> None:
        self.context: BrowserContext = self.browser.new_context(
            viewport={"width": 1280, "height": 800}, ignore_https_errors=True, **self.options
        )
        self.token = TOKENS.get(self.base, "") if self.is_signed_in else ""
        if self.token:
            store = f"sessionStorage.setItem('quorate-token', {json.dumps(self.token)})"
            self.context.add_init_script(f"if (location.origin === {json.dumps(self.base)}) {store}")
        self.context.set_default_timeout(WITHIN_MS)
        self.context.on("request", lambda request: self._look(request.url))
        self.context.on("weberror", lambda error: self.complaints.append(f"error: {error.error}"))
        self.context.on("console", lambda message: self.complaints.append(f"{message.type}: {message.text}"))

    def _look(self, url: str) -> None:
        found = urlsplit(url)
        if found.scheme not in ("data", "blob") and found.netloc != urlsplit(self.base).netloc:
            self.complaints.append(f"asked another host: {url}")

    def open(self, place: str = "#/keys") -> Page:
        page = self.context.new_page()
        page.goto(f"{self.base}/console/{place}")
        return page

    def close(self) -> None:
        self.context.close()
        left = [each for each in self.complaints if not any(part in each for part in self.expected)]
        assert left == []


def call(base: str, method: str, path: str, body: Any = None) -> Any:
    """A request to /v1, as a script sends it."""
    data = body.encode() if isinstance(body, str) else None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "text/plain" if isinstance(body, str) else "application/json"}
    if base in TOKENS:
        headers["Authorization"] = TOKENS[base]
    request = Request(f"{base}/v1{path}", data=data, method=method, headers=headers)
    with urlopen(request, timeout=30, context=ssl._create_unverified_context()) as answer:
        return json.loads(answer.read() or b"null")


def put(base: str, key: bytes, *values: str | bytes, **more: str) -> None:
    """Write the versions of any key."""
    for value in values:
        data = value.encode() if isinstance(value, str) else value
        step = {"put": b64encode(key).decode(), "base64": True, "value_base64": b64encode(data).decode(), **more}
        call(base, "POST", "/txn", {"then": [step]})


def fill(base: str) -> None:
    """Write keys for the pages to show."""
    for name, value in {
        "app/prod/nginx": '{"replicas": 2, "image": "nginx:1.27", "ports": [80, 443]}',
        "app/prod/redis": "maxmemory 2gb\nappendonly yes\n",
        "app/prod/secrets/token": "s3cr3t",
        "app/dev/nginx": '{"replicas": 1}',
        "old/config": "x",
        "%FFbinary": "x",
    }.items():
        call(base, "PUT", f"/keys/{name}", value)
    for number in range(40):
        call(base, "PUT", f"/keys/services/web-{number:02}/address", f"10.0.0.{number}:8080")
    call(base, "PUT", "/keys/locks/deploy?ttl=3600", "n1")
    call(base, "PUT", "/keys/app/prod/nginx", '{"replicas": 3, "image": "nginx:1.29", "ports": [80, 443]}')
    call(base, "DELETE", "/keys/old/config")


@contextmanager
def plain() -> Iterator[str]:
    """The address of the leader of three members."""
    with quorate_cluster(3, "--record-changes") as cluster:
        yield f"http://{cluster.leader().endpoint}"


@contextmanager
def guarded() -> Iterator[str]:
    """The same with TLS, users and a million keys."""
    with quorate_cluster(3, "--record-changes", "--auto-tls", "--election-timeout=3000", ready=False) as cluster:
        secure = {
            node.name: f"https://127.0.0.1:{port}" for node, port in zip(cluster.nodes, free_ports(3), strict=True)
        }
        for node in cluster.nodes:
            node.flags += ("--listen-client-urls", f"http://{node.endpoint},{secure[node.name]}")
        cluster.start()
        preload(cluster.leader(), KEYS, b"small")
        leader = cluster.leader()
        base, root = secure[leader.name], {"name": "root", "password": "good"}
        call(base, "POST", "/users", root | {"roles": ["root"]})
        leader.call("/etcdserverpb.Auth/AuthEnable", b"")
        TOKENS[base] = call(base, "POST", "/session", root)["token"]
        yield base


@pytest.fixture(scope="package", params=[plain, pytest.param(guarded, marks=pytest.mark.clients)])
def base(request: pytest.FixtureRequest) -> Iterator[str]:
    with request.param() as base:
        fill(base)
        yield base


@pytest.fixture
def visitor(browser: Browser, base: str) -> Iterator[Visitor]:
    visitor = Visitor(browser, base)
    yield visitor
    visitor.close()
