"""A thread with an event loop, which other threads use to run coroutines.

The thread starts with the first call. After a fork the parent keeps it, and the child starts a new one. So a client
made before the fork works in both processes. Watches and leases belong to the old loop and stay with the parent.
"""

import asyncio
import os
import threading
import weakref
from collections.abc import AsyncIterator, Coroutine, Iterator
from concurrent.futures import CancelledError
from contextlib import suppress
from typing import Any, Final, TypeVar

from quorate.client.errors import ClosedError, ForkedError

T = TypeVar("T")

_portals: Final[weakref.WeakSet["Portal"]] = weakref.WeakSet()
# Parents' loops, never closed: that would remove the parent's sockets from the epoll that both processes share.
_inherited: Final[list[asyncio.AbstractEventLoop]] = []


class Portal:
    """Runs coroutines in one event loop for callers in any thread."""

    def __init__(self) -> None:
        self.is_closed = False
        self._starting = threading.Lock()
        self._thread: threading.Thread | None = None
        self.loop: asyncio.AbstractEventLoop | None = None
        _portals.add(self)

    def __del__(self) -> None:
        """End the thread when the client is garbage-collected."""
        if (loop := getattr(self, "loop", None)) is not None:
            with suppress(RuntimeError):  # it is closed
                loop.call_soon_threadsafe(loop.stop)

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine and return its result. An interrupted wait cancels it."""
        try:
            loop = self.started()
        except BaseException:
            coroutine.close()  # else Python warns that it was never awaited
            raise
        future = asyncio.run_coroutine_threadsafe(coroutine, loop)
        try:
            return future.result()
        except CancelledError:
            if self.is_closed:
                raise ClosedError from None
            raise
        except BaseException:
            future.cancel()
            raise

    def iterate(self, items: AsyncIterator[T]) -> Iterator[T]:
        """Iterate over the items; ClosedError if the client is closed before their end."""
        try:
            while True:
                try:
                    yield self.run(_next(items))
                except StopAsyncIteration:
                    return
        finally:
            # The garbage collector may end an iterator at any time, also in the loop's thread, which must not wait.
            if threading.current_thread() is self._thread and self.loop is not None:
                asyncio.run_coroutine_threadsafe(_close(items), self.loop)
            elif not self.is_closed:
                self.run(_close(items))

    def close(self) -> None:
        """Cancel running coroutines and end the thread. A second call does nothing."""
        with self._starting:
            if self.is_closed:
                return
            self.is_closed = True
            loop, thread = self.loop, self._thread
        if loop is not None and thread is not None:
            asyncio.run_coroutine_threadsafe(_cancel_others(), loop).result()
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()

    def leave_behind(self) -> None:
        """After a fork, in the child: forget the parent's thread."""
        if self.loop is not None:
            _inherited.append(self.loop)
        self._starting = threading.Lock()  # a thread that does not exist in the child may hold the old lock
        self.loop = self._thread = None

    def started(self) -> asyncio.AbstractEventLoop:
        """The running loop; ClosedError after `close`."""
        with self._starting:
            if self.is_closed:
                raise ClosedError
            if self.loop is None:
                self.loop = asyncio.new_event_loop()
                self._thread = threading.Thread(target=self.loop.run_forever, name="quorate-client", daemon=True)
                self._thread.start()
            return self.loop


class Bound:
    """An object that belongs to a portal's event loop, and cannot be used in a forked child."""

    def __init__(self, portal: Portal) -> None:
        self._portal = portal
        self._loop = portal.loop

    def _run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        try:
            self._check_process()
        except (ForkedError, ClosedError):
            coroutine.close()
            raise
        return self._portal.run(coroutine)

    def _check_process(self) -> None:
        """Raise ForkedError in a child of the process that first used this object."""
        self._loop = self._loop or self._portal.loop or self._portal.started()
        if self._loop is not self._portal.loop:
            raise ForkedError


async def _next(items: AsyncIterator[T]) -> T:
    return await anext(items)


async def _close(items: AsyncIterator[T]) -> None:
    closing = getattr(items, "aclose", None) or getattr(items, "close", None)
    if closing is not None:
        await closing()


async def _cancel_others() -> None:
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)


def _after_fork() -> None:
    for portal in _portals:
        portal.leave_behind()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
