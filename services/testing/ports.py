"""Ports for the servers of tests, reserved for this process while it lives.

A port that was free a moment ago is not safe. The system may give it to any outgoing connection before the server
starts, and again while a killed node is down. Ports are therefore chosen below the range that the system assigns by
itself. A lock on one byte of a file reserves each port among the processes that use this module; the kernel releases
the lock when the process ends.
"""

import fcntl
import os
import socket
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path
from random import SystemRandom
from typing import Final

HOST: Final = "127.0.0.1"
LOWEST: Final = 10_000
GIVEN_OUT: Final = Path("/proc/sys/net/ipv4/ip_local_port_range")
GIVEN_OUT_DEFAULT: Final = 32_768
TRIES_MAX: Final = 10_000

_dice: Final = SystemRandom()  # unseeded on purpose: the seed of a test must not decide its ports
_claimed: Final[set[int]] = set()


def free_ports(count: int) -> list[int]:
    """Free ports, reserved for this process until it ends."""
    ports: list[int] = []
    highest = _given_out()
    for _ in range(TRIES_MAX):
        if len(ports) == count:
            return ports
        port = _dice.randrange(LOWEST, highest)
        if _claim(port):
            ports.append(port)
    raise OSError("there is no free port")


def free_port() -> int:
    """One free port, reserved in the same way."""
    return free_ports(1)[0]


@cache
def _given_out() -> int:
    """The lowest port that the system assigns by itself."""
    try:
        return max(LOWEST + 1_000, int(GIVEN_OUT.read_text().split()[0]))
    except (OSError, ValueError):
        return GIVEN_OUT_DEFAULT


def _claim(port: int) -> bool:
    if port in _claimed:
        return False
    try:
        if (locks := _locks()) is not None:
            fcntl.lockf(locks, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    _claimed.add(port)
    with socket.socket() as probe:
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
    return True


@cache
def _locks() -> int | None:
    """The lock file, if it can be opened. It is opened once: closing any descriptor would release all locks."""
    path = Path(tempfile.gettempdir()) / f"quorate-test-ports-{os.getuid()}"
    with suppress(OSError):
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    return None
