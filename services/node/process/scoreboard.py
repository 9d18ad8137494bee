"""One page of memory that the processes of a node share: their starts and hangs, and how far the member has come.

Supervisor creates the page and the services inherit its descriptor. So it lives exactly as long as the node, survives
the restart of a service, and needs neither a disk nor a socket. Each fact is one byte or one aligned word, which needs
no lock.

A service calls `beat` from its main loop at least once a second. `launcher/watchdog.py` judges those that do not. In a
process without a scoreboard, such as a test or a service under the supervisor of an older release, the functions here
do nothing.
"""

from __future__ import annotations

import mmap
import os
from collections.abc import MutableSequence
from contextlib import suppress
from typing import Final, cast

from quorate.node.places import BOARD_VARIABLE
from quorate.wire import system

NAME: Final = "quorate-board"
HANGS: Final = "does not respond"  # the end of `hang_message`
IS_DOWN: Final = "is not running"  # the end of `down_message`
RESTARTS_KEPT: Final = 3
BYTES: Final = 4096
API_WORKERS_MAX: Final = 64
OPTIONAL: Final = ("backup",)  # programs without which the node is healthy
# The programs of supervisord.conf. The position of a name is its slot.
PROGRAMS: Final = (
    *("consensus", "storage", "watch", "api"),
    *(f"api-{number}" for number in range(1, API_WORKERS_MAX)),
    *OPTIONAL,
)

_SILENT, _BEATING, _HUNG = 0, 1, 2  # the byte at the offset of a slot; the service writes only _BEATING
_DELIVERED_AT: Final = 128  # eight bytes
_JOINED_AT: Final = 255
_PIDS_AT: Final = 256  # a word for each slot: the process that beats in it
_STARTS_AT: Final = 1024  # a word for each slot: the number of processes that have beaten in it
_TIMES_AT: Final = 2048  # RESTARTS_KEPT words for each slot: the monotonic seconds of its last starts


class Scoreboard:
    """The shared page."""

    def __init__(self, descriptor: int | None = None) -> None:
        """Map the page of `descriptor`. Without one, the page is private to this process."""
        self.page = mmap.mmap(-1 if descriptor is None else descriptor, BYTES)
        self.pids = memoryview(self.page)[_PIDS_AT:_STARTS_AT].cast("i")
        self.starts = memoryview(self.page)[_STARTS_AT:_TIMES_AT].cast("i")
        self.times = memoryview(self.page)[_TIMES_AT:].cast("I")

    def consume_beat(self, slot: int) -> bool:
        """Whether the service has beaten since the last call."""
        if self.page[slot] != _BEATING:
            return False
        self.page[slot] = _SILENT
        return True

    def mark(self, slot: int, *, is_hung: bool) -> None:
        """Show the other services whether this one hangs. Its next beat clears the mark."""
        if self.page[slot] != _BEATING:
            self.page[slot] = _HUNG if is_hung else _SILENT


def create() -> int | None:
    """Create the page and name it in the environment. Returns its descriptor, or None if the system refuses."""
    os.environ.pop(BOARD_VARIABLE, None)
    with suppress(OSError, AttributeError):
        descriptor = os.memfd_create(NAME)  # closed by `exec`, so that a reloaded node has not joined
        os.ftruncate(descriptor, BYTES)
        os.environ[BOARD_VARIABLE] = str(descriptor)
        return descriptor
    return None


_scoreboard = Scoreboard()
_slot = 0


def program_of(service: str, worker: int) -> str:
    """The name of a process in supervisord.conf."""
    return f"{service}-{worker}" if worker else service


def attach(service: str, worker: int) -> None:
    """Use the node's page in this process, as the given service."""
    global _scoreboard, _slot
    program = program_of(service, worker)
    descriptor = os.environ.get(BOARD_VARIABLE, "")
    with suppress(OSError):  # a wrapper in another supervisord.conf may have closed the descriptor
        if program in PROGRAMS and descriptor and NAME in os.readlink(f"/proc/self/fd/{descriptor}"):  # noqa: PTH115 - no path
            _scoreboard, _slot = Scoreboard(int(descriptor)), PROGRAMS.index(program)
            _scoreboard.pids[_slot] = os.getpid()
            _scoreboard.times[_time_at(_slot, _scoreboard.starts[_slot])] = int(system.clock.monotonic())
            _scoreboard.starts[_slot] += 1
            os.close(int(descriptor))


def beat() -> None:
    """Show that the main loop of this process runs. Cheap enough for each turn."""
    _scoreboard.page[_slot] = _BEATING


def hung() -> tuple[str, ...]:
    """The programs of this node that hang."""
    states = _scoreboard.page[: len(PROGRAMS)]
    if _HUNG not in states:
        return ()
    return tuple(program for slot, program in enumerate(PROGRAMS) if states[slot] == _HUNG and slot != _slot)


def starts() -> dict[str, int]:
    """How often each program was started in this node."""
    return {program: _scoreboard.starts[slot] for slot, program in enumerate(PROGRAMS) if _scoreboard.starts[slot]}


def restarts() -> dict[str, list[int]]:
    """The seconds since the last RESTARTS_KEPT restarts of each program that had any, the newest first."""
    now, found = int(system.clock.monotonic()), {}
    for program, count in starts().items():
        if numbers := range(count - 1, 0, -1)[:RESTARTS_KEPT]:
            found[program] = [now - _scoreboard.times[_time_at(PROGRAMS.index(program), number)] for number in numbers]
    return found


def _time_at(slot: int, start: int) -> int:
    return slot * RESTARTS_KEPT + start % RESTARTS_KEPT


def down() -> list[str]:
    """The programs whose last process has ended."""
    return [
        program
        for slot, program in enumerate(PROGRAMS)
        if _scoreboard.pids[slot] and _has_ended(_scoreboard.pids[slot])
    ]


def _has_ended(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except OSError as error:
        return isinstance(error, ProcessLookupError)
    return False


def down_message(program: str) -> str:
    """The sentence about a program that has ended, for the status."""
    return f"quorate: the {program} process {IS_DOWN}"


def hang_message(program: str) -> str:
    """The sentence about a hanging program, for the status and the probes."""
    return f"quorate: the {program} process {HANGS}"


def delivered() -> MutableSequence[int]:
    """One number: the newest log index that any consensus process of this node has sent to storage."""
    return cast("MutableSequence[int]", memoryview(_scoreboard.page)[_DELIVERED_AT : _DELIVERED_AT + 8].cast("Q"))


def has_joined() -> bool:
    """Whether the member has joined its cluster since the node started."""
    return bool(_scoreboard.page[_JOINED_AT])


def mark_joined() -> None:
    _scoreboard.page[_JOINED_AT] = 1
