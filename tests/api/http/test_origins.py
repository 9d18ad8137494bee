"""Other sites' web pages cannot use /v1 through a user's browser. Programs other than browsers are not affected."""

import pytest

from tests.api.exchange import request
from tests.api.http.test_front import front

KEY = "/v1/keys/a"
FORM = "application/x-www-form-urlencoded"
PAGE = {"Origin": "http://evil.example"}
BROWSER = {"User-Agent": "Mozilla/5.0 (X11; Linux x86_64) Chrome/156"}


@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH", "DELETE"])
@pytest.mark.parametrize("origin", ["http://evil.example", "null", "http://localhost:8080", "file://"])
def test_a_page_of_another_origin_writes_nothing(method: str, origin: str) -> None:
    answer = request(front(), method, KEY, headers={"Origin": origin})
    assert answer.status_code == 403
    assert "--cors" in answer.json()["message"]


@pytest.mark.parametrize("site", ["cross-site", "same-site", "same-origin", "none"])
@pytest.mark.parametrize("kind", ["", "Text/Plain; x=y", "multipart/form-data; boundary=a", FORM, "application/json"])
def test_behind_a_proxy_that_drops_origin_another_page_needs_a_preflight(site: str, kind: str) -> None:
    answer = request(front(), "POST", KEY, headers={"Sec-Fetch-Site": site} | ({"Content-Type": kind} if kind else {}))
    assert (answer.status_code == 403) == (site.endswith("-site") and kind != "application/json"), answer.text


def test_a_page_of_another_origin_reads_nothing() -> None:
    assert "access-control-allow-origin" not in request(front(), "GET", KEY, headers=PAGE).headers
    assert "access-control-allow-origin" not in request(front(), "OPTIONS", KEY, headers=PAGE).headers


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
def test_programs_pass(method: str) -> None:
    for url in ("http://localhost:2379", "http://etcd.company.example", "http://10.0.0.1:2379"):
        assert request(front(), method, KEY, url).status_code == 200


@pytest.mark.parametrize(
    "url",
    [
        "http://localhost:2379",
        "http://127.0.0.1:2379",
        "http://[::1]:2379",
        "http://node1:2379",
        "http://etcd.default.svc:2379",
        "http://own.example",
        "https://any.example",
    ],
)
def test_a_page_of_this_member_reads_and_writes(url: str) -> None:
    api = front(names=("own.example",))
    for method in ("GET", "PUT"):
        assert request(api, method, KEY, url, headers={**BROWSER, "Origin": url}).status_code == 200


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_browsers_cannot_use_a_foreign_name_for_this_member(method: str) -> None:
    for headers in ({"Origin": "http://evil.example:2379"}, BROWSER):
        answer = request(front(), method, KEY, "http://evil.example:2379", headers=headers)
        assert answer.status_code == 403
        assert "evil.example:2379" in answer.json()["message"]


def test_an_origin_that_cors_names_reads_and_writes() -> None:
    api = front(cors=["http://ours.example"])
    for method in ("GET", "PUT", "OPTIONS"):
        answer = request(api, method, KEY, headers={"Origin": "http://ours.example"})
        assert answer.status_code == 200
        assert answer.headers["access-control-allow-origin"] == "http://ours.example"
        assert "PATCH" in answer.headers["access-control-allow-methods"]


def test_the_gateway_stays_as_open_as_etcds() -> None:
    answer = request(front(), "POST", "/v3/kv/put", headers=PAGE)
    assert (answer.status_code, answer.headers["access-control-allow-origin"]) == (200, "*")


@pytest.mark.parametrize("host", [b"[a.b", b"a.b c", b"\xff.example", b"a.example@b.example"])
def test_an_invalid_host_is_no_name_of_this_member(host: bytes) -> None:
    assert request(front(), "GET", KEY, headers={**BROWSER, "Host": host}).status_code == 403
