"""Cluster calls: member list, status, leader transfer, membership changes, limits of users.

Only the leader checks and proposes a change. Another member forwards the call to the leader and returns the answer. A
call that has to wait registers a condition. Conditions are checked at every tick and whenever the membership changes,
until the call times out.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from google.protobuf.message import DecodeError, Message
from google.protobuf.wrappers_pb2 import StringValue

from quorate.consensus.cluster.attributes import LevelWatch
from quorate.consensus.cluster.handover import transfer_leadership
from quorate.consensus.loop.reads import DirectReads, Reads
from quorate.consensus.loop.replica import Replica
from quorate.consensus.members import membership as format_of
from quorate.consensus.members.membership import Member, Membership, derive_member_id
from quorate.consensus.members.rules import Rules, check_add, check_remove, check_urls_free, checked_urls
from quorate.consensus.peers.frames import CallReply, ForwardedCall
from quorate.consensus.raft.messages import NOBODY, ConfChange, ConfChangeKind, EntryKind, Refusal
from quorate.node import logs
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors, levels, limits, system
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import CLUSTER_CALL, CLUSTER_REPLY, ClusterOp, Kind
from quorate.wire.sockets import Channel

log = logs.named("cluster")

ACTIVE_S: Final = 5.0  # etcd's HealthInterval: a member counts as healthy after this time of connection
INDEX_BYTES: Final = 8  # little-endian lowest log index that a requested snapshot must reach
READY_SHARE: Final = 0.9  # share of the leader's log that a learner must have before it may vote
WAITING_MAX: Final = 10_000
_OPS: Final = frozenset(ClusterOp)

Answer = Callable[[Message | EtcdError], None]


class PendingCall(NamedTuple):
    """A waiting call. `check` returns True after it has answered the call."""

    check: Callable[[], bool]
    answer: Answer
    deadline: float
    late: EtcdError


class Reports(NamedTuple):
    """The other parts of the member, as far as the answers to calls need them."""

    applied_index: Callable[[], int]
    problems: Callable[[], list[str]]  # for the status
    traffic: Callable[[], str]  # JSON for the v2 API
    send_snapshot: Callable[[int, int], None]  # to a member, not older than an index


class Promotions:
    """Counts the results of learner promotions on this member while it leads."""

    def __init__(self) -> None:
        self.succeeded = 0
        self.failed: Counter[str] = Counter()  # by error text

    def counting(self, answer: Answer) -> Answer:
        """Wrap `answer` so that its result is counted."""

        def counted(outcome: Message | EtcdError) -> None:
            if isinstance(outcome, EtcdError):
                self.failed[outcome.text] += 1
            else:
                self.succeeded += 1
            answer(outcome)

        return counted


class ClusterCalls:
    """Answers CLUSTER_CALLs of the api workers, and calls forwarded by other members."""

    def __init__(
        self,
        replica: Replica,
        rules: Rules,
        gate: LevelWatch,
        reads: Reads,
        direct_reads: DirectReads,
        reports: Reports,
    ) -> None:
        self.promotions = Promotions()
        self._replica = replica
        self._rules = rules
        self._gate = gate
        self._reads = reads
        self._direct_reads = direct_reads
        self._reports = reports
        self._waiting: list[PendingCall] = []
        self._passed_on: dict[int, tuple[Answer, float]] = {}
        self._number = replica.first_number  # unique, as an old answer may arrive after a restart

    # --- coming in ---

    def on_call(self, channel: Channel, body: bytes) -> None:
        """Handle a call of an api worker."""
        number, op = CLUSTER_CALL.unpack_from(body)

        def answer(outcome: Message | EtcdError) -> None:
            if isinstance(outcome, EtcdError):
                channel.send(Kind.CLUSTER_REPLY, CLUSTER_REPLY.pack(number, outcome.id), outcome.text.encode())
            else:
                packed = outcome.SerializeToString()
                channel.send(Kind.CLUSTER_REPLY, CLUSTER_REPLY.pack(number, 0), packed)
            self._replica.schedule()

        self.perform(ClusterOp(op), body[CLUSTER_CALL.size :], answer)

    def on_peer_call(self, message: ForwardedCall | CallReply) -> None:
        """Handle a call forwarded by another member, or the answer to a call forwarded by this one."""
        replica = self._replica
        if isinstance(message, CallReply):
            answer, _ = self._passed_on.pop(message.number, (None, 0.0))
            if answer is not None:
                answer(self._received(message))
            return

        def reply(outcome: Message | EtcdError) -> None:
            if isinstance(outcome, EtcdError):
                error_id, body = outcome.id, b""
            else:
                error_id, body = 0, outcome.SerializeToString()
            replica.network.send(
                CallReply(replica.id, message.from_id, replica.core.term, message.number, error_id, body)
            )
            replica.schedule()

        if message.op == ClusterOp.SNAPSHOT:
            if replica.is_leader:
                log.info("a member needs an image", member_id=f"{message.from_id:x}")
                self._reports.send_snapshot(message.from_id, int.from_bytes(message.body[:INDEX_BYTES], "little"))
        elif message.op not in _OPS or message.op == ClusterOp.LIMIT:
            reply(errors.MALFORMED_REQUEST)
        elif replica.is_leader:
            self.perform(ClusterOp(message.op), message.body, reply)
        else:
            reply(errors.NOT_LEADER)

    def _received(self, reply: CallReply) -> Message | EtcdError:
        try:
            if reply.error_id:
                return errors.by_id(reply.error_id)
            response = rpc.MemberAddResponse.FromString(reply.body)  # has all fields of the other answers
        except (KeyError, DecodeError):
            return errors.MALFORMED_REQUEST
        response.header.member_id = self._replica.id
        return response

    def perform(self, op: ClusterOp, body: bytes, answer: Answer) -> None:
        """Execute a call here or on the leader. `answer` is called in the loop, at once or later."""
        try:
            self._dispatch(op, body, answer)
        except CallFailed as failed:
            answer(failed.error)
        except DecodeError:
            answer(errors.MALFORMED_REQUEST)

    def _dispatch(self, op: ClusterOp, body: bytes, answer: Answer) -> None:
        match op:
            case ClusterOp.MEMBER_LIST:
                self._member_list(rpc.MemberListRequest.FromString(body), answer)
            case ClusterOp.STATUS:
                answer(self._status())
            case ClusterOp.MOVE_LEADER:
                self._move_leader(rpc.MoveLeaderRequest.FromString(body).targetID, answer)
            case ClusterOp.VERSION:
                answer(rpc.DowngradeResponse(version=self._replica.membership.cluster_version))
            case ClusterOp.SNAPSHOT | ClusterOp.CLIENTS:
                answer(errors.MALFORMED_REQUEST)
            case ClusterOp.TRAFFIC:
                answer(StringValue(value=self._reports.traffic()))
            case ClusterOp.LEVEL:
                self._raise_level(body, answer)
            case ClusterOp.LIMIT:
                self._change_limit(body, answer)
            case ClusterOp.DOWNGRADE:
                answer(self._downgrade(rpc.DowngradeRequest.FromString(body)))
            case _:
                self._change(op, body, answer)

    # --- questions ---

    def header(self) -> rpc.ResponseHeader:
        """The header of etcd's cluster calls, which has no revision."""
        replica = self._replica
        return rpc.ResponseHeader(
            cluster_id=replica.membership.cluster_id, member_id=replica.id, raft_term=replica.core.term
        )

    def _member_list(self, request: rpc.MemberListRequest, answer: Answer) -> None:
        def reply() -> None:
            answer(rpc.MemberListResponse(header=self.header(), members=self._members()))

        if request.linearizable:
            self._reads.when_current(reply, system.clock.monotonic())
            self._replica.schedule()
        else:
            reply()

    def _members(self) -> list[rpc.Member]:
        return [as_proto(member) for member in self._replica.membership.ordered()]

    def _status(self) -> rpc.StatusResponse:
        replica = self._replica
        core = replica.core
        own = replica.own
        return rpc.StatusResponse(
            header=self.header(),
            leader=core.leader_id,
            raftIndex=core.commit_index,
            raftTerm=core.term,
            raftAppliedIndex=self._reports.applied_index(),
            isLearner=own is not None and own.is_learner,
            storageVersion=replica.membership.cluster_version,  # etcd migrates the storage with the cluster
            errors=([errors.NO_LEADER.text] if core.leader_id == NOBODY else []) + self._reports.problems(),
        )

    def _downgrade(self, request: rpc.DowngradeRequest) -> rpc.DowngradeResponse:
        """Refuse a downgrade, as there is no older version. CANCEL without a downgrade in progress succeeds, as in
        etcd.
        """
        actions = rpc.DowngradeRequest.DowngradeAction
        version = self._replica.membership.cluster_version
        if request.action == actions.CANCEL:
            return rpc.DowngradeResponse(header=self.header(), version=".".join(version.split(".")[:2]))
        if request.action not in actions.values():
            raise CallFailed(errors.UNKNOWN_METHOD)
        if request.action == actions.ENABLE:
            log.warn("reject downgrade request", error="there is no older storage version")
        parts = request.version.split(".")
        if len(parts) < 2 or not all(part.isdigit() for part in parts):
            raise CallFailed(errors.WRONG_DOWNGRADE_VERSION_FORMAT)
        if not version:
            raise CallFailed(errors.CLUSTER_VERSION_UNAVAILABLE)
        raise CallFailed(errors.INVALID_DOWNGRADE_TARGET_VERSION)

    def _change_limit(self, body: bytes, answer: Answer) -> None:
        """Propose the limit of one user, and answer when this member has applied it. The worker has raised the level.

        The present limits are read behind a read index: outdated ones could equal the wanted one.
        """
        replica = self._replica
        ((user, wanted),) = limits.unpack(body).items()

        def is_changed() -> bool:
            done = replica.membership.limits.get(user, limits.NO_LIMIT) == wanted
            if done:
                answer(StringValue())
            return done

        def propose() -> None:
            present = replica.membership.limits
            if user not in present and wanted == limits.NO_LIMIT:
                answer(errors.LIMIT_NOT_FOUND)
            elif user not in present and len(present) >= limits.LIMITS_MAX:
                answer(errors.TOO_MANY_LIMITS)
            elif is_changed():
                return
            elif (refusal := replica.core.propose(body, kind=EntryKind.ATTR)) is not None:
                answer(errors.NO_LEADER if refusal is Refusal.NO_LEADER else errors.TOO_MANY_REQUESTS)
            else:
                self._wait(is_changed, answer, replica.times.request_s, errors.TIMEOUT)

        self._reads.when_current(propose, system.clock.monotonic())
        replica.schedule()

    # --- the leader ---

    def _raise_level(self, body: bytes, answer: Answer) -> None:
        """Allow the features of a level, if all members know them. See `wire.levels`."""
        replica = self._replica
        wanted = int.from_bytes(body, "little")

        def is_raised() -> bool:
            done = replica.membership.level.number >= wanted
            if done:
                answer(rpc.MemberListResponse(header=self.header()))
            return done

        if is_raised():
            return
        if objection := self._gate.objection(wanted):
            raise CallFailed(replace(errors.TOO_OLD_MEMBER, text=objection))
        if not replica.is_leader:
            self._pass_on(ClusterOp.LEVEL, body, answer)
            return
        if replica.core.propose(levels.pack(wanted), kind=EntryKind.ATTR) is not None:
            raise CallFailed(errors.TOO_MANY_REQUESTS)
        self._wait(is_raised, answer, replica.times.request_s, errors.TIMEOUT)

    def _move_leader(self, target: int, answer: Answer) -> None:
        replica = self._replica
        core = replica.core
        if not self._replica.is_leader:
            raise CallFailed(errors.NOT_LEADER)
        member = replica.membership.members.get(target)
        if member is None or member.is_learner:
            raise CallFailed(errors.BAD_LEADER_TRANSFEREE)
        if target != replica.id and not transfer_leadership(replica, target):
            raise CallFailed(errors.BAD_LEADER_TRANSFEREE)

        def moved() -> bool:
            if core.leader_id == target:
                log.info("leadership transfer finished", leader=f"{target:x}")
                answer(rpc.MoveLeaderResponse(header=self.header()))
            return core.leader_id == target

        self._wait(moved, answer, replica.times.election_s * 2, errors.TIMEOUT_LEADER_TRANSFER)

    # --- changes ---

    def _change(self, op: ClusterOp, body: bytes, answer: Answer) -> None:
        if not self._replica.is_leader:
            self._pass_on(op, body, answer)
            return
        match op:
            case ClusterOp.MEMBER_ADD:
                self._add(rpc.MemberAddRequest.FromString(body), answer)
            case ClusterOp.MEMBER_REMOVE:
                self._remove(rpc.MemberRemoveRequest.FromString(body).ID, answer)
            case ClusterOp.MEMBER_UPDATE:
                self._update(rpc.MemberUpdateRequest.FromString(body), answer)
            case _:
                counted = self.promotions.counting(answer)
                try:
                    self._promote(rpc.MemberPromoteRequest.FromString(body).ID, counted)
                except CallFailed as failed:
                    counted(failed.error)

    def _pass_on(self, op: ClusterOp, body: bytes, answer: Answer) -> None:
        replica = self._replica

        def try_now() -> bool:
            core = replica.core
            if replica.is_leader:
                self.perform(op, body, answer)
                return True
            if core.leader_id == NOBODY:
                return False
            self._number += 1
            deadline = system.clock.monotonic() + replica.times.request_s
            self._passed_on[self._number] = (answer, deadline)
            replica.network.send(ForwardedCall(replica.id, core.leader_id, core.term, self._number, op, body))
            replica.schedule()
            return True

        if not try_now():
            self._wait(try_now, answer, replica.times.request_s, errors.TIMEOUT)

    def _add(self, request: rpc.MemberAddRequest, answer: Answer) -> None:
        urls = checked_urls(request.peerURLs)
        member_id = derive_member_id(urls, "", int(system.clock.time()))

        def check(now: Membership) -> None:
            check_add(now, urls, request.isLearner, self._rules, self.active_members())
            if member_id in now.members or member_id in now.removed:
                raise CallFailed(errors.MEMBER_EXIST)

        membership = self._replica.membership
        # With a second voter no entry is committed until that member runs, not even the one that adds it. So the
        # member gets its vote when it has the log, and the caller gets its answer at once, as from etcd.
        is_joining = not request.isLearner and len(membership.conf.voters) == 1
        newcomer = Member(member_id, tuple(sorted(urls)), is_learner=request.isLearner, is_joining=is_joining)
        has_vote = not request.isLearner and not is_joining
        kind = ConfChangeKind.ADD_VOTER if has_vote else ConfChangeKind.ADD_LEARNER

        def is_in(now: Membership) -> bool:
            return member_id in now.members

        def response() -> Message:
            return rpc.MemberAddResponse(header=self.header(), member=as_proto(newcomer), members=self._members())

        context = format_of.pack_newcomer(newcomer)
        self.change_conf([ConfChange(kind, member_id)], context, is_in, response, answer, check)

    def _remove(self, member_id: int, answer: Answer) -> None:
        def check(now: Membership) -> None:
            check_remove(now, member_id, self._rules, self.active_members())

        def is_out(now: Membership) -> bool:
            return member_id not in now.members

        def response() -> Message:
            return rpc.MemberRemoveResponse(header=self.header(), members=self._members())

        self.change_conf([ConfChange(ConfChangeKind.REMOVE, member_id)], b"", is_out, response, answer, check)

    def _promote(self, member_id: int, answer: Answer) -> None:
        def check(now: Membership) -> None:
            member = now.members.get(member_id)
            if member is None:
                raise CallFailed(errors.MEMBER_NOT_FOUND)
            if not member.is_learner:
                raise CallFailed(errors.MEMBER_NOT_LEARNER)
            if not self._may_vote(member_id):
                raise CallFailed(errors.LEARNER_NOT_READY)

        def votes(now: Membership) -> bool:
            return member_id in now.members and not now.members[member_id].is_learner

        def response() -> Message:
            return rpc.MemberPromoteResponse(header=self.header(), members=self._members())

        self.change_conf([ConfChange(ConfChangeKind.ADD_VOTER, member_id)], b"", votes, response, answer, check)

    def _may_vote(self, member_id: int) -> bool:
        """True if the member has nearly the whole log, and the leader has reached it at its peer URL.

        The log also arrives on streams that the member opened. Two voters with wrong URLs could not reach each other.
        """
        core = self._replica.core
        progress = core.progress()
        match_index = progress[member_id].match_index if member_id in progress else 0
        return match_index >= core.last_index * READY_SHARE and self._replica.network.has_reached(member_id)

    def _give_votes(self) -> None:
        """Promote joining members that have the log, one at a time. Does nothing unless this member leads."""
        core = self._replica.core
        if not self._replica.is_leader:
            return
        for member in self._replica.membership.members.values():
            if member.is_joining and self._may_vote(member.id):
                if core.propose_conf_change([ConfChange(ConfChangeKind.ADD_VOTER, member.id)]) is None:
                    log.info("a member that was added has the log and gets its vote", member_id=f"{member.id:x}")
                    self._replica.schedule()
                return

    def _update(self, request: rpc.MemberUpdateRequest, answer: Answer) -> None:
        replica = self._replica
        member_id, urls = request.ID, tuple(request.peerURLs)
        if member_id not in replica.membership.members:
            raise CallFailed(errors.MEMBER_NOT_FOUND)
        check_urls_free(replica.membership, urls, member_id)
        if replica.core.propose(format_of.pack_peer_urls(member_id, urls), kind=EntryKind.ATTR) is not None:
            raise CallFailed(errors.TOO_MANY_REQUESTS)
        replica.schedule()

        def is_updated() -> bool:
            member = replica.membership.members.get(member_id)
            done = member is None or member.peer_urls == urls
            if done:
                answer(rpc.MemberUpdateResponse(header=self.header(), members=self._members()))
            return done

        self._wait(is_updated, answer, replica.times.request_s, errors.TIMEOUT)

    def change_conf(
        self,
        changes: Sequence[ConfChange],
        context: bytes,
        is_done: Callable[[Membership], bool],
        response: Callable[[], Message],
        answer: Answer,
        check: Callable[[Membership], None] = lambda _now: None,
    ) -> None:
        """Propose a change when the previous one is finished, and answer the call when this one is.

        `check` raises CallFailed if the change is not allowed. It is called again while the call waits, because the
        previous change can alter the result.
        """
        replica = self._replica
        proposed = False

        def advance() -> bool:
            nonlocal proposed
            if proposed:
                done = is_done(replica.membership) and not replica.membership.conf.is_joint
                if done:
                    answer(response())
                return done
            try:
                check(replica.membership)
            except CallFailed as failed:
                answer(failed.error)
                return True
            if replica.membership.conf != replica.core.conf_state:
                return False  # the previous change is committed but not applied yet, so `check` has not seen it
            if not self._direct_reads.have_ended():
                return False
            refusal = replica.core.propose_conf_change(changes, context)
            if refusal in (Refusal.CONF_CHANGE_PENDING, Refusal.NOT_READY, Refusal.TRANSFERRING):
                return False
            if refusal is not None:
                answer(errors.MEMBER_NOT_ENOUGH_STARTED if refusal is Refusal.INVALID_CONF_CHANGE else errors.UNHEALTHY)
                return True
            proposed = True
            replica.schedule()
            return False

        if not advance():
            self._wait(advance, answer, replica.times.request_s, errors.TIMEOUT)

    def active_members(self) -> set[int]:
        """Members that have been connected for at least ACTIVE_S, and this one."""
        replica = self._replica
        limit = system.clock.monotonic() - ACTIVE_S
        active = {replica.id}
        for member_id in replica.membership.members:
            since = replica.network.active_since(member_id)
            if since is not None and since <= limit:
                active.add(member_id)
        return active

    # --- waiting ---

    def _wait(self, check: Callable[[], bool], answer: Answer, timeout_s: float, late: EtcdError) -> None:
        if len(self._waiting) >= WAITING_MAX:
            answer(errors.TOO_MANY_REQUESTS)
            return
        self._waiting.append(PendingCall(check, answer, system.clock.monotonic() + timeout_s, late))
        self._replica.schedule()

    def check_waiting(self, now: float) -> None:
        """Check all waiting calls, and answer those that timed out."""
        self._give_votes()
        if self._waiting:
            waiting, self._waiting = self._waiting, []
            for condition in waiting:
                if condition.check():
                    continue
                if condition.deadline < now:
                    condition.answer(condition.late)
                else:
                    self._waiting.append(condition)
        for number in [n for n, (_, deadline) in self._passed_on.items() if deadline < now]:
            answer, _ = self._passed_on.pop(number)
            answer(errors.TIMEOUT)


def as_proto(member: Member) -> rpc.Member:
    """Convert a member to etcd's protobuf message."""
    return rpc.Member(
        ID=member.id,
        name=member.name,
        peerURLs=member.peer_urls,
        clientURLs=member.client_urls,
        isLearner=member.is_learner,
    )
