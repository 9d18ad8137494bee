"""One watcher at a member for all equal watchers of the proxy's clients. Pure.

Equal watchers have the same range, filters and options. Only their ids and start revisions differ. A feed keeps the
latest events, so that a client that read at revision 100 can join at 101 although the feed is at 105. A watcher joins
only if the feed still has all events that the watcher needs; so each one gets each event once, in order.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import Final, Protocol

from quorate.proto import rpc_pb2 as rpc

KEPT_BYTES_MAX: Final = 16 * 1024  # of encoded events for each feed, as a proxy may have ten thousand feeds


class FeedReader(Protocol):
    """The client of some watchers."""

    def deliver(self, response: rpc.WatchResponse, encoded: bytes) -> None:
        """Send a response. `encoded` has the id of the client's watcher, `response` has not."""


@dataclass(slots=True, eq=False)
class ProxiedWatcher:
    """One watcher of a client. It gets no events before revision `start`."""

    reader: FeedReader
    watch_id: int
    start: int

    def offer(self, response: rpc.WatchResponse, encoded: bytes) -> None:
        """Send the events of a response from `start` on. `encoded` is the response without an id."""
        if response.events:
            if response.events[-1].kv.mod_revision < self.start:
                return
            if response.events[0].kv.mod_revision < self.start:
                response = _since(response, self.start)
                encoded = response.SerializeToString()
        elif not (response.created or response.canceled) and response.header.revision < self.start - 1:
            return  # a progress notification that is older than this watcher
        # The fields of a message may come in any order, so the id is put last.
        self.reader.deliver(response, encoded + rpc.WatchResponse(watch_id=self.watch_id).SerializeToString())


class SharedFeed:
    """The watchers that share one watcher at a member."""

    def __init__(self, number: int, form: bytes, kept_bytes_max: int = KEPT_BYTES_MAX) -> None:
        """`number` is the watch id at the member. `form` is the encoded request that the watchers have in common."""
        self.number = number
        self.form = form
        self._kept_bytes_max = kept_bytes_max
        self.watchers: dict[ProxiedWatcher, None] = {}
        self._gone: int | None = None  # events up to this revision are not kept; None until the member has answered
        self._kept: deque[tuple[int, bytes]] = deque()  # the last revision of each response, and its encoding
        self._kept_bytes = 0

    def begin(self, start: int) -> None:
        """The member sends all events from this revision on."""
        self._gone = start - 1

    def has_since(self, start: int) -> bool:
        """Whether all events from this revision on are kept or still to come."""
        return self._gone is not None and start > self._gone

    def join(self, watcher: ProxiedWatcher) -> None:
        """Add a watcher. It gets the kept events since its start at once."""
        assert self.has_since(watcher.start), "a watcher joins only where it misses nothing"
        self.watchers[watcher] = None
        for last_revision, encoded in self._kept:
            if last_revision >= watcher.start:
                watcher.offer(rpc.WatchResponse.FromString(encoded), encoded)

    def spread(self, response: rpc.WatchResponse) -> None:
        """Send a response of the member to all watchers."""
        response.watch_id = 0
        encoded = response.SerializeToString()
        if response.events:
            self._keep(response.events[-1].kv.mod_revision, encoded)
        for watcher in list(self.watchers):
            watcher.offer(response, encoded)

    def _keep(self, last_revision: int, encoded: bytes) -> None:
        self._kept.append((last_revision, encoded))
        self._kept_bytes += len(encoded)
        while self._kept_bytes > self._kept_bytes_max:
            self._gone, octets = self._kept.popleft()
            self._kept_bytes -= len(octets)


def _since(response: rpc.WatchResponse, start: int) -> rpc.WatchResponse:
    """The response without the events before a revision."""
    rest = rpc.WatchResponse()
    rest.CopyFrom(response)
    del rest.events[:]
    rest.events.extend(event for event in response.events if event.kv.mod_revision >= start)
    return rest
