"""A profiler in every process of a node, inactive until it gets a request over a local socket.

A thread waits on `RUN/<service>.<worker>.profile`. The request `load` returns the resource use of the process. A number
requests a profile of so many seconds: a hundred times a second, each thread's stack is charged with the processor time
that the thread has used since the last sample. So idle threads do not count, and a process that hangs can be examined.
"""

from __future__ import annotations

import contextlib
import json
import os
import resource
import socket
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import FrameType
from typing import Final

INTERVAL_S: Final = 0.01
SECONDS_MAX: Final = 60.0
REQUEST_S: Final = 5.0  # for receiving a request and for sending the answer
STACK_BYTES: Final = 256 * 1024  # of the thread: the default is 8 MiB, which --memory-mlock would lock
PLACES_MAX: Final = 200  # frames of a stack
_PAGE_BYTES: Final = resource.getpagesize()

Place = tuple[str, str, int]  # function, file, line
Stack = tuple[Place, ...]  # innermost frame first


def socket_path(run_path: Path, service: str, worker: int = 0) -> Path:
    """The path of a process's profiler socket."""
    return run_path / f"{service}.{worker}.profile"


def serve(run_path: Path, service: str, worker: int) -> None:
    """Start the thread. A failure is only logged, because the process works without a profiler."""
    path = socket_path(run_path, service, worker)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    try:
        path.unlink(missing_ok=True)
        listener.bind(str(path))
        listener.listen(4)
    except OSError:
        listener.close()
        return
    before = threading.stack_size(STACK_BYTES)
    try:
        threading.Thread(target=_serve_forever, args=(listener,), name="profiler", daemon=True).start()
    finally:
        threading.stack_size(before)


def _serve_forever(listener: socket.socket) -> None:
    while True:
        with contextlib.suppress(OSError, ValueError):
            client, _ = listener.accept()
            with client:
                client.settimeout(REQUEST_S)
                request = client.recv(64).decode()
                client.sendall(_load() if request == "load\n" else _folded(record(float(request))))


def _load() -> bytes:
    """Pid, processor seconds, seconds since the start and resident bytes, as JSON."""
    fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    started_s = int(fields[19]) / os.sysconf("SC_CLK_TCK")
    resident = int(Path("/proc/self/statm").read_text().split()[1]) * _PAGE_BYTES
    uptime_s = time.clock_gettime(time.CLOCK_BOOTTIME) - started_s
    facts = {"pid": os.getpid(), "cpu_s": time.process_time(), "uptime_s": uptime_s, "resident_bytes": resident}
    return json.dumps(facts).encode()


def samples(seconds: float) -> Iterator[Mapping[int, FrameType]]:
    """The innermost frames of the other threads by their idents, a hundred times a second. Blocks."""
    own = threading.get_ident()
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        yield {number: frame for number, frame in sys._current_frames().items() if number != own}
        time.sleep(INTERVAL_S)


def record(seconds: float) -> Counter[tuple[str, ...]]:
    """Microseconds of processor time by stack, the outermost function first. Blocks."""
    spent: Counter[tuple[str, ...]] = Counter()
    before: dict[int, int] = {}
    for frames in samples(min(seconds, SECONDS_MAX)):
        threads = {thread.ident: thread for thread in threading.enumerate()}
        for number, frame in frames.items():
            thread = threads.get(number)
            if thread is None or thread.native_id is None:
                continue
            now = _thread_ns(thread.native_id)
            used = now - before.get(number, now)
            before[number] = now
            if used > 0:
                places = reversed(stack_of(frame)[:PLACES_MAX])
                spent[(thread.name, *(f"{_module(file)}:{function}" for function, file, _ in places))] += used // 1000
    return spent


def _thread_ns(native_id: int) -> int:
    """Processor time of a thread; 0 when it has ended."""
    try:
        with open(f"/proc/self/task/{native_id}/schedstat") as file:  # noqa: PTH123 - a hundred times a second
            return int(file.read().split()[0])
    except (OSError, IndexError):
        return 0


def stack_of(frame: FrameType | None) -> Stack:
    """The current stack of a thread."""
    places = []
    while frame is not None:
        code = frame.f_code
        places.append((code.co_qualname, code.co_filename, frame.f_lineno))
        frame = frame.f_back
    return tuple(places)


def _module(file_name: str) -> str:
    """The last two parts of a file's name, which are enough to find it."""
    return "/".join(file_name.removesuffix(".py").rsplit("/", 2)[-2:])


def _folded(spent: Counter[tuple[str, ...]]) -> bytes:
    """One line for each stack in the format of flame graph tools: functions joined by semicolons, then microseconds."""
    return "".join(f"{';'.join(stack)} {used}\n" for stack, used in spent.items()).encode(errors="replace")
