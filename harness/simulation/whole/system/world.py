"""Time and order: one heap of events, one running process at a time, and a checksum over all events.

An event belongs to a process or to the world. While a process runs, `current()` returns it, and the simulated operating
system asks it for the time, for random bytes and for the disk. Events of a busy or stopped process wait; events of an
ended process are void. A process spends time only while it waits for a disk or works on a slow request. Its clock then
advances within the event, and its messages leave later.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any
from zlib import crc32

SECOND = 1_000_000  # microseconds, the unit of all times here
MS = 1_000
EVENTS_MAX = 3_000_000  # of one run; the longest correct runs have a tenth of it


class Died(BaseException):
    """A process ends in the middle of its work. Not an Exception, so that no handler catches it."""


class Waits(Exception):
    """A process waits for others. It continues when it is started again."""


class Violation(AssertionError):
    """An invariant was violated."""


# Time, order, process or None, life of the process, callback and arguments.
Planned = tuple[int, int, "Process | None", int, Callable[..., None], tuple[Any, ...]]


class World:
    """Events in order. `rng` is for choices that belong to no process."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.now = 0
        self.events = 0
        self.trace = 0  # over the label and time of each event so far
        self.rng = random.Random(seed)
        self.process: Process | None = None
        self.processes: list[Process] = []  # a pid is a position here, plus one
        self._heap: list[Planned] = []
        self._order = 0

    def at(self, time: int, callback: Callable[..., None], *arguments: Any) -> None:
        """Call `callback` at the given time, or now if that has passed."""
        self.plan(time, None, 0, callback, arguments)

    def after(self, delay: int, callback: Callable[..., None], *arguments: Any) -> None:
        self.plan(self.now + delay, None, 0, callback, arguments)

    def plan(
        self, time: int, process: Process | None, life: int, callback: Callable[..., None], arguments: tuple[Any, ...]
    ) -> None:
        """Like `at`, but bound to the current life of a process, if one is given."""
        self._order += 1
        now = self.now
        heappush(self._heap, (time if time > now else now, self._order, process, life, callback, arguments))

    def run(self, end: int, done: Callable[[], bool] | None = None) -> bool:
        """Run events until `end`, or until `done`. True in the second case."""
        heap = self._heap
        looked = self.now
        while heap and heap[0][0] <= end:
            time, _, process, life, callback, arguments = heappop(heap)
            self.now = time
            if process is None:
                callback(*arguments)
            else:
                process.fire(life, callback, arguments)
            if self.events > EVENTS_MAX:
                raise Violation("too many events: something goes on and on")
            if done is not None and time - looked >= 50 * MS:
                looked = time
                if done():
                    return True
        self.now = max(self.now, end)
        return done is not None and done()

    def clear(self) -> None:
        """Drop all events."""
        self._heap.clear()


class Clock:
    """The monotonic clock of one machine. It may drift and jump forward, but never back."""

    def __init__(self, world: World, offset: int) -> None:
        self._world = world
        self.since = 0  # the true time at which it showed
        self.base = offset  # this many microseconds
        self.rate = 1.0

    def read(self) -> float:
        """The time in seconds."""
        return (self.base + (self._world.now - self.since) * self.rate) / SECOND

    def true_time(self, seconds: float) -> int:
        """The true time at which this clock will show `seconds`."""
        return self.since + int((seconds * SECOND - self.base) / self.rate) + 1

    def change(self, rate: float, jump: int = 0) -> None:
        """Run at `rate` from now on, after a jump of `jump` microseconds."""
        now = self._world.now
        self.base += int((now - self.since) * self.rate) + jump
        self.since = now
        self.rate = rate


class Process:
    """One process of a node. `boot` and its objects run the code of the services."""

    def __init__(self, world: World, name: str, clock: Clock) -> None:
        self.world = world
        self.name = name
        self.clock = clock
        self.label = name.encode()
        self.rng = random.Random(f"{world.seed} {name}")
        world.processes.append(self)
        self.pid = len(world.processes)
        self.life = 0
        self.is_up = False
        self.paused_until = 0
        self.ahead = 0  # how far it has advanced beyond the world's time within this event
        self.waits_ms = 0  # the time-out of its last wait
        self.is_quiet = False  # this turn follows a wait without input
        self.steps_left = -1  # it dies at the last of these steps; negative: it does not
        self.on_end: Callable[[BaseException | None], None] = lambda _why: None
        self.after_event: Callable[[], None] = lambda: None
        self.steps_at_start = -1  # `steps_left` of its next life
        self._busy_until = 0
        self._worked = 0  # processor time, including the work that is still going on
        self._works_until = 0
        self._held: list[tuple[int, Callable[..., None], tuple[Any, ...]]] = []  # events that came during a pause

    def time(self) -> float:
        """Its clock now."""
        clock = self.clock
        return (clock.base + (self.world.now + self.ahead - clock.since) * clock.rate) / SECOND

    @property
    def true_now(self) -> int:
        """The world's time at which its current action takes place."""
        return self.world.now + self.ahead

    def spend(self, duration: int) -> None:
        """Wait for `duration`."""
        self.ahead += duration

    def work(self, duration: int) -> None:
        """Compute for `duration`."""
        self.spend(duration)
        self._worked += duration
        self._works_until = self.true_now

    @property
    def cpu_seconds(self) -> float:
        return (self._worked - max(0, self._works_until - self.world.now)) / SECOND if self.is_up else 0.0

    def step(self) -> None:
        """Called before each action with an outside effect. The process may die here."""
        if self.steps_left > 0:
            self.steps_left -= 1
            if self.steps_left == 0:
                raise Died

    def begin(self, boot: Callable[[], None]) -> None:
        """Start a new life."""
        assert not self.is_up
        self.life += 1
        self.is_up = True
        self.steps_left, self.steps_at_start = self.steps_at_start, -1
        self._busy_until = self._works_until = self.world.now
        self.fire(self.life, boot, ())

    def end(self, why: BaseException | None = None) -> None:
        """End the process and drop all its planned events."""
        if self.is_up:
            self.is_up = False
            self.life += 1
            self.on_end(why)

    def resume(self) -> None:
        """End a pause before its time."""
        self.paused_until = 0
        self._release()

    def _release(self) -> None:
        held, self._held = self._held, []
        for event in held:
            self.world.plan(self.world.now, self, *event)

    def soon(self, delay: int, callback: Callable[..., None], *arguments: Any) -> None:
        """Call `callback` in this process after `delay`, unless it has ended by then."""
        world = self.world
        world.plan(world.now + self.ahead + delay, self, self.life, callback, arguments)

    def at(self, time: int, callback: Callable[..., None], *arguments: Any) -> None:
        self.world.plan(time, self, self.life, callback, arguments)

    def now(self, callback: Callable[..., None], *arguments: Any) -> None:
        """Call `callback` in this process now, or as soon as it is free. Not for calls from within another process."""
        self.fire(self.life, callback, arguments)

    def fire(self, life: int, callback: Callable[..., None], arguments: tuple[Any, ...]) -> None:
        """Run a planned event of this life of the process, unless it has to wait."""
        world = self.world
        now = world.now
        if life != self.life:
            return
        if self.paused_until > now:
            if not self._held:
                world.at(self.paused_until, self._release)
            self._held.append((life, callback, arguments))
            return
        if self._busy_until > now:
            world.plan(self._busy_until, self, life, callback, arguments)
            return
        world.events += 1
        world.trace = crc32(self.label, world.trace ^ now & 0xFFFFFFFF)
        world.process = self
        self.ahead = 0
        try:
            callback(*arguments)
            self.after_event()
        except Violation:
            raise
        except (Died, Exception) as error:  # any reason for an end: `on_end` classifies it
            self.end(error)
        finally:
            self._busy_until = now + self.ahead
            self.ahead = 0
            world.process = None


def below(rng: random.Random, stop: int) -> int:
    """The same number as `rng.randrange(stop)`, but without the check of its arguments."""
    bits = stop.bit_length()
    number = rng.getrandbits(bits)
    while number >= stop:
        number = rng.getrandbits(bits)
    return number


_worlds: list[World] = []


def enter(world: World) -> None:
    """Make this world the operating system of the services."""
    _worlds[:] = [world]


def current() -> Process:
    """The running process."""
    process = _worlds[0].process
    assert process is not None, "no process is running"
    return process
