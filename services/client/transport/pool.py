"""The connections of one event loop: one for each endpoint, used round-robin. Failed ones are skipped.

An endpoint is connected at its first use. After a failure it is reconnected in the background, with growing pauses,
while the others serve. So a dead member delays no call. An endpoint that was slow or had no leader rests: it is used
again if no other is better, or after a while.

Servers and proxies limit the streams of a connection. Watchers and downloads get half of them, and further connections
beyond that, so that short calls and lease renewals never wait for a watcher to end.
"""

import asyncio
import logging
import os
import random
import socket
import ssl
import time
import weakref
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final

from quorate.client.endpoints import ChannelOptions, Endpoint
from quorate.client.errors import ClosedError, ConnectError
from quorate.client.tls import RenewedContext, TlsFiles, explain
from quorate.client.transport.channel import Call, Channel, Lost, connect

STAGGER_S: Final = 0.25  # between connecting to one endpoint and the next: RFC 8305
PAUSE_S_MIN: Final = 0.025
PAUSE_S_MAX: Final = 1.0
DEMOTION_S: Final = 5.0
FOREVER: Final = float("inf")
log: Final = logging.getLogger("quorate.client")


def seconds_until(deadline: float) -> float | None:
    """The time that is left, for `asyncio.timeout`; None if there is no deadline."""
    return None if deadline == FOREVER else max(deadline - time.monotonic(), 0.0)


class Link:
    """One endpoint and its connection, if there is one."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.channel: Channel | None = None
        self.further: list[Channel] = []  # for streams only
        self.extending = asyncio.Lock()
        self.dialling: asyncio.Task[None] | None = None
        self.reason = ""  # why the endpoint failed last
        self.is_new = True
        self._demoted_until = 0.0
        self._dial_at = 0.0
        self._pause_s = PAUSE_S_MIN

    @property
    def ready(self) -> Channel | None:
        """The connection, if it can accept calls."""
        return self.channel if self.channel is not None and self.channel.is_open else None

    @property
    def may_be_dialled(self) -> bool:
        """Whether no attempt is running and the pause after the last failure is over."""
        return self.ready is None and self.dialling is None and time.monotonic() >= self._dial_at

    @property
    def is_demoted(self) -> bool:
        """Whether other endpoints are preferred."""
        return time.monotonic() < self._demoted_until

    @property
    def dial_at(self) -> float:
        """When to reconnect."""
        return self._dial_at

    def demote(self, reason: str) -> None:
        """Record a call that was slow or found no leader."""
        if not self.is_demoted:
            log.info("%s is passed over: %s", self.endpoint.text, reason)
        self.reason = reason
        self._demoted_until = time.monotonic() + DEMOTION_S

    def answered(self) -> None:
        """Record a successful call."""
        self._demoted_until = 0.0

    def connected(self, channel: Channel) -> None:
        """Record a new connection."""
        log.info("connected to %s", self.endpoint.text)
        self.channel = channel
        self._pause_s = PAUSE_S_MIN

    def failed(self, reason: str) -> None:
        """Record a failure, and reconnect after a pause that doubles each time."""
        if reason != self.reason:
            log.info("%s cannot be reached: %s", self.endpoint.text, reason)
        self.reason = reason
        self._dial_at = time.monotonic() + self._pause_s * random.uniform(0.9, 1.1)  # noqa: S311 - spreads clients
        self._pause_s = min(self._pause_s * 2, PAUSE_S_MAX)


class Pool:
    """All links of a client in one event loop."""

    def __init__(self, endpoints: Sequence[Endpoint], tls: TlsFiles | None, options: ChannelOptions) -> None:
        self.links = [Link(endpoint) for endpoint in endpoints]
        self.signing_in = asyncio.Lock()
        self.pid = os.getpid()
        self._tls = tls
        self._options = options
        self._secured = RenewedContext(tls or TlsFiles())
        self._is_closed = False
        self._turn = -1
        self._channels: weakref.WeakSet[Channel] = weakref.WeakSet()  # also connections that the server is closing

    async def next(self, deadline: float) -> Link:
        """The next link in turn, connected. ConnectError if there is none before the deadline.

        OSError if the TLS files cannot be used.
        """
        while True:
            if self._is_closed:
                raise ClosedError
            order = self._order()
            link = next((link for link in order if not link.is_demoted and (link.ready or link.is_new)), None)
            link = link or next((link for link in order if link.ready), None)
            self._redial()
            if link is None:
                await self._wait(deadline, None)
            elif link.ready:
                return link
            else:
                self._dial(link)
                await self._wait(min(deadline, time.monotonic() + STAGGER_S), link)
                link.is_new = False
            if time.monotonic() >= deadline and not any(link.ready for link in self.links):
                raise ConnectError(self.reasons())

    async def stream(self, path: str, metadata: tuple[tuple[str, str], ...], deadline: float) -> Call:
        """Start a long call at the next endpoint. The deadline limits only the start; errors as from `next`."""
        try:
            while True:
                link = await self.next(deadline)
                async with asyncio.timeout(seconds_until(deadline)):
                    if (channel := await self._for_stream(link)) is not None:
                        with suppress(Lost):  # it was lost just now
                            return await channel.call(path, metadata)
                    await asyncio.sleep(PAUSE_S_MIN)
        except TimeoutError:
            raise ConnectError(self.reasons()) from None

    def replace(self, endpoints: Sequence[Endpoint]) -> None:
        """Use these endpoints from now on. Connections to the others close after their last call."""
        former = {link.endpoint: link for link in self.links}
        self.links = [former.pop(endpoint) if endpoint in former else Link(endpoint) for endpoint in endpoints]
        for link in former.values():
            if link.dialling is not None:
                link.dialling.cancel()
            for channel in filter(None, (link.channel, *link.further)):
                channel.retire("the endpoint is no longer in use")

    async def _for_stream(self, link: Link) -> Channel | None:
        """A connection to the link's endpoint with room for a long stream; None if a further one cannot be opened."""
        async with link.extending:
            if (first := link.ready) is None or first.calls < first.calls_max // 2:
                return first
            link.further = [channel for channel in link.further if channel.is_open]
            channel = next((each for each in link.further if each.calls < max(each.calls_max, 1)), None)
            if channel is None and (channel := await self._open(link, self._context(link.endpoint))):
                link.further.append(channel)
            return channel

    def other(self, pending: Collection[Link]) -> Link | None:
        """A connected link that was not asked yet. Starts connecting the others meanwhile."""
        for link in self.links:
            if link.is_new:
                link.is_new = False
                self._dial(link)
        self._redial()
        return next(
            (link for link in self._order() if link.ready and not link.is_demoted and link not in pending), None
        )

    def reasons(self) -> list[str]:
        """The reason for each endpoint that failed."""
        return [f"{link.endpoint.text}: {link.reason}" for link in self.links if link.reason]

    def close(self) -> None:
        """Close all connections; open calls fail."""
        self._is_closed = True
        for link in self.links:
            if link.dialling is not None:
                link.dialling.cancel()
        for channel in list(self._channels):
            channel.close()

    def _order(self) -> list[Link]:
        self._turn = (self._turn + 1) % len(self.links)
        return self.links[self._turn :] + self.links[: self._turn]

    def _redial(self) -> None:
        for link in self.links:
            if not link.is_new and link.may_be_dialled:
                self._dial(link)

    def _dial(self, link: Link) -> None:
        if link.dialling is None:
            tls = self._context(link.endpoint)
            link.dialling = asyncio.create_task(self._connect(link, tls))

    async def _connect(self, link: Link, tls: ssl.SSLContext | None) -> None:
        try:
            if channel := await self._open(link, tls):
                link.connected(channel)
        finally:
            link.dialling = None

    async def _open(self, link: Link, tls: ssl.SSLContext | None) -> Channel | None:
        target = link.endpoint.target
        authority = "localhost" if target.startswith("unix:") else target
        name = self._tls.server_name if self._tls else None
        try:
            channel = await connect(target, authority, tls, name, self._options)
        except TimeoutError:
            link.failed(f"no answer within {self._options.dial_timeout_s:g} s")
        except (OSError, ValueError) as error:  # ValueError: a name that IDNA or TLS cannot encode
            link.failed(_reason(error))
        else:
            self._channels.add(channel)
            if self._is_closed:
                channel.close()
            return channel
        return None

    async def _wait(self, until: float, awaited: Link | None) -> None:
        """Wait until a connection attempt ends or a pause is over."""
        dialling = [link.dialling for link in self.links if link.dialling is not None]
        now = time.monotonic()
        if awaited is None:
            until = min([until, *(link.dial_at for link in self.links if link.dialling is None and not link.ready)])
        left_s = None if until == FOREVER else max(until - now, 0.0) + 0.001
        if dialling:
            done, _ = await asyncio.wait(dialling, timeout=left_s, return_when=asyncio.FIRST_COMPLETED)
            for dialled in done:
                if not dialled.cancelled():
                    dialled.result()  # raises only for a bug of ours
        else:
            await asyncio.sleep(left_s or 0.0)

    def _context(self, endpoint: Endpoint) -> ssl.SSLContext | None:
        secure = self._tls is not None if endpoint.secure is None else endpoint.secure
        return self._secured.current() if secure else None


def _reason(error: Exception) -> str:
    """Why an endpoint could not be reached, in a few words."""
    if isinstance(error, ssl.SSLError):
        return explain(error)
    if isinstance(error, socket.gaierror):
        return f"no such host: {error.strerror}"
    if isinstance(error, OSError) and error.errno:
        return os.strerror(error.errno).lower()
    return str(error) or type(error).__name__
