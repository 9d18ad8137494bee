"""A member in its own process: adds the peer port, images on disk and metrics to `Node`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.consensus.cluster.inquiries import Inquiries
from quorate.consensus.cluster.snapshots import Snapshots
from quorate.consensus.loop.driver import Driver
from quorate.consensus.members.known_members import known_membership
from quorate.consensus.metrics.traffic import figures
from quorate.consensus.node import Node
from quorate.consensus.peers.round_trips import RoundTrips
from quorate.consensus.peers.transport import Peers
from quorate.consensus.start.bootstrap import Start
from quorate.node.process.late_import import LateImport
from quorate.node.settings.config import Config

if TYPE_CHECKING:
    from quorate.consensus.metrics.stats import Stats
    from quorate.node.tls.expiry import Expiry


class Process(Node):
    """Connects the member with `peers`, which must not have been started yet."""

    def __init__(
        self,
        driver: Driver,
        config: Config,
        start: Start,
        peers: Peers,
        snapshots: Snapshots,
        has_left: asyncio.Event,
        expiry: Expiry | None,
    ) -> None:
        """`has_left` is set when the member was removed from the cluster."""
        super().__init__(driver, config, start, peers, snapshots)
        self.round_trips = RoundTrips(peers)
        self.calls.figures = lambda: figures(driver, peers, self.round_trips)
        self._peers = peers
        self._snapshots = snapshots
        self._has_left = has_left
        self._expiry = expiry
        self._stats: Stats | None = None
        self._stats_import: LateImport | None = None
        self._stats_asked: list[Callable[[bytes], None]] = []
        loop = asyncio.get_running_loop()
        self._inquiries = Inquiries(loop, driver, self.calls.perform, driver.incarnation)
        known = known_membership(start.meta.membership, start.wal.recovered, start.wal.last_index)
        peers.started = frozenset(member.id for member in known.members.values() if member.client_urls)
        peers.has_empty_log = lambda: driver.has_empty_log
        peers.on_forgotten = driver.forgot
        peers.on_replace = self.replacing.answer
        peers.answer = self._inquiries.answer

    def take_results(self, body: bytes) -> None:
        self._inquiries.take_results(body)

    def removed(self) -> None:
        self._has_left.set()

    def tick(self, now: float) -> None:
        super().tick(now)
        self._answer_stats()

    def stats(self, answer: Callable[[bytes], None]) -> None:
        self._stats_asked.append(answer)
        if self._stats_import is None:  # only if metrics are requested: the import costs memory
            self._stats_import = LateImport("quorate.consensus.metrics.stats")
        self._answer_stats()

    def _answer_stats(self) -> None:
        if not self._stats_asked or self._stats_import is None or not self._stats_import.is_done:
            return
        asked, self._stats_asked = self._stats_asked, []
        page = self._collected_stats().render()
        for answer in asked:
            answer(page)

    def _collected_stats(self) -> Stats:
        if self._stats is None:
            from quorate.consensus.metrics.stats import Stats

            self._stats = Stats(
                self.driver,
                self._peers,
                self._snapshots,
                self.rejoining,
                self.rebuilding,
                self.round_trips,
                self.calls.promotions,
                self._expiry,
            )
        return self._stats
