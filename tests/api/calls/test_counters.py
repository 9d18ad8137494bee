"""Requests are counted by their client's version, and clients cannot create an unlimited number of versions."""

from quorate.api.calls.counters import REQUESTS, UNKNOWN, VERSIONS_MAX, RequestsByVersion, Traffic
from quorate.api.calls.dispatch import Context
from quorate.api.metrics.exposition import ApiMetrics, CallMetrics


def test_calls_with_the_same_version_are_counted_together() -> None:
    requests = RequestsByVersion()
    assert requests.of("3.6") is requests.of("3.6")
    assert requests.of("") is requests.of(UNKNOWN)


def test_versions_beyond_the_bound_are_unknown() -> None:
    requests = RequestsByVersion()
    for number in range(VERSIONS_MAX):
        requests.of(str(number))
    assert requests.of("one more") is requests.of("")
    assert requests.of("one more") is not requests.of("0")


def test_a_context_knows_where_its_calls_are_counted() -> None:
    assert Context({"client-api-version": "3.5"}).requests is REQUESTS.of("3.5")
    assert Context({"client-api-version": "\udcff"}).requests is REQUESTS.of("")


def test_requests_are_shown_with_type_and_version() -> None:
    REQUESTS.of("3.6").unary, REQUESTS.of("3.6").streams = 2, 0
    text = ApiMetrics({}, CallMetrics({}, Traffic())).text()
    shown = [line for line in text.splitlines() if 'client_api_version="3.6"' in line]
    assert shown == ['etcd_server_client_requests_total{client_api_version="3.6",type="unary"} 2.0']
