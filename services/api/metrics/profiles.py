"""/debug/pprof/ with --enable-pprof: CPU profiles of this api worker, in the format that `go tool pprof` reads.

Python has no built-in profiler without overhead. So a thread samples the stacks of the other threads a hundred times a
second, only while a profile is requested. Heap profiles and the node's other processes need external tools.
"""

from __future__ import annotations

import asyncio
import gzip
import sys
import threading
import time
import traceback
from collections import Counter
from collections.abc import Iterable
from typing import Final

from fastapi import APIRouter, Query
from fastapi.responses import PlainTextResponse, Response

from quorate.node.process.profiler import INTERVAL_S, Place, Stack, samples, stack_of
from quorate.wire.varints import varint

DURATION_DEFAULT_S: Final = 30.0
DURATION_MAX_S: Final = 300.0
INDEX: Final = """/debug/pprof/

profile?seconds=30  stacks of this api worker, for `go tool pprof`
goroutine           stacks of its threads now, as text
cmdline             its command line
"""


def router() -> APIRouter:
    """Serve the pages."""
    pages = APIRouter(prefix="/debug/pprof", include_in_schema=False)

    @pages.get("/")
    async def index() -> Response:
        return PlainTextResponse(INDEX)

    @pages.get("/cmdline")
    async def command_line() -> Response:
        return PlainTextResponse("\0".join(sys.orig_argv))

    @pages.get("/goroutine")
    @pages.get("/threadcreate")
    async def threads() -> Response:
        return PlainTextResponse(stacks_text())

    @pages.get("/profile")
    async def profile(seconds: float = Query(DURATION_DEFAULT_S, gt=0, le=DURATION_MAX_S)) -> Response:
        octets = await asyncio.to_thread(record, seconds)
        disposition = {"Content-Disposition": 'attachment; filename="profile"'}
        return Response(octets, media_type="application/octet-stream", headers=disposition)

    return pages


def stacks_text() -> str:
    """The stacks of all threads."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    parts = []
    for number, frame in sys._current_frames().items():
        parts.append(f"thread {names.get(number, number)}\n{''.join(traceback.format_stack(frame))}")
    return "\n".join(parts)


def record(seconds: float) -> bytes:
    """Profile the other threads for this many seconds. Blocks."""
    began_ns = time.time_ns()
    seen = Counter(stack_of(frame) for frames in samples(seconds) for frame in frames.values())
    return gzip.compress(pack(seen, began_ns, int(seconds * 1e9)))


# --- profile.proto of pprof: field numbers are facts of the format ---


def pack(seen: Counter[Stack], began_ns: int, duration_ns: int) -> bytes:
    """Encode the message Profile: each stack with its number of samples and their duration."""
    strings = {"": 0}
    places: dict[Place, int] = {}

    def text(word: str) -> int:
        return strings.setdefault(word, len(strings))

    period_ns = int(INTERVAL_S * 1e9)
    types = [(text("samples"), text("count")), (text("wall"), text("nanoseconds"))]
    parts = [_inner(1, _number(1, kind) + _number(2, unit)) for kind, unit in types]
    for stack, count in seen.items():
        ids = [places.setdefault(place, len(places) + 1) for place in stack]
        parts.append(_inner(2, _packed(1, ids) + _packed(2, [count, count * period_ns])))
    for (function, file, line), number in places.items():
        parts.append(_inner(4, _number(1, number) + _inner(4, _number(1, number) + _number(2, line))))
        parts.append(_inner(5, _number(1, number) + _number(2, text(function)) + _number(4, text(file))))
    kind, unit = types[1]
    parts += [_number(9, began_ns), _number(10, duration_ns)]
    parts += [_inner(11, _number(1, kind) + _number(2, unit)), _number(12, period_ns)]
    parts += [_inner(6, word.encode()) for word in strings]
    return b"".join(parts)


def _number(field: int, value: int) -> bytes:
    return varint(field << 3) + varint(value)


def _inner(field: int, octets: bytes) -> bytes:
    return varint(field << 3 | 2) + varint(len(octets)) + octets


def _packed(field: int, values: Iterable[int]) -> bytes:
    return _inner(field, b"".join(map(varint, values)))
