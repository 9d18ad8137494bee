"""The node's output is complete and in order, and an absent reader causes no harm."""

import json
import os
from collections.abc import Iterator

import pytest

from quorate.node.launcher.outlet import LogOutlet

BOUND = 8192


@pytest.fixture
def pipe() -> Iterator[tuple[int, int]]:
    ends = os.pipe()
    yield ends
    for end in ends:
        os.close(end)


def filled(writer: int) -> int:
    """Fill a pipe and return the number of bytes."""
    os.set_blocking(writer, False)
    total = 0
    try:
        while True:
            total += os.write(writer, b"x" * 512)
    except BlockingIOError:
        os.set_blocking(writer, True)
        return total


def drained(reader: int, outlet: LogOutlet) -> bytes:
    """All bytes that were written or still wait."""
    os.set_blocking(reader, False)
    heard = b""
    while True:
        outlet.flush()
        try:
            heard += os.read(reader, 65536)
        except BlockingIOError:
            assert not outlet.is_waiting
            return heard


def test_output_is_written_at_once_if_the_pipe_has_space(pipe: tuple[int, int]) -> None:
    reader, writer = pipe
    outlet = LogOutlet(writer)
    outlet.write("one\n")
    outlet.write_lines(b"two\n")
    assert os.read(reader, 100) == b"one\ntwo\n"
    assert not outlet.is_waiting


def test_output_for_a_full_pipe_waits_up_to_a_limit_and_drops_are_counted(pipe: tuple[int, int]) -> None:
    reader, writer = pipe
    before = filled(writer)
    outlet = LogOutlet(writer, BOUND)
    lines = [b"%04d %s\n" % (number, b"." * 100) for number in range(200)]
    for line in lines:
        outlet.write_lines(line)
    assert outlet.is_waiting
    kept = BOUND // len(lines[0])
    assert outlet.dropped_lines == len(lines) - kept
    heard = drained(reader, outlet)
    *told, last = heard[before:].splitlines(keepends=True)
    assert told == lines[:kept]
    assert json.loads(last)["lines"] == len(lines) - kept
    outlet.write("and on it goes\n")
    assert os.read(reader, 100) == b"and on it goes\n"


def test_the_stop_waits_only_briefly_for_a_reader(pipe: tuple[int, int]) -> None:
    filled(pipe[1])
    outlet = LogOutlet(pipe[1])
    outlet.write("last words\n")
    outlet.drain(0.05)
    assert outlet.is_waiting


def test_a_closed_pipe_ends_no_process() -> None:
    reader, writer = os.pipe()
    outlet = LogOutlet(writer)
    os.close(reader)
    outlet.write("to nobody\n")
    assert not outlet.is_waiting
    os.close(writer)
