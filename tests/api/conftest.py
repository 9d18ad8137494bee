"""Fixtures: the pages of the front door, with a fake node and a store of plain keys."""

from dataclasses import dataclass, field
from typing import Any

import httpx
import pytest
from fastapi import FastAPI

from harness.fakes.calls import FakeCalls
from harness.fakes.node_view import FakeNode
from quorate.api.calls.counters import Outcomes, Tally, Traffic
from quorate.api.calls.node_view import MetricsReport
from quorate.api.http.pages import make_pages
from quorate.api.http.probes import Probes
from quorate.api.http.rest.store import Services
from quorate.api.metrics.exposition import ApiMetrics, CallMetrics, ProbeMetrics
from quorate.api.metrics.page import merge
from tests.api.exchange import request

VALUE_BYTES_MAX = 1000


@dataclass
class Pages:
    """The application and its settings for a test."""

    calls: FakeCalls = field(default_factory=FakeCalls)
    node: FakeNode = field(default_factory=FakeNode)
    tallies: dict[str, Tally] = field(default_factory=dict)
    metrics: ApiMetrics = field(init=False)
    app: FastAPI = field(init=False)

    def __post_init__(self) -> None:
        self.app = make_pages(Services(self.calls, self.node, VALUE_BYTES_MAX))
        outcomes = Outcomes()
        self.metrics = ApiMetrics({}, CallMetrics(self.tallies, Traffic()), ProbeMetrics(outcomes))
        self._probes = Probes(self.node, outcomes, self._scrape, self.app)

    async def _scrape(self) -> str:
        return merge(map(MetricsReport, [self.metrics.text(), *await self.node.statistics()]))

    def request(self, method: str, path: str, **options: Any) -> httpx.Response:
        return request(self._probes, method, path, **options)

    def get(self, path: str, **options: Any) -> httpx.Response:
        return self.request("GET", path, **options)


@pytest.fixture
def pages() -> Pages:
    return Pages()


@pytest.fixture
def calls() -> FakeCalls:
    return FakeCalls()
