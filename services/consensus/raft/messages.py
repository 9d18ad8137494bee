"""The value types of the Raft core: entries, states, messages between members, the host's duties.

Everything here is immutable. Messages are named tuples: one allocation, compared by value, safe to deliver twice. Their
encoding between nodes belongs to `peers`. All ids are member ids (64 bit, never reused); 0 means "nobody". All indexes
are Raft log indexes: the first entry has index 1, and 0 is the empty log.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum, IntEnum
from typing import NamedTuple

NOBODY = 0
TERM_MAX = INDEX_MAX = 1 << 62  # counting never reaches these limits; storage keeps both in signed 64-bit numbers


class EntryKind(IntEnum):
    """The meaning of an entry's payload. The numbers are part of the log's format on disk and between nodes."""

    BATCH = 1  # client commands, opaque to consensus; the unit of replication
    NOOP = 2  # empty; the first entry of every term (paper section 8)
    CONF = 3  # a configuration, see confchange.encode
    ATTR = 4  # a cluster attribute, interpreted by the host; the core treats it like BATCH


class Entry(NamedTuple):
    """One item of the log."""

    index: int  # type: ignore[assignment]  # the Raft term; it hides tuple.index, which is not used
    term: int
    kind: int  # an EntryKind; a plain int if it comes from a decoder
    payload: bytes


class HardState(NamedTuple):
    """The state that must survive a restart. `commit` is a hint: it may be lower than the last durable commit index."""

    term: int = 0
    vote: int = NOBODY
    commit: int = 0


class Role(Enum):
    """The role of a member (paper figure 4; thesis 9.6 for the pre-candidate)."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class SoftState(NamedTuple):
    """The leader and this member's role; volatile, for the host's information."""

    role: Role
    leader_id: int


class ConfState(NamedTuple):
    """The members and their rights at one point of the log.

    Outside a joint configuration `outgoing` is empty. Within one, decisions need a majority of `voters` and a majority
    of `outgoing` (paper section 6). A voter that is being demoted is in `outgoing` and in `learners`. It votes until
    the leader leaves the joint configuration, which happens once that is committed. All tuples are sorted.
    """

    voters: tuple[int, ...] = ()
    outgoing: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()

    @property
    def is_joint(self) -> bool:
        """True between entering and leaving a joint configuration."""
        return bool(self.outgoing)

    def is_voter(self, member_id: int) -> bool:
        """True if the member's vote counts in either half."""
        return member_id in self.voters or member_id in self.outgoing

    def members(self) -> set[int]:
        """The ids of all members that receive the log."""
        return {*self.voters, *self.outgoing, *self.learners}


class ConfChangeKind(IntEnum):
    """The kinds of change to one member."""

    ADD_VOTER = 1  # also promotes a learner
    ADD_LEARNER = 2  # also demotes a voter
    REMOVE = 3


class ConfChange(NamedTuple):
    """One step of a membership change."""

    kind: ConfChangeKind
    member_id: int


class SnapshotMeta(NamedTuple):
    """Identifies the state that replaces the log up to and including `index`."""

    index: int  # type: ignore[assignment]  # as in Entry
    term: int
    conf_state: ConfState


class Refusal(Enum):
    """The reason why the core refused a proposal, a read or a request. A refused request has no later effect."""

    NO_LEADER = "no leader"
    NOT_LEADER = "not leader"  # only the leader can start this request
    LEADER_CHANGED = "leader changed"  # the leader of a pending read is gone; the read may be retried
    OVERLOADED = "overloaded"  # too many bytes uncommitted, too many entries unapplied or too many reads waiting
    TRANSFERRING = "leadership transfer in progress"
    NOT_READY = "no entry of this term committed yet"  # configuration changes only
    CONF_CHANGE_PENDING = "configuration change in progress"
    INVALID_CONF_CHANGE = "invalid configuration change"
    UNKNOWN_MEMBER = "not a voting member"


class ImpossibleMessage(Exception):
    """A message that breaks the rules of Raft. Processing it would violate an invariant here.

    The message is dropped as if it had been lost. The text describes the violation.
    """


class OtherHistory(ImpossibleMessage):
    """The leader has a different entry where this member has a committed one. One of the two has a wrong history.

    Raft excludes this unless members forgot their votes or acknowledgements, for example after two disks of three were
    emptied.
    """


class LostEntries(Exception):
    """The leader counts on entries that this member acknowledged and no longer has: its disk lost them.

    This member must not vote or acknowledge again, because a majority that includes it may miss a committed entry. Its
    host abandons the id and joins under a new one. The text names the missing entries.
    """


class Append(NamedTuple):
    """Leader to follower: entries after (prev_index, prev_term). Without entries it only checks that position."""

    from_id: int
    to_id: int
    term: int
    prev_index: int
    prev_term: int
    commit: int
    entries: tuple[Entry, ...] | list[Entry]  # immutable after the message was created


class AppendAck(NamedTuple):
    """Follower to leader: the log up to `match_index` is durable here and equal to the leader's."""

    from_id: int
    to_id: int
    term: int
    match_index: int


class AppendReject(NamedTuple):
    """Follower to leader: (prev_index, prev_term) is not in the log. The logs are equal at most up to `hint_index`.

    `hint_term` is the follower's term at `hint_index`, so that a leader skips a whole term at a time (paper section
    5.3, last paragraphs).
    """

    from_id: int
    to_id: int
    term: int
    prev_index: int
    hint_index: int
    hint_term: int


class Heartbeat(NamedTuple):
    """Leader to all members: the leader is alive. `commit` never exceeds the receiver's acknowledged entries."""

    from_id: int
    to_id: int
    term: int
    commit: int
    read_seq: int  # the newest read round of this term that waits for confirmation


class HeartbeatAck(NamedTuple):
    """Follower to leader: the sender knew no newer leader when it received the heartbeat with `read_seq`."""

    from_id: int
    to_id: int
    term: int
    read_seq: int


class Commit(NamedTuple):
    """Leader to follower: the receiver and a quorum have all entries up to `commit`. Not answered; may be lost."""

    from_id: int
    to_id: int
    term: int
    commit: int


class PreVote(NamedTuple):
    """Candidate to voter: would you vote for me in `term`, the sender's next one? The receiver keeps its own term
    (thesis 9.6).
    """

    from_id: int
    to_id: int
    term: int
    last_index: int
    last_term: int


class PreVoteResp(NamedTuple):
    """Answer to PreVote. `term` is the requested term if granted, else the receiver's own."""

    from_id: int
    to_id: int
    term: int
    granted: bool


class Vote(NamedTuple):
    """Candidate to voter: a request for its vote.

    `transfer` is set if the leader itself ordered this election. The voter then ignores its lease (thesis 3.10).
    """

    from_id: int
    to_id: int
    term: int
    last_index: int
    last_term: int
    transfer: bool


class VoteResp(NamedTuple):
    """Answer to Vote. Sent only when the vote is durable."""

    from_id: int
    to_id: int
    term: int
    granted: bool


class TimeoutNow(NamedTuple):
    """Leader to its chosen successor, which has the whole log: campaign at once."""

    from_id: int
    to_id: int
    term: int


class ReadReq(NamedTuple):
    """Follower to leader: a request for the index that the follower must have applied to serve reads.

    `ctx` is never reused, not even after a restart. `term` states that the follower knew no newer leader when it sent
    the request. Older members send 0, which states nothing.
    """

    from_id: int
    to_id: int
    term: int
    ctx: int


class ReadResp(NamedTuple):
    """Leader to follower: the confirmed read index for `ctx`."""

    from_id: int
    to_id: int
    term: int
    ctx: int
    read_index: int


class Forward(NamedTuple):
    """Member to leader: a forwarded proposal. `ref` comes back only in a refusal.

    Only the leader of `term` accepts it, so that a delayed message cannot repeat what its sender has proposed again.
    Version 0.1.0 sends 0, which any leader accepts.

    A host may intercept these messages and add the payload to its own next batch instead of stepping them.
    """

    from_id: int
    to_id: int
    term: int
    ref: int
    kind: int
    payload: bytes


class ForwardRefused(NamedTuple):
    """The receiver of a Forward refused it and will never append it. `term` is 0."""

    from_id: int
    to_id: int
    term: int
    ref: int
    refusal: Refusal


class InstallSnapshot(NamedTuple):
    """Leader to a follower whose next entry is no longer in the leader's log.

    The host sends the state itself on its own stream. The receiving host steps this message only after the whole state
    has arrived and is verified and durable.
    """

    from_id: int
    to_id: int
    term: int
    snapshot: SnapshotMeta


Message = (
    Append
    | AppendAck
    | AppendReject
    | Heartbeat
    | HeartbeatAck
    | Commit
    | PreVote
    | PreVoteResp
    | Vote
    | VoteResp
    | TimeoutNow
    | ReadReq
    | ReadResp
    | Forward
    | ForwardRefused
    | InstallSnapshot
)


class ReadState(NamedTuple):
    """The read requested with `ctx` is linearizable once everything up to `read_index` is applied."""

    ctx: int
    read_index: int


@dataclass(slots=True)
class Ready:
    """One batch of duties for the host. A host that takes a Ready must complete it; it cannot be requested again.

    `messages` may be sent at once, also before or during the write. If `must_sync`, the host makes `snapshot`,
    `hard_state` and `entries` durable together, after all writes of earlier Readys, and then calls
    `on_persisted(number)`. Only then does the core release the votes and acknowledgements that depend on them (in a
    later Ready), and only then does a leader count its own copy. `committed` is handed to storage in order, after
    `snapshot`, and reported by `on_applied`.
    """

    number: int = 0  # for on_persisted; 0 if nothing here has to be durable
    must_sync: bool = False
    hard_state: HardState | None = None  # if only `commit` changed, must_sync is False and writing it is optional
    snapshot: SnapshotMeta | None = None  # replaces the whole log: drop every entry, continue after its index
    entries: list[Entry] = field(default_factory=list)  # replace everything from entries[0].index on
    messages: list[Message] = field(default_factory=list)  # send now
    committed: list[Entry] = field(default_factory=list)  # committed, and durable on this member; for storage
    read_states: list[ReadState] = field(default_factory=list)
    refused_reads: list[tuple[int, Refusal]] = field(default_factory=list)  # (ctx, reason)
    refused_proposals: list[tuple[int, Refusal]] = field(default_factory=list)  # (ref, reason) of forwarded proposals
    snapshot_peers: list[int] = field(default_factory=list)  # stream a snapshot to each, then report_snapshot
    soft_state: SoftState | None = None  # if role or leader changed
    conf_state: ConfState | None = None  # if the configuration in force changed: the members to connect to


@dataclass(frozen=True, slots=True)
class RaftConfig:
    """The settings of one member. Times are in ticks; the host defines the length of a tick."""

    id: int
    election_ticks: int = 10  # minimum election timeout; the random one is in [election_ticks, 2 * election_ticks)
    heartbeat_ticks: int = 1
    pre_vote: bool = True
    append_bytes_max: int = 1 << 20  # payload bytes of one Append; a larger entry is sent alone
    inflight_appends_max: int = 8  # per follower; deeper pipelines raised commit latency (hashicorp/raft #541)
    inflight_bytes_max: int = 4 << 20  # per follower
    uncommitted_bytes_max: int = 64 << 20  # the leader refuses proposals above this limit
    uncommitted_entries_max: int = 100_000  # the same limit for the number of entries, as these may be small or empty
    apply_bytes_max: int = 8 << 20  # handed to storage and not yet reported by on_applied
    apply_lag_entries_max: int = 5_000  # the leader refuses proposals while its own storage is this far behind
    read_rounds_max: int = 2  # read rounds in flight at once; reads that arrive meanwhile share the next one
    reads_waiting_max: int = 100_000

    def __post_init__(self) -> None:
        assert self.id > NOBODY
        assert self.election_ticks > self.heartbeat_ticks > 0
        assert self.inflight_appends_max > 0
        assert self.read_rounds_max > 0
