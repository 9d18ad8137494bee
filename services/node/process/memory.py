"""Settings of Python's garbage collector and of glibc's allocator, for processes that serve."""

from __future__ import annotations

import ctypes
import gc
from typing import Final

MAPPED_BYTES_MIN: Final = 2 << 20  # smaller blocks come from the heap
FREE_BYTES_KEPT: Final = 8 << 20  # at the end of the heap
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD, _M_ARENA_MAX = -1, -3, -8  # malloc.h


def prepare() -> None:
    """Call once, after the imports."""
    _collect_rarely()
    _reuse_buffers()
    release()


def release() -> None:
    """Return freed memory to the system. By default glibc keeps most of it."""
    _call_glibc("malloc_trim", 0)


def _collect_rarely() -> None:
    """Most objects are freed by reference counting, and a full collection of a large heap is a long pause."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(100_000, 50, 1000)


def _reuse_buffers() -> None:
    """By default a buffer of 128 KiB is mapped and unmapped, which can happen at each read of a socket."""
    _call_glibc("mallopt", _M_MMAP_THRESHOLD, MAPPED_BYTES_MIN)
    _call_glibc("mallopt", _M_TRIM_THRESHOLD, FREE_BYTES_KEPT)
    _call_glibc("mallopt", _M_ARENA_MAX, 1)  # else each thread would keep that much in a heap of its own


def _call_glibc(name: str, *arguments: int) -> None:
    function = getattr(ctypes.CDLL(None), name, None)  # other C libraries lack it
    if function is not None:
        function(*arguments)
