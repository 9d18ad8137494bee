"""Threads and polls. Work on a thread runs a little later, or when another part waits for it."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

from harness.simulation.whole.system.world import MS, Process, current


class Work:
    """The result of `submit`."""

    def __init__(self, process: Process, function: Callable[..., Any], arguments: tuple[Any, ...]) -> None:
        self._process = process
        self._function = function
        self._arguments = arguments
        self._is_done = False
        self._value: Any = None
        self._error: Exception | None = None
        self._callbacks: list[Callable[[Work], None]] = []

    def finish(self) -> None:
        if self._is_done:
            return
        self._is_done = True
        try:
            self._value = self._function(*self._arguments)
        except Exception as error:  # raised again when the result is read
            self._error = error
        for callback in self._callbacks:
            callback(self)

    def done(self) -> bool:
        return self._is_done

    def exception(self) -> Exception | None:
        self.finish()
        return self._error

    def result(self) -> Any:
        self.finish()
        if self._error is not None:
            raise self._error
        return self._value

    def add_done_callback(self, callback: Callable[[Work], None]) -> None:
        if self._is_done:
            callback(self)
        else:
            self._callbacks.append(callback)


class Executor:
    """The part of ThreadPoolExecutor that storage uses."""

    def __init__(self, workers: int, name: str) -> None:
        """No thread is started."""

    def submit(self, function: Callable[..., Any], *arguments: Any) -> Work:
        process = current()
        work = Work(process, function, arguments)
        process.soon(process.rng.randint(1, 30) * MS // 4, work.finish)
        return work

    def shutdown(self, wait: bool = True, cancel_futures: bool = False) -> None:
        return


class WakeUps:
    """The part of `os` that the storage loop uses: a descriptor that wakes it."""

    def eventfd(self, _initial: int, _flags: int) -> int:
        return -2

    def eventfd_write(self, _descriptor: int, _value: int) -> None:
        wake_ups[current()]()

    def eventfd_read(self, _descriptor: int) -> int:
        return 1

    def close(self, _descriptor: int) -> None:
        return


class Poll:
    """Reports no input if this turn follows a quiet wait; otherwise reports some, and records the time-out for the
    host.
    """

    def __init__(self) -> None:
        self._process = current()

    def register(self, _descriptor: int, _events: int) -> None:
        return

    def poll(self, timeout_ms: int) -> list[tuple[int, int]]:
        process = self._process
        if timeout_ms > process.waits_ms:
            process.waits_ms = timeout_ms
        return [] if process.is_quiet else [(-1, 1)]


class Thread:
    """Work on another thread: it runs a little later, or when another part waits for it."""

    def __init__(self, target: object, name: str = "", daemon: bool = False, args: tuple[object, ...] = ()) -> None:
        assert callable(target)
        self._target = target
        self._args = args
        self._is_done = False

    def start(self) -> None:
        process = current()
        process.soon(process.rng.randint(1, 20) * MS, self.join)

    def is_alive(self) -> bool:
        return not self._is_done

    def join(self) -> None:
        if not self._is_done:
            self._is_done = True
            self._target(*self._args)


class Flag(threading.Event):
    """An event whose wait never blocks."""

    def wait(self, timeout: float | None = None) -> bool:
        return self.is_set()


class Threading:
    """The part of `threading` that the services use."""

    Thread = Thread
    Event = Flag


wake_ups: dict[Process, Callable[[], None]] = {}
