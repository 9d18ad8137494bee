"""Runs programs with third-party client libraries, and exchanges lines of JSON with them.

A program gets a scenario and the endpoints as arguments. Its last line of output is the result of the scenario.
"""

import json
import os
import queue
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final

import pytest

from harness.deadlines import MissedDeadline
from harness.nodes import processes
from harness.programs.etcd import etcdctls

ANSWER_S: Final = 40.0
_ENDED: Final = object()


@dataclass(slots=True)
class Program:
    """A running program. A thread reads its output, so that a wait for a line can have a time-out."""

    process: subprocess.Popen[str]
    printed: queue.SimpleQueue[Any] = field(default_factory=queue.SimpleQueue)

    def next(self, within_s: float = ANSWER_S) -> Any:
        """The next line of output. Raises AssertionError if the program ends or stays silent."""
        try:
            said = self.printed.get(timeout=within_s)
        except queue.Empty:
            raise MissedDeadline(f"nothing printed within {within_s} s by {self.process.args!r}") from None
        assert said is not _ENDED, f"ended without an answer: {self.process.args!r}"
        return said

    def tell(self, line: str) -> None:
        """Write a line to its standard input."""
        assert self.process.stdin is not None
        self.process.stdin.write(f"{line}\n")
        self.process.stdin.flush()

    def hang_up(self) -> None:
        """Close its standard input."""
        assert self.process.stdin is not None
        self.process.stdin.close()

    def read(self) -> None:
        """Collect its output until it ends."""
        assert self.process.stdout is not None
        for line in self.process.stdout:
            self.printed.put(json.loads(line))
        self.printed.put(_ENDED)


@contextmanager
def running(arguments: Sequence[str], environment: Mapping[str, str]) -> Iterator[Program]:
    """A program that is killed afterwards if it still runs. Its standard error is that of the test."""
    process = subprocess.Popen(
        arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=os.environ | environment
    )
    program = Program(process)
    reader = threading.Thread(target=program.read)
    reader.start()
    try:
        yield program
    finally:
        process.kill()
        reader.join()
        process.wait()
        for pipe in (process.stdin, process.stdout):
            if pipe is not None:
                pipe.close()


@contextmanager
def etcdctl_holding(endpoint: str, command: str, name: str, *more: str) -> Iterator[subprocess.Popen[bytes]]:
    """`etcdctl lock` or `elect`, from the moment it has won until the block ends."""
    if not etcdctls():
        pytest.skip("no etcdctl found: install Debian's etcd-client")
    words = [next(iter(etcdctls().values())), "--endpoints", endpoint, command, name, *more]
    with processes.running(words, stdout=subprocess.PIPE, env=os.environ | {"ETCDCTL_API": "3"}) as process:
        assert process.stdout.readline().startswith(f"{name}/".encode())
        yield process
