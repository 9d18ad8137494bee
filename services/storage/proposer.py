"""The commands that storage proposes itself: expired leases and keys, alarms, compactions and comparisons of data.

Nobody waits for an answer to these commands, and a proposal may get lost. If its reason still holds, it is repeated.

A leader that was cut off or suspended may have been replaced without knowing it, and no holder could renew a lease
through it. So a lease expires only if a quorum confirmed this leader after the lease was overdue (etcd's
ensureLeadership): the loop sends a read of its own through consensus and calls `confirm` when the answer arrives.
The answer may take any time. The proposal is valid only in this leader's term (`OwnRequests`).
"""

from __future__ import annotations

from typing import Final

from quorate.node.logs import Log
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2
from quorate.storage.machine.apply import CHECKPOINT, EXPIRE
from quorate.storage.machine.corruption import REPORT, Corruption
from quorate.storage.machine.headers import Headers
from quorate.storage.machine.state import State
from quorate.storage.mvcc.auto_compaction import Policy, policy
from quorate.storage.reads.readers import Readers
from quorate.storage.reads.scans import Task
from quorate.wire import system
from quorate.wire.messages import (
    COMMANDS_MAX,
    STORAGE_WORKER,
    TERM_BITS,
    Chunk,
    Kind,
    Op,
    Origin,
    pack_chunk,
    pack_command,
    stamp,
    term_mark,
)
from quorate.wire.sockets import Channel
from quorate.wire.v2 import V2Method, V2Request

LEASE_CHECK_S: Final = 0.5
LEASES_AT_ONCE: Final = 500  # etcd's rate: a thousand expiries a second
CHECKPOINTS_AT_ONCE: Final = 1000  # leases in one command, as in etcd
CONFIRMATIONS_MAX: Final = 1_000  # eight minutes of them; consensus refuses a read long before


class Proposer:
    """Called in every turn of the loop. Remembers its recent proposals."""

    def __init__(
        self, state: State, compaction: Policy, corruption: Corruption, log: Log, *, checkpoints_leases: bool = False
    ) -> None:
        self._reports: list[bytes] = []  # hashes of this member's data, to be proposed
        self.wants_confirmation = False  # leases are overdue: ask a quorum whether this member leads
        self._checkpoints_leases = checkpoints_leases
        self._confirmed_at: float | None = None
        self._state = state
        self._compaction = compaction
        self._corruption = corruption
        self._log = log
        self._next_check = 0.0

    @classmethod
    def configured(cls, state: State, config: Config, log: Log) -> Proposer:
        """A proposer with the node's schedules. Restored members compare their data: their files may have differed."""
        compaction_ms = config.compact_hash_check_time if config.feature_enabled("CompactHashCheck") else 0
        is_unsure = config.feature_enabled("InitialCorruptCheck")  # otherwise a difference raises the lasting alarm
        wants_initial = is_unsure or state.lineage.current.is_restored
        corruption = Corruption(
            config.corrupt_check_time / 1000, compaction_ms / 1000, wants_initial, state.now, is_unsure
        )
        compaction = policy(config.auto_compaction_mode, config.auto_compaction_retention, state.now)
        return cls(state, compaction, corruption, log, checkpoints_leases=config.feature_enabled("LeaseCheckpoint"))

    def confirm(self, requested_at: float) -> None:
        """A quorum confirmed the leader after `requested_at`."""
        self._confirmed_at = requested_at

    def expiries(self, is_leader: bool) -> list[bytes]:
        """The commands that end the leases which were overdue before the last confirmation."""
        confirmed_at, self._confirmed_at = self._confirmed_at, None
        if confirmed_at is None or not is_leader:
            return []
        overdue = self._state.lessor.overdue(confirmed_at, LEASES_AT_ONCE)
        return self._stamped(
            [pack_command(Op.LEASE_EXPIRE, EXPIRE.pack(lease.lease_id, lease.renewed_index)) for lease in overdue]
        )

    def commands(self, now: float, is_leader: bool) -> list[bytes]:
        """The other commands to propose now. `is_leader` is true once all entries of earlier terms were applied."""
        commands: list[bytes] = []
        if now >= self._next_check:
            self._next_check = now + LEASE_CHECK_S
            if is_leader:
                if self._state.lessor.has_overdue(now):
                    self.wants_confirmation = True
                if self._checkpoints_leases:
                    self._checkpoint_leases(now, commands)
                self._expire_v2_keys(commands)
            self._compact(now, is_leader, commands)
            self._check_data(now, is_leader, commands)
        if self._reports:
            commands += [pack_command(Op.CORRUPT_REPORT, report) for report in self._reports]
            self._reports.clear()
        state = self._state
        if (state.space.wants_alarm or state.alarms.active) and state.space.alarm_is_due(now):
            commands.append(alarm(rpc_pb2.NOSPACE, state.headers.member_id))
        return self._stamped(commands)

    def begin_checks(self, checks: list[tuple[int, int, int]], reports: list[bytes], readers: Readers) -> None:
        """Hash this member's history for each applied check, to be proposed later, and pass the applied reports on."""
        for index, revision, compact_revision in checks:
            self._corruption.begun(index, self._state.now)
            readers.submit(self._reports.append, self._hash_task(index, revision, compact_revision))
        for body in reports:
            self._corruption.report(body, self._state.now)

    def _hash_task(self, index: int, revision: int, compact_revision: int) -> Task:
        member_id, hashes = self._state.headers.member_id, self._state.hashes
        return Task(
            max(0, compact_revision), lambda: REPORT.pack(index, member_id, hashes.up_to(revision, compact_revision))
        )

    def _stamped(self, commands: list[bytes]) -> list[bytes]:
        if commands and self._state.store.moments.is_on:
            commands[0] = stamp(system.clock.time()) + commands[0]
        return commands

    def _expire_v2_keys(self, commands: list[bytes]) -> None:
        """Keys of the v2 API expire at a time of day. So a proposal of a replaced leader does no harm."""
        time_ns = int(system.clock.time() * 1e9)
        if self._state.v2.expiry.first(time_ns) is not None and not self._state.alarms.is_corrupt:
            commands.append(pack_command(Op.V2, V2Request(V2Method.SYNC, b"", time_ns=time_ns).pack()))

    def _checkpoint_leases(self, now: float, commands: list[bytes]) -> None:
        if long_ones := self._state.lessor.checkpoints(now, CHECKPOINTS_AT_ONCE):
            body = b"".join(CHECKPOINT.pack(*each) for each in long_ones)
            commands.append(pack_command(Op.LEASE_CHECKPOINT, body))

    def _compact(self, now: float, is_leader: bool, commands: list[bytes]) -> None:
        store = self._state.store
        revision = self._compaction.due(now, store.revision, store.compact_revision, is_leader)
        if revision:
            self._log.info("starting auto compaction", revision=revision)
            commands.append(pack_command(Op.COMPACT, rpc_pb2.CompactionRequest(revision=revision).SerializeToString()))

    def _check_data(self, now: float, is_leader: bool, commands: list[bytes]) -> None:
        corruption = self._corruption
        if corruption.is_due(now, self._state.store.compact_revision, is_leader):
            commands.append(pack_command(Op.CORRUPT_CHECK, b""))
        verdict = corruption.verdict(now)
        if verdict is None:
            return
        own_id = self._state.headers.member_id
        if corruption.is_unsure and own_id in verdict[1]:
            raise OperatorError(f"{own_id:x} found data inconsistency with peers")
        corruption.on_verified()
        for member_id in verdict[1]:
            self._log.error("found data inconsistency with peers", remote_member_id=f"{member_id:x}")
            if is_leader:
                commands.append(alarm(rpc_pb2.CORRUPT, member_id))


def alarm(kind: rpc_pb2.AlarmType.ValueType, member_id: int) -> bytes:
    """The command that activates an alarm."""
    request = rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=member_id, alarm=kind)
    return pack_command(Op.ALARM, request.SerializeToString())


class OwnRequests:
    """Sends the proposer's commands through consensus, like an api worker. `incarnation` identifies this run."""

    def __init__(self, proposer: Proposer, headers: Headers, incarnation: int, consensus: Channel) -> None:
        self._proposer = proposer
        self._headers = headers
        self._incarnation = incarnation
        self._consensus = consensus
        self._chunks = 0
        self._confirmations: dict[int, float] = {}  # open ones to the quorum: the time of each, by chunk number

    def send(self, now: float, leading_term: int) -> None:
        """Send what is due. `leading_term` is 0 unless this member leads and has applied all entries of earlier terms.

        A new leader restarts the time of all leases, so their expiry must not be proposed in a later term.
        """
        proposer, is_leader = self._proposer, bool(leading_term)
        if expiries := proposer.expiries(is_leader):
            self._consensus.send(Kind.PROPOSE, self._chunk(expiries, leading_term))
        if commands := proposer.commands(now, is_leader):
            self._consensus.send(Kind.PROPOSE, self._chunk(commands))
        if proposer.wants_confirmation:
            proposer.wants_confirmation = False
            self._consensus.send(Kind.READ, self._chunk([]))
            self._confirmations[self._chunks] = now
            if len(self._confirmations) > CONFIRMATIONS_MAX:
                del self._confirmations[next(iter(self._confirmations))]

    def answered(self, chunk: Chunk) -> None:
        """Process the answer to a read: a quorum confirmed the leader after the read was sent."""
        if chunk.origin.incarnation == self._incarnation and chunk.number in self._confirmations:
            self._proposer.confirm(self._confirmations.pop(chunk.number))

    def _chunk(self, commands: list[bytes], only_in_term: int = 0) -> bytes:
        assert len(commands) <= COMMANDS_MAX
        self._chunks = (self._chunks + 1) & ~TERM_BITS
        origin = Origin(self._headers.member_id, self._incarnation, STORAGE_WORKER)
        return pack_chunk(origin, term_mark(only_in_term) | self._chunks, commands)
