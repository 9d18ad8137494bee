"""The commands that storage proposes itself: expired leases and keys, alarms, compactions and comparisons of data.

Nobody waits for an answer to these commands, and a proposal may get lost. If its reason still holds, it is repeated.

A leader that was cut off or suspended may have been replaced without knowing it, and no holder could renew a lease
through it. So a lease expires only if a quorum confirmed this leader after the lease was overdue (etcd's
ensureLeadership): the loop sends a read of its own through consensus and calls `confirm` when the answer arrives.
The answer may take any time. The proposal is valid only in this leader's term (`own_requests`).
"""

from __future__ import annotations

from typing import Final

from quorate.node.logs import Log
from quorate.node.process.lifecycle import OperatorError
from quorate.proto import rpc_pb2
from quorate.storage.machine.apply import CHECKPOINT, EXPIRE, Applier
from quorate.storage.machine.corruption import Corruption
from quorate.storage.mvcc.auto_compaction import Policy
from quorate.wire import system
from quorate.wire.messages import Op, pack_command
from quorate.wire.stamps import stamp
from quorate.wire.v2 import Method, Request

LEASE_CHECK_SECONDS: Final = 0.5
LEASES_AT_ONCE: Final = 500  # etcd's rate: a thousand expiries a second
CHECKPOINTS_AT_ONCE: Final = 1000  # leases in one command, as in etcd
ALARM_RETRY_SECONDS: Final = 7.0


class Proposer:
    """Called in every turn of the loop. Remembers its recent proposals."""

    def __init__(
        self,
        applier: Applier,
        compaction: Policy,
        corruption: Corruption,
        log: Log,
        *,
        checkpoints_leases: bool = False,
    ) -> None:
        self.reports: list[bytes] = []  # hashes of this member's data, to be proposed
        self.wants_confirmation = False  # leases are overdue: ask a quorum whether this member leads
        self._checkpoints_leases = checkpoints_leases
        self._confirmed_at: float | None = None
        self._applier = applier
        self._compaction = compaction
        self._corruption = corruption
        self._log = log
        self._next_check = 0.0
        self._space_alarm_proposed = -ALARM_RETRY_SECONDS

    def confirm(self, asked_at: float) -> None:
        """A quorum confirmed the leader after `asked_at`."""
        self._confirmed_at = asked_at

    def expiries(self, is_leader: bool) -> list[bytes]:
        """The commands that end the leases which were overdue before the last confirmation."""
        confirmed_at, self._confirmed_at = self._confirmed_at, None
        if confirmed_at is None or not is_leader:
            return []
        overdue = self._applier.lessor.overdue(confirmed_at, LEASES_AT_ONCE)
        return self._stamped(
            [pack_command(Op.LEASE_EXPIRE, EXPIRE.pack(lease.lease_id, lease.renewed_index)) for lease in overdue]
        )

    def commands(self, now: float, is_leader: bool) -> list[bytes]:
        """The other commands to propose now. `is_leader` is true once all entries of earlier terms were applied."""
        commands: list[bytes] = []
        if now >= self._next_check:
            self._next_check = now + LEASE_CHECK_SECONDS
            if is_leader:
                if self._applier.lessor.has_overdue(now):
                    self.wants_confirmation = True
                if self._checkpoints_leases:
                    self._checkpoint_leases(now, commands)
                self._expire_v2_keys(commands)
            self._compact(now, is_leader, commands)
            self._check_data(now, is_leader, commands)
        if self.reports:
            commands += [pack_command(Op.CORRUPT_REPORT, report) for report in self.reports]
            self.reports.clear()
        if self._applier.wants_space_alarm or self._applier.alarms.active:
            self._raise_space_alarm(now, commands)
        return self._stamped(commands)

    def _stamped(self, commands: list[bytes]) -> list[bytes]:
        if commands and self._applier.store.moments.is_on:
            commands[0] = stamp(system.clock.time()) + commands[0]
        return commands

    def _expire_v2_keys(self, commands: list[bytes]) -> None:
        """Keys of the v2 API expire at a time of day. So a proposal of a replaced leader does no harm."""
        time_ns = int(system.clock.time() * 1e9)
        if self._applier.v2_store.expiry.first(time_ns) is not None and not self._applier.alarms.is_corrupt:
            commands.append(pack_command(Op.V2, Request(Method.SYNC, b"", time_ns=time_ns).pack()))

    def _checkpoint_leases(self, now: float, commands: list[bytes]) -> None:
        if long_ones := self._applier.lessor.checkpoints(now, CHECKPOINTS_AT_ONCE):
            body = b"".join(CHECKPOINT.pack(*each) for each in long_ones)
            commands.append(pack_command(Op.LEASE_CHECKPOINT, body))

    def _compact(self, now: float, is_leader: bool, commands: list[bytes]) -> None:
        store = self._applier.store
        revision = self._compaction.due(now, store.revision, store.compact_revision, is_leader)
        if revision:
            self._log.info("starting auto compaction", revision=revision)
            commands.append(pack_command(Op.COMPACT, rpc_pb2.CompactionRequest(revision=revision).SerializeToString()))

    def _check_data(self, now: float, is_leader: bool, commands: list[bytes]) -> None:
        corruption = self._corruption
        if corruption.is_due(now, self._applier.store.compact_revision, is_leader):
            commands.append(pack_command(Op.CORRUPT_CHECK, b""))
        verdict = corruption.verdict(now)
        if verdict is None:
            return
        own_id = self._applier.headers.member_id
        if corruption.is_unsure and own_id in verdict[1]:
            raise OperatorError(f"{own_id:x} found data inconsistency with peers")
        corruption.is_unsure = False
        for member_id in verdict[1]:
            self._log.error("found data inconsistency with peers", remote_member_id=f"{member_id:x}")
            if is_leader:
                commands.append(alarm(rpc_pb2.CORRUPT, member_id))

    def _raise_space_alarm(self, now: float, commands: list[bytes]) -> None:
        applier = self._applier
        if applier.space_alarm_is_on:
            applier.wants_space_alarm = False
            self._space_alarm_proposed = -ALARM_RETRY_SECONDS  # it was not lost: the next may follow at once
        elif applier.wants_space_alarm and now - self._space_alarm_proposed >= ALARM_RETRY_SECONDS:
            applier.wants_space_alarm = False
            self._space_alarm_proposed = now
            commands.append(alarm(rpc_pb2.NOSPACE, applier.headers.member_id))


def alarm(kind: rpc_pb2.AlarmType.ValueType, member_id: int) -> bytes:
    """The command that activates an alarm."""
    request = rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=member_id, alarm=kind)
    return pack_command(Op.ALARM, request.SerializeToString())
