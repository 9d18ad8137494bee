"""The foreground process of a node: supervisor with supervisord.conf, and the node's own rules.

- The log lines of the services go to the node's own stderr (or stdout, if --log-outputs says so).
- A service that left a sentence in the run directory ends the node: exit 1, the sentence last.
- A service that crashes repeatedly ends the node too; systemd or Docker then decides about a restart. The backup
  process is the exception: it is started again for ever.
- A service that hangs is killed and started again (`launcher/watchdog.py`).
- SIGTERM and SIGINT stop the services in order; then the process ends by that signal, as etcd does (0 as process 1).
- The run directory is removed however the node ends by itself.
- If another program removes the run directory, the services restart with a new one.
- This process reports to the init system that the services are ready (`process/init_system.py`).

The launcher replaces itself by this process. To stay small, it reads no YAML and knows only the log's settings.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import resource
import signal
import sys
import time
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

from quorate.node import logs
from quorate.node.launcher import exec_chain, run_directory
from quorate.node.launcher.outlet import LogOutlet
from quorate.node.launcher.watchdog import Watchdog
from quorate.node.places import (
    BACKUPS_VARIABLE,
    CONFIG_VARIABLE,
    FATAL_FILE,
    LEDGER_FILE,
    RUN_DIR_VARIABLE,
    RUN_LOCK_VARIABLE,
    STEWARDS_VARIABLE,
    SUPERVISOR_PID_VARIABLE,
)
from quorate.node.process import scoreboard
from quorate.node.process.default_signals import STOP_SIGNALS, accept_signals
from quorate.node.process.init_system import Relay, open_relay

# Supervisor imports an HTTP client, which works without TLS, and hashes, which most builds of Python also have without
# OpenSSL. Loading OpenSSL would cost two megabytes.
_WITHOUT: Final = ("ssl", "_hashlib") if find_spec("_md5") and find_spec("_sha1") else ("ssl",)
sys.modules |= dict.fromkeys(_WITHOUT)  # type: ignore[arg-type]
from supervisor import events  # noqa: E402
from supervisor.medusa import asyncore_25 as asyncore  # noqa: E402
from supervisor.options import ServerOptions, decode_wait_status  # noqa: E402
from supervisor.states import SupervisorStates  # noqa: E402
from supervisor.supervisord import Supervisor  # noqa: E402

for _module in _WITHOUT:
    del sys.modules[_module]

EXIT_FATAL: Final = 1
STOPPING_POLL_S: Final = 0.02  # a group without processes causes no event; supervisor handles one group a turn
FLUSH_AGAIN_S: Final = 0.1  # while a reader of the node's output is slow
DRAIN_S: Final = 1.0  # to write the last lines; then the process ends without them
ERROR_OUTPUT: Final = 2
LINE_BYTES_MAX: Final = 64 * 1024  # of an unfinished line that is buffered


class WakingPoller:
    """Supervisor's poller, woken by signals. Without this, a stop or the end of a service waits for up to a second.
    Each turn also writes buffered output of the node and forwards readiness reports of the services.
    """

    def __init__(self, poller: Any, outlets: list[LogOutlet], relay: Relay | None) -> None:
        self.timeout_s_max = 1.0
        self._outlets = outlets
        self._relay = relay
        self._poller = poller
        self._wake, writing = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(writing, warn_on_full_buffer=False)
        poller.register_readable(self._wake)
        if relay is not None:
            poller.register_readable(relay.fileno())

    def __getattr__(self, name: str) -> Any:
        return getattr(self._poller, name)

    def poll(self, timeout: float) -> tuple[list[int], list[int]]:
        for outlet in self._outlets:
            outlet.flush()
            if outlet.is_waiting:
                timeout = min(timeout, FLUSH_AGAIN_S)
        readable, writable = self._poller.poll(min(timeout, self.timeout_s_max))
        if self._wake in readable:
            readable.remove(self._wake)
            with contextlib.suppress(BlockingIOError):
                os.read(self._wake, 4096)
        if self._relay is not None and self._relay.fileno() in readable:
            readable.remove(self._relay.fileno())
            self._relay.forward()
        return readable, writable


class NodeServices(Supervisor):  # type: ignore[misc]  # supervisor has no types
    """The services of one node, which end together."""

    options: Any
    process_groups: dict[str, Any]

    def __init__(self, options: Any, run_path: Path, lock: int, outlets: list[LogOutlet]) -> None:
        super().__init__(options)
        self.run_path = run_path
        self.lock = lock
        self.stopped_by: signal.Signals | None = None
        self.sentence: str | None = None
        self._sentence_path = run_path / FATAL_FILE
        self._outlets = outlets
        self._unfinished: dict[int, bytes] = {}  # the unfinished last line of each service, by pid
        self._ending = ""  # how the last awaited process ended
        self._wait_for_any = options.waitpid
        options.waitpid = self._waitpid
        self._log = logs.named()
        self._watchdog = _share_scoreboard(options)

    def runforever(self) -> None:
        events.subscribe(events.ProcessLogEvent, self._forward)
        events.subscribe(events.ProcessStateExitedEvent, self._exited)
        events.subscribe(events.ProcessStateBackoffEvent, self._exited)
        events.subscribe(events.ProcessStateFatalEvent, self._gave_up)
        accept_signals()
        self.handle_signal()
        for group in sorted(self.process_groups.values()):
            group.transition()  # starts nothing after a signal
        super().runforever()

    def handle_signal(self) -> None:
        number = self.options.get_signal()
        if number in STOP_SIGNALS and self.stopped_by is None:
            self.stopped_by = signal.Signals(number)
            self.options.poller.timeout_s_max = STOPPING_POLL_S
            self._log.info("received signal; shutting down", signal=self.stopped_by.name)
            self.options.mood = SupervisorStates.SHUTDOWN

    def tick(self, now: float | None = None) -> None:
        """Check the services, and the run directory: without it, no service could restart."""
        super().tick(now)
        self._find_hangs(time.monotonic())
        if self.options.mood == SupervisorStates.RUNNING and not run_directory.is_owned(self.run_path, self.lock):
            self._log.warn(
                "the run directory was removed; starting the services again with a new one", path=str(self.run_path)
            )
            self.options.poller.timeout_s_max = STOPPING_POLL_S
            self.options.mood = SupervisorStates.RESTARTING

    def _find_hangs(self, now: float) -> None:
        if self._watchdog is not None and self._watchdog.is_due(now) and self.options.mood == SupervisorStates.RUNNING:
            groups = self.process_groups.values()
            self._watchdog.check(now, {name: one.pid for group in groups for name, one in group.processes.items()})

    def _forward(self, event: Any) -> None:
        """Forward the output of a service in whole lines, so that services do not write into each other's lines."""
        data = event.data if isinstance(event.data, bytes) else event.data.encode()
        lines, newline, rest = (self._unfinished.pop(event.pid, b"") + data).rpartition(b"\n")
        if len(rest) > LINE_BYTES_MAX:
            lines, rest = lines + newline + rest, b""
        if rest:
            self._unfinished[event.pid] = rest
        self._write(lines + newline)

    def _waitpid(self) -> tuple[int | None, int | None]:
        pid, status = self._wait_for_any()
        if pid:
            self._ending = decode_wait_status(status)[1]
        return pid, status

    def _write(self, data: bytes) -> None:
        for outlet in self._outlets:
            outlet.write_lines(data)

    def _exited(self, event: Any) -> None:
        if rest := self._unfinished.pop(getattr(event, "pid", 0), b""):
            self._write(rest + b"\n")
        if self._sentence_path.exists():
            self._end(self._sentence_path.read_text())
            return
        if self.options.mood == SupervisorStates.RUNNING:
            name = event.process.config.name
            self._log.warn("service ended; starting it again", service=name, ending=self._ending)

    def _gave_up(self, event: Any) -> None:
        if self.options.mood == SupervisorStates.RUNNING and event.process.config.name not in scoreboard.OPTIONAL:
            self._end(f"service {event.process.config.name} does not stay up")

    def _end(self, sentence: str) -> None:
        self.sentence = self.sentence or sentence
        self.options.poller.timeout_s_max = STOPPING_POLL_S
        self.options.mood = SupervisorStates.SHUTDOWN


def _share_scoreboard(options: Any) -> Watchdog | None:
    """Create the node's scoreboard for the services. Supervisor closes all other descriptors in a child."""
    descriptor = scoreboard.create()
    if descriptor is None:
        logs.named().warn("cannot share memory with the services; a service that hangs is not noticed")
        return None
    close = options.close_fd
    options.close_fd = lambda number: os.set_inheritable(number, True) if number == descriptor else close(number)
    return Watchdog(scoreboard.Scoreboard(descriptor), time.monotonic())


def main() -> None:
    """Run the node whose settings the environment names. The arguments are supervisor's file, and a title if any."""
    if sys.argv[2:]:
        exec_chain.set_title(sys.argv[2:])
    os.environ[SUPERVISOR_PID_VARIABLE] = str(os.getpid())
    config = SimpleNamespace(**json.loads(Path(os.environ[CONFIG_VARIABLE]).read_bytes()))
    run_path = Path(config.run_dir)
    outlets = {number: LogOutlet(number) for number in (*logs.streams(config.log_outputs), ERROR_OUTPUT)}
    logs.start(config, "node", outlets)
    lock = int(os.environ[RUN_LOCK_VARIABLE])
    try:
        node = _run(config, run_path, lock, outlets)
    finally:
        run_directory.unlink_from(Path(config.data_dir), run_path)
        run_directory.release(run_path, lock)
    if node.sentence is not None:
        outlets[ERROR_OUTPUT].write(f"quorate: {node.sentence}\n")
    else:
        logs.named().info("closed etcd server", name=config.name)
    for outlet in outlets.values():
        outlet.drain(DRAIN_S)
    if node.sentence is not None:
        sys.exit(EXIT_FATAL)
    if node.stopped_by is not None and os.getpid() != 1:
        signal.signal(node.stopped_by, signal.SIG_DFL)
        signal.raise_signal(node.stopped_by)


def _run(config: SimpleNamespace, run_path: Path, lock: int, outlets: dict[int, LogOutlet]) -> NodeServices:
    """Run the services; returns the node when they have ended."""
    directory = os.open(run_path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    # So that systemd-tmpfiles never cleans it (tmpfiles.d(5)). It is locked already if it also holds the Raft log.
    with contextlib.suppress(BlockingIOError):
        fcntl.flock(directory, fcntl.LOCK_SH | fcntl.LOCK_NB)
    if "%" in str(run_path):  # supervisor would expand % in values, and print the environment in its error message
        os.environ[RUN_DIR_VARIABLE] = f"/proc/self/fd/{directory}"
    (run_path / LEDGER_FILE).unlink(missing_ok=True)  # it refers to the starts on the last scoreboard
    os.environ[BACKUPS_VARIABLE] = "1" if getattr(config, "backup_to", "") else "0"  # absent from older settings
    has_steward = getattr(config, "roster", None) or getattr(config, "root_password_file", "")
    os.environ[STEWARDS_VARIABLE] = "1" if has_steward else "0"
    options = ServerOptions()
    options.realize(["-n", "-s", "-c", sys.argv[1]], doc=__doc__)
    options.first = True
    options.test = False
    options.minprocs = 1  # supervisor requires 200, more than a container may allow
    descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if descriptors_max != resource.RLIM_INFINITY:
        options.minfds = min(options.minfds, descriptors_max)
    options.poller = WakingPoller(options.poller, list(outlets.values()), open_relay(run_path))
    named = [outlets[number] for number in logs.streams(config.log_outputs) or [ERROR_OUTPUT]]
    node = NodeServices(options, run_path, lock, named)
    with contextlib.suppress(asyncore.ExitNow):
        node.main()
    if options.mood == SupervisorStates.RESTARTING and not run_directory.is_owned(run_path, lock):
        from quorate.node import launch  # imported late: the next program replaces this one and its memory
        from quorate.node.settings.config import Config

        os.close(lock)
        launch.resume(Config(**vars(config)))
    if options.mood == SupervisorStates.RESTARTING:
        exec_chain.exec_python(sys.orig_argv, os.environ)  # itself again, as `supervisorctl reload` asks
    return node


if __name__ == "__main__":
    main()
