"""The operating system as the services use it: clock, disk, randomness, threads and local sockets.

Write `system.clock.monotonic()`, not `time.monotonic()`. The simulator puts its own system here with `replaced_by`, and
then runs the services unchanged. Connections between members and SQLite's files do not pass through this module.
"""

from __future__ import annotations

import fcntl
import os
import select
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop
    from concurrent.futures import ThreadPoolExecutor

    import zmq

clock = time
disk = os  # descriptors of the log's files and of directories
file_locks = fcntl
random_bytes = os.urandom
threads = threading
wake_ups = os  # `eventfd`, by which a thread wakes a loop
polls = select
sockets = socket


class Processes:
    """The processes of this node."""

    getpid = staticmethod(os.getpid)

    @staticmethod
    def cpu_seconds(pid: int) -> float:
        """The processor time of all threads of another process; 0 if it does not exist, and for pid 0."""
        try:
            return time.clock_gettime(~pid << 3 | 2) if pid else 0.0  # the id from Linux' clock_getcpuclockid(3)
        except OSError:
            return 0.0


processes = Processes()

# The following libraries are imported late, because some processes do not need them.


def thread_pool(workers: int, name: str) -> ThreadPoolExecutor:
    """A pool of at most `workers` threads."""
    from concurrent.futures import ThreadPoolExecutor

    return ThreadPoolExecutor(workers, name)


def zmq_context() -> zmq.Context[zmq.Socket[bytes]]:
    """A new context with one I/O thread."""
    import zmq

    return zmq.Context(io_threads=1)


def running_loop() -> AbstractEventLoop:
    """The event loop of this thread."""
    import asyncio

    return asyncio.get_running_loop()


PARTS: Final = (
    *("clock", "disk", "file_locks", "random_bytes", "threads", "wake_ups", "polls", "sockets", "processes"),
    *("thread_pool", "zmq_context", "running_loop"),
)


@contextmanager
def replaced_by(other: object) -> Iterator[None]:
    """Use the attributes of `other` during the block. AttributeError if it lacks one of `PARTS`."""
    own = {name: globals()[name] for name in PARTS}
    globals().update({name: getattr(other, name) for name in PARTS})
    try:
        yield
    finally:
        globals().update(own)
