"""Fair shares of a worker: a client with many calls at once waits here, and not in front of other clients.

Behind the port everything is first come, first served: the log, the stream to storage, the answers. A call waits there
for all the work that was started before it. So the port bounds the started work, and chooses what starts next.

Each connection has one `Share` for each kind of call. Work is counted in units of a small call. A large request or
answer costs more, and an answer is expected to be as large as the recent ones of its share.

- A share starts calls until it has SHARE_UNITS in progress.
- While a quiet client is present, all shares together start calls only up to CONTENDED_UNITS. Without one, the bound
  would only make batches small. A share is quiet if it had only light calls, one at a time, in its last two periods
  with calls. One period could be the beginning or the end of a flood.
- A light call always starts if its share has nothing else to do.
- Waiting calls start in the order of the work that their shares have received (start-time fair queueing).
- At least CONTENDED_UNITS start in each step of STEP_S. A slow disk, a distant leader or a long list delay answers
  without using the processor, and must not stop the calls behind them.

A bound that follows the measured latency was rejected: it needs the latency of an idle cluster, which a flood hides.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from heapq import heapify, heappop, heappush
from itertools import count
from math import inf
from typing import Final

REQUEST_UNIT_SHIFT: Final = 12  # 4 KiB of a request, which all members store, cost as much as a small call
ANSWER_UNIT_SHIFT: Final = 14  # and so do 16 KiB of an answer
LIGHT_UNITS: Final = 8
CONTENDED_UNITS: Final = 48  # a few milliseconds of work
SHARE_UNITS: Final = 128
STEP_S: Final = 0.01
ANSWER_UNITS_MAX: Final = 10 * CONTENDED_UNITS  # so a call waits for at most ten steps behind a long list
QUIET_S: Final = 15.0  # a quiet client counts for this long; Patroni and the kubelet's probes call every ten seconds
WAIT_S_MAX: Final = 5.0  # etcd's time limit of a request
WAITING_BYTES_MAX: Final = 256 << 20  # of one worker
CALL_BYTES: Final = 1024  # memory of a waiting call, beside its request

# Gets the units of a waiting call, starts it, and passes them to `Shares.finish` at its end. Gets 0 for a refusal.
Begin = Callable[[int], None]


class Share:
    """The calls of one kind on one connection."""

    __slots__ = ("answer_units", "is_busy", "is_used", "served_units", "units", "waiting", "was_light")

    def __init__(self) -> None:
        self.units = 0  # in progress
        self.is_used = False  # since the last review
        self.is_busy = False  # it had a heavy call, or several at once, since the last review
        self.was_light = False  # it was not busy in its last period with calls
        self.answer_units = 0  # expected of the next answer
        self.served_units = 0  # its place in the order of the waiting shares
        self.waiting: deque[tuple[Begin, int, float]] | None = None  # with size and arrival; never empty


class Shares:
    """The shares of one worker, without a clock. While calls wait, call `release` after answers, and `step`."""

    def __init__(self) -> None:
        self.units = 0  # in progress
        self.waiting_calls = 0
        self.delayed_calls = 0  # since the start
        self.refused_calls = 0  # since the start
        self.is_contended = False  # a quiet client is present
        self._quiet_at = -inf  # when one was last seen
        self._waiting_bytes = 0
        self._ahead_units = 0  # started beyond the least that the steps demand; negative while they are owed
        self._served_units = 0  # the place of the share that was served last
        self._order: list[tuple[int, int, Share]] = []  # a heap of the shares with waiting calls
        self._arrivals = count()

    def admit(self, share: Share, request_bytes: int) -> int:
        """Count a call as started, and return its units for `finish`. Returns 0 if it has to wait: call `hold`."""
        units = 1 + (request_bytes >> REQUEST_UNIT_SHIFT) + share.answer_units
        before = share.units
        if before >= SHARE_UNITS or share.waiting is not None:
            return 0
        if before or units > LIGHT_UNITS:
            share.is_busy = True
            if self.is_contended and (self._order or self.units >= CONTENDED_UNITS):
                return 0
        share.is_used = True
        share.units = before + units
        self.units += units
        return units

    def finish(self, share: Share, units: int, answer_bytes: int) -> None:
        """Record the end of a started call."""
        share.units -= units
        self.units -= units
        if answer_bytes >> ANSWER_UNIT_SHIFT or share.answer_units:
            share.answer_units = min(max(answer_bytes >> ANSWER_UNIT_SHIFT, share.answer_units // 2), ANSWER_UNITS_MAX)

    def hold(self, share: Share, request_bytes: int, now: float, begin: Begin) -> None:
        """Keep a call that was not admitted. `begin` is called exactly once."""
        if self._waiting_bytes > WAITING_BYTES_MAX:
            self.refused_calls += 1
            begin(0)
            return
        if share.waiting is None:
            share.waiting = deque()
            share.served_units = max(share.served_units, self._served_units)
            heappush(self._order, (share.served_units, next(self._arrivals), share))
        share.is_busy = True
        share.waiting.append((begin, request_bytes, now))
        self._waiting_bytes += request_bytes + CALL_BYTES
        self.waiting_calls += 1
        self.delayed_calls += 1

    def release(self) -> None:
        """Start the waiting calls that have room, and those that are owed."""
        order, passed = self._order, []
        while order and (self._ahead_units < 0 or not self.is_contended or self.units < CONTENDED_UNITS):
            entry = heappop(order)
            share = entry[2]
            if share.units >= SHARE_UNITS and self._ahead_units >= 0:
                passed.append(entry)
                continue
            begin, request_bytes = self._pop_call(share)
            units = 1 + (request_bytes >> REQUEST_UNIT_SHIFT) + share.answer_units
            self._served_units = max(self._served_units, share.served_units)
            self._ahead_units = min(self._ahead_units + units, ANSWER_UNITS_MAX)
            self.units += units
            share.units += units
            share.served_units += units
            if share.waiting is not None:
                heappush(order, (share.served_units, next(self._arrivals), share))
            begin(units)
        for entry in passed:
            heappush(order, entry)
        self._ahead_units = max(0, self._ahead_units)

    def step(self, now: float) -> None:
        """Refuse the calls that have waited too long, and start the work that is owed. Call it every STEP_S."""
        refused = []
        for _, _, share in self._order:
            while share.waiting is not None and share.waiting[0][2] + WAIT_S_MAX <= now:
                refused.append(self._pop_call(share)[0])
        if refused:
            self._order = [entry for entry in self._order if entry[2].waiting is not None]
            heapify(self._order)
            self.refused_calls += len(refused)
            for begin in refused:
                begin(0)
        self._ahead_units -= CONTENDED_UNITS
        self.release()

    def note_quiet(self, now: float) -> None:
        """Record a client without a share. A client of the HTTP APIs counts as quiet."""
        self._quiet_at = now
        self.is_contended = True

    def review(self, shares: Iterable[Share], now: float) -> None:
        """End a period of all shares, and decide whether a quiet client is present."""
        for share in shares:
            if share.is_used or share.is_busy:
                if share.was_light and not share.is_busy:
                    self._quiet_at = now
                share.was_light = not share.is_busy
                share.is_used = share.is_busy = False
        self.is_contended = now < self._quiet_at + QUIET_S

    def _pop_call(self, share: Share) -> tuple[Begin, int]:
        assert share.waiting, "only shares with waiting calls are in the order"
        begin, request_bytes, _ = share.waiting.popleft()
        if not share.waiting:
            share.waiting = None
        self._waiting_bytes -= request_bytes + CALL_BYTES
        self.waiting_calls -= 1
        return begin, request_bytes
