"""Starts `quoratectl` and `quorateutl`: signals and the encoding are settled before the slow imports."""

import gc
import io
import os
import signal
import sys

import quorate.node.process.lean_protobuf  # noqa: F401 - before protobuf is imported
from quorate.node.process.default_signals import end_on_signals

OBJECTS_PER_COLLECTION = 100_000  # more than the imports create, so that a short command never collects


def quoratectl() -> None:
    """Run a command for a cluster and exit with its status."""
    _prepare()
    gc.set_threshold(OBJECTS_PER_COLLECTION)
    from quorate.ctl.quoratectl import main

    try:
        main()
    finally:
        gc.freeze()  # the exit need not search all modules for garbage


def quorateutl() -> None:
    """Run a command for files and exit with its status."""
    _prepare()
    signal.signal(signal.SIGINT, signal.default_int_handler)  # an interrupted command removes its drafts
    from quorate.ctl.quorateutl import main

    main()


def _prepare() -> None:
    """Make every text of the process UTF-8 with surrogates, so that bytes pass unchanged in any locale."""
    end_on_signals()
    if sys.getfilesystemencoding() != "utf-8":
        os.execv(sys.executable, [sys.executable, "-X", "utf8", *sys.orig_argv[1:]])  # noqa: S606 - this program again
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(encoding="utf-8", errors="surrogateescape")


if __name__ == "__main__":
    quoratectl()
