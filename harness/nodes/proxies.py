"""Runs gateways and gRPC proxies as processes of their own and ends them by pid."""

import os
import queue
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from harness.deadlines import MissedDeadline
from harness.nodes import servers
from quorate.testing.ports import free_port

STARTS_WITHIN_S = 30.0
ENDS_WITHIN_S = 20.0
READY = ("ready to proxy client requests", "started gRPC proxy")


@dataclass
class Proxy:
    """A running proxy and its log."""

    process: subprocess.Popen[str]
    endpoint: str
    lines: list[str] = field(default_factory=list)
    queue: "queue.SimpleQueue[str]" = field(default_factory=queue.SimpleQueue)

    def read(self) -> None:
        """Collect the log lines in a thread."""
        assert self.process.stderr is not None
        for line in self.process.stderr:
            self.lines.append(line)
            self.queue.put(line)
        self.queue.put("")

    def wait_line(self, *wanted: str) -> str:
        """The next log line that contains one of these texts. Raises MissedDeadline with the log if none comes."""
        deadline = time.monotonic() + STARTS_WITHIN_S
        while True:
            try:
                line = self.queue.get(timeout=max(deadline - time.monotonic(), 0.01))
            except queue.Empty:
                raise MissedDeadline(f"none of {wanted} in {''.join(self.lines)}") from None
            assert line, f"ended: {''.join(self.lines)}"
            if any(text in line for text in wanted):
                return line


def command(*arguments: str, product: servers.Product | None = None) -> tuple[list[str], dict[str, str]]:
    """The command line and environment that start `quorate`, or another product, with these arguments."""
    product = product or servers.quorate()
    return [*product.command, *arguments], os.environ | product.environment


def failed_start(*arguments: str, directory: Path | None = None) -> str:
    """Run `quorate ARGUMENTS`, which has to end with status 1. Returns its standard error."""
    words, environment = command(*arguments)
    ended = subprocess.run(
        words, env=environment, cwd=directory, capture_output=True, text=True, timeout=60, check=False
    )
    assert ended.returncode == 1, ended.stderr
    return ended.stderr


@contextmanager
def proxy(
    directory: Path, *arguments: str, product: servers.Product | None = None, **environment: str
) -> Iterator[Proxy]:
    """Run `quorate ARGUMENTS --listen-addr FREE`, or the same of another product, and wait until it is ready."""
    endpoint = f"127.0.0.1:{free_port()}"
    words, inherited = command(*arguments, "--listen-addr", endpoint, product=product)
    process = subprocess.Popen(
        words, cwd=directory, env=inherited | environment, stderr=subprocess.PIPE, stdin=subprocess.DEVNULL, text=True
    )
    started = Proxy(process, endpoint)
    reader = threading.Thread(target=started.read, daemon=True)
    reader.start()
    try:
        started.wait_line(*READY)
        yield started
    finally:
        process.terminate()
        try:
            process.wait(ENDS_WITHIN_S)
        finally:
            process.kill()
            reader.join()
