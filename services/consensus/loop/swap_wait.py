"""The wait of a member that has converted etcd's files, until a majority has done the same (ADR 17).

Such a member starts no election, not even a pre-vote, whose refusal could raise its term. So it has promised nothing,
and can go back to etcd.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from quorate.consensus.loop.replica import Replica
from quorate.consensus.raft.messages import NOBODY
from quorate.node import logs
from quorate.node.places import SWAPPED

log = logs.named("bootstrap")


class SwapWait:
    """`problem` is a sentence for the operator while the member waits, and empty otherwise."""

    def __init__(self, replica: Replica, directory: Path) -> None:
        self.problem = ""
        self._replica = replica
        self._mark = directory / SWAPPED
        self._is_over = not self._mark.exists()

    def must_wait(self) -> bool:
        """Whether too few voters are connected. The wait ends for good with the first leader."""
        if self._is_over:
            return False
        replica = self._replica
        voters = replica.core.conf_state.voters
        count = sum(voter == replica.id or replica.network.level_of(voter) is not None for voter in voters)
        problem = ""
        if replica.core.leader_id != NOBODY:
            self._is_over = True
            with suppress(OSError):  # the next start tries again
                self._mark.unlink()
        elif count <= len(voters) // 2:
            verb = "runs" if count == 1 else "run"
            problem = f"quorate: {count} of {len(voters)} members {verb} Quorate; swap another"
        if problem and problem != self.problem:
            log.warn(problem)
        self.problem = problem
        return bool(problem)
