"""A thread with an event loop, which other threads use to run coroutines.

The thread starts with the first call. After a fork the parent keeps it, and the child starts a new one. So a client
made before the fork works in both processes. Watches and leases belong to the old loop and stay with the parent.

gevent turns threads into greenlets, and asyncio allows one running loop for all greenlets of a thread. So
there all portals of a process share one loop.
"""

import asyncio
import os
import sys
import threading
import time
import weakref
from collections.abc import AsyncIterator, Coroutine, Iterator
from concurrent.futures import CancelledError, Future
from contextlib import suppress
from types import BuiltinFunctionType
from typing import Any, Final, TypeVar

from quorate.client.errors import ClosedError, ForkedError

T = TypeVar("T")

CHECK_S: Final = 0.5  # between two checks that the loop still runs, while a caller waits
DEAD: Final = "the client's event loop has stopped; make a new client"

_portals: Final[weakref.WeakSet["Portal"]] = weakref.WeakSet()
# Parents' loops, never closed: that would remove the parent's sockets from the epoll that both processes share.
_inherited: Final[list[asyncio.AbstractEventLoop]] = []
_shared: Final[dict[int, tuple[asyncio.AbstractEventLoop, threading.Thread]]] = {}  # by process id


class Portal:
    """Runs coroutines in one event loop for callers in any thread."""

    def __init__(self) -> None:
        self.is_closed = False
        self._starting = threading.Lock()
        self._thread: threading.Thread | None = None
        self.loop: asyncio.AbstractEventLoop | None = None
        self.pid = os.getpid()
        self._is_shared = False
        self._running: set[Future[Any]] = set()
        _portals.add(self)

    def __del__(self) -> None:
        """End the thread when the client is garbage-collected."""
        if (loop := getattr(self, "loop", None)) is not None and not self._is_shared:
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
        self._running.add(future)
        try:
            return self._result(future)
        except CancelledError:
            if self.is_closed:
                raise ClosedError from None
            raise
        except BaseException:
            future.cancel()
            raise
        finally:
            self._running.discard(future)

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
            elif not self.is_closed and not self._is_dead():
                self.run(_close(items))

    def close(self) -> None:
        """Cancel running coroutines and end the thread. A second call does nothing."""
        with self._starting:
            if self.is_closed:
                return
            self.is_closed = True
            loop, thread = self.loop, self._thread
        if self._is_shared:
            for future in list(self._running):
                future.cancel()
        elif loop is not None and thread is not None and not sys.is_finalizing():
            if thread.is_alive():
                with suppress(ClosedError):
                    self._result(asyncio.run_coroutine_threadsafe(_cancel_others(), loop))
                loop.call_soon_threadsafe(loop.stop)
                thread.join()
            loop.close()

    def reset_after_fork(self) -> None:
        """After a fork, in the child: forget the parent's thread."""
        if self.loop is not None:
            _inherited.append(self.loop)
        self._starting = threading.Lock()  # a thread that does not exist in the child may hold the old lock
        self.loop = self._thread = None
        self.pid = os.getpid()
        self._running = set()

    def started(self) -> asyncio.AbstractEventLoop:
        """The running loop; ClosedError after `close`, and if the loop has stopped."""
        if self.pid != os.getpid():  # forked by C code, which runs no hooks
            self.reset_after_fork()
        with self._starting:
            if self.is_closed:
                raise ClosedError
            if self.loop is None:
                self._is_shared = not isinstance(threading.get_ident, BuiltinFunctionType)  # replaced for greenlets
                if self._is_shared:
                    self.loop, self._thread = _shared_loop(self.pid)
                else:
                    self.loop, self._thread = _new_loop()
                    self._thread.start()
            if self._is_dead():
                raise ClosedError(DEAD)
            return self.loop

    def _result(self, future: Future[T]) -> T:
        while not future.done():
            if threading.current_thread() is self._thread:
                raise RuntimeError("a Client cannot be called from its own event loop")
            if self._is_dead() and not future.done():
                raise ClosedError(DEAD)
            with suppress(TimeoutError):
                future.exception(CHECK_S)
        return future.result()

    def _is_dead(self) -> bool:
        return sys.is_finalizing() or (self._thread is not None and not self._thread.is_alive())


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
        if self._loop is not self._portal.loop or self._portal.pid != os.getpid():
            raise ForkedError


def _new_loop() -> tuple[asyncio.AbstractEventLoop, threading.Thread]:
    loop = asyncio.new_event_loop()
    return loop, threading.Thread(target=loop.run_forever, name="quorate-client", daemon=True)


def _shared_loop(pid: int) -> tuple[asyncio.AbstractEventLoop, threading.Thread]:
    """The loop of this process. It is registered before it starts, because the start lets other greenlets run."""
    if pid not in _shared:
        _shared[pid] = _new_loop()
        _shared[pid][1].start()
    while _shared[pid][1].ident is None:
        time.sleep(0.001)
    return _shared[pid]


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
        portal.reset_after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
