"""Reports about storage to its neighbours: its position to consensus; auth, space and direct reads to api."""

from __future__ import annotations

from math import inf
from typing import Final

from quorate.storage.machine.state import State
from quorate.wire.identity import AuthState
from quorate.wire.messages import APPLIED_AGAIN_S, SPACE, YES, Kind, Part
from quorate.wire.sockets import Address, Channel, Endpoint

TELL_ENTRIES: Final = 64  # a report is due after so many entries
TELL_SECONDS: Final = 0.02  # or after this time, which is far below an election timeout


class PositionReports:
    """Decides when the connected consensus process learns the applied and the durable index. Pure.

    A report costs as much as ten puts, so it waits for a quiet moment. A busy storage must report too, and an idle one
    repeats its report: consensus takes silence for a standstill, and then gives up the leadership.
    """

    def __init__(self) -> None:
        self.applied_index = 0
        self.durable_index = 0
        self._due_at = -inf

    def take(self, applied_index: int, durable_index: int, now: float, is_quiet: bool) -> bool:
        """Whether to report this position now. If so, it counts as reported."""
        if durable_index == self.durable_index and now < self._due_at:
            if applied_index == self.applied_index:
                return False
            if not is_quiet and applied_index - self.applied_index < TELL_ENTRIES:
                self._due_at = min(self._due_at, now + TELL_SECONDS)
                return False
        self.applied_index, self.durable_index, self._due_at = applied_index, durable_index, now + APPLIED_AGAIN_S
        return True


class WorkerReports:
    """The connections with the api workers, and the facts that these keep about storage."""

    def __init__(self, state: State, endpoint: Endpoint, api_workers: int) -> None:
        self.auth_epoch = state.auth.epoch  # as the workers know it
        self._state = state
        self._endpoint = endpoint
        self._size_bytes = 0  # of the database at the last report
        endpoint.accept(lambda address: self._auth_state if address.part is Part.API else None)
        for number in range(api_workers):  # they connect by themselves, but not again after a restart of storage
            endpoint.connect(Address(Part.API, number), self._auth_state)

    def on_connected(self, worker: Channel, has_direct_reads: bool) -> None:
        """Report everything to a worker."""
        self._size_bytes = 0
        worker.send(Kind.AUTH, self._auth_state())  # auth may have changed since the hello was sent
        if has_direct_reads:
            worker.send(Kind.DIRECT, YES)

    def report_auth(self) -> None:
        """Make the workers drop their cached callers, before any of them receives the answer to the change."""
        self.auth_epoch = self._state.auth.epoch
        self.broadcast(Kind.AUTH, self._auth_state())

    def report_space(self) -> None:
        """Report the space left, if the size has changed."""
        space = self._state.space
        size_bytes = -1 if space.disk_is_full else self._state.database.size_bytes
        if size_bytes != self._size_bytes:
            self._size_bytes = size_bytes
            for channel in self._endpoint.channels.values():
                if channel.peer.part is Part.API and channel.opened:
                    channel.send(Kind.SPACE, SPACE.pack(0 if space.disk_is_full else space.left_bytes))

    def broadcast(self, kind: Kind, body: bytes) -> None:
        """Send a message to all workers."""
        for channel in self._endpoint.channels.values():
            if channel.peer.part is Part.API:
                channel.send(kind, body)

    def _auth_state(self) -> bytes:
        return AuthState(self._state.auth.enabled, self._state.auth.revision).pack()
