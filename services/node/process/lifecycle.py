"""Start and end of every process of a node: settings, log, signals, readiness, and the one place where errors are
logged.

A service's `__main__` is `lifecycle.run("storage", main)`. Its process ends in one of four ways:

- `main` returns: exit 0. This is the required reaction to SIGTERM and SIGINT.
- `OperatorError`: one sentence for the operator, no stack trace, exit 1. The sentence is also written to the run
  directory, which makes the supervisor stop the whole node: a restart would not help.
- `StartAgain`: one sentence, no stack trace, exit 2, and supervisor restarts the service.
- any other exception is our own bug: logged with its stack trace, exit 2, and supervisor restarts the service.
"""

from __future__ import annotations

import contextlib
import ctypes
import inspect
import os
import resource
import signal
import sys
import threading
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import TYPE_CHECKING, Final

from quorate.node import logs
from quorate.node.places import FATAL_FILE, SUPERVISOR_PID_VARIABLE, WORKER_VARIABLE
from quorate.node.process import init_system, memory, profiler, scoreboard
from quorate.node.settings import config as configuration
from quorate.node.settings.config import Config

if TYPE_CHECKING:  # storage and watch do not use asyncio; importing it would be a third of their cost
    import asyncio

EXIT_OPERATOR_ERROR: Final = 1
EXIT_BUG: Final = 2  # exit code of a Go panic

BEAT_S: Final = 0.5  # of a service with an asyncio loop; the others beat in each turn of their own loops

LOCKED: Final = ("storage",)  # locked by --memory-mlock: they hold the keys and the database's pages

Main = Callable[[Config], None] | Callable[[Config], Coroutine[None, None, None]]


class OperatorError(Exception):
    """A problem that only the operator can solve. The message is one sentence, without a full stop."""


class StartAgain(Exception):
    """This process cannot continue, but a restart helps. The message is one sentence, without a full stop."""


def run(service: str, main: Main) -> None:
    """Run as the process `service`: prepare, run `main` (a function or coroutine function), exit. Never returns."""
    _end_with_parent()
    scoreboard.attach(service, worker_number())
    config = configuration.load()
    logs.start(config, service)
    memory.prepare()
    _raise_descriptor_limit()
    if config.memory_mlock and service in LOCKED:
        _lock_memory()
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)
    profiler.serve(config.run_path, service, worker_number())
    log = logs.named()
    try:
        if inspect.iscoroutinefunction(main):
            _run_loop(main(config))
        else:
            main(config)
    except KeyboardInterrupt:
        sys.exit(0)
    except StartAgain as reason:
        log.error(str(reason))
        sys.exit(EXIT_BUG)
    except Exception as error:  # log any exception before the process ends
        if (sentence := operator_message(error)) is None:
            log.panic(f"{service} failed", error)
            sys.exit(EXIT_BUG)
        log.fatal(sentence)
        write_fatal_file(config.run_path, sentence)
        sys.exit(EXIT_OPERATOR_ERROR)
    log.info(f"closed {service}")
    sys.exit(0)


def operator_message(error: BaseException) -> str | None:
    """The sentence of an OperatorError, also of one in a task group; None for any other error, our own bug."""
    if isinstance(error, OperatorError):
        return str(error)
    if isinstance(error, BaseExceptionGroup):
        sentences = filter(None, map(operator_message, error.exceptions))
        return next(sentences, None)
    return None


def on_stop(callback: Callable[[], None]) -> None:
    """Call `callback` when the process is asked to stop, between two instructions of the main thread.

    For services with their own loop. The callback should only set a flag or write to a pipe. Asyncio programs use
    `stop_event`.
    """

    def handle(number: int, _frame: object) -> None:
        def log_signal() -> None:
            logs.named().info("received signal; shutting down", signal=signal.Signals(number).name)

        # In a thread: the signal may interrupt a log call, and the stream's lock cannot be taken twice.
        threading.Thread(target=log_signal).start()
        callback()

    signal.signal(signal.SIGTERM, handle)
    signal.signal(signal.SIGINT, handle)


def worker_number() -> int:
    """The number of this process among several workers of one service; 0 is the first and often the only one."""
    return int(os.environ.get(WORKER_VARIABLE, "0"))


def stop_event() -> asyncio.Event:
    """An event that is set when the process is asked to stop; needs a running loop."""
    import asyncio

    loop = asyncio.get_running_loop()
    event = asyncio.Event()

    def handle(number: int) -> None:
        logs.named().info("received signal; shutting down", signal=signal.Signals(number).name)
        event.set()

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, handle, number)
    return event


def ready_to_serve(config: Config) -> None:
    """Announce that clients are served: log the line that scripts wait for, and send READY=1 to the init system."""
    memory.release()
    log = logs.named()
    log.info("ready to serve client requests", urls=config.listen_client_urls, name=config.name)
    address = os.environ.get(init_system.NOTIFY_VARIABLE)
    if not address:
        return
    log.info("notifying init daemon")
    try:
        init_system.notify(address, "READY=1")
    except OSError as error:
        log.warn("failed to notify init daemon", error=str(error))
    else:
        log.info("successfully notified init daemon")


def write_fatal_file(run_path: Path, sentence: str) -> None:
    """Write the reason why the node has to stop, for the supervisor. The first reason is kept; later ones are
    consequences.
    """
    with contextlib.suppress(FileExistsError), (run_path / FATAL_FILE).open("x") as file:
        file.write(sentence)


def _run_loop(program: Coroutine[None, None, None]) -> None:
    import asyncio

    import uvloop

    def beat() -> None:
        scoreboard.beat()
        asyncio.get_running_loop().call_later(BEAT_S, beat)

    async def beating() -> None:
        beat()
        await program

    uvloop.run(beating())


def _raise_descriptor_limit() -> None:
    """Raise the limit of descriptors to the maximum that the system allows. Connections need them."""
    _soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def _lock_memory() -> None:
    """Lock all present and future memory, so that nothing is swapped out. Logs a warning if the system forbids it."""
    everything = 1 | 2  # MCL_CURRENT | MCL_FUTURE of sys/mman.h
    if ctypes.CDLL(None, use_errno=True).mlockall(everything):
        logs.named().warn("cannot lock memory (--memory-mlock)", error=os.strerror(ctypes.get_errno()))
    else:
        logs.named().info("locked memory")


def _end_with_parent() -> None:
    """Make the kernel kill this service when the supervisor dies, so that a new node never meets services of an old
    one.

    A kill is safe at any instruction. It must be immediate, because two writers would damage a data directory.
    """
    if "SUPERVISOR_ENABLED" not in os.environ or not sys.platform.startswith("linux"):
        return
    end_with(int(os.environ.get(SUPERVISOR_PID_VARIABLE, "0")))


def end_with(parent: int) -> None:
    """Make the kernel kill this process when its parent dies; at once if that is no longer `parent`, unless it is 0."""
    set_parent_death_signal = 1  # PR_SET_PDEATHSIG of linux/prctl.h
    ctypes.CDLL(None).prctl(set_parent_death_signal, signal.SIGKILL)
    if parent and os.getppid() != parent:
        os.kill(os.getpid(), signal.SIGKILL)
