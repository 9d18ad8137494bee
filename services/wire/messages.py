"""Every message on a local socket: its sender and receiver, its contents, and what happens if it is lost.

A message is lost only if its sender or receiver crashes; between running processes nothing is lost (see `sockets`). The
last column says how the neighbours recover.

| message       | from → to                        | when lost                                                         |
|---------------|----------------------------------|-------------------------------------------------------------------|
| PROPOSE       | api, storage → consensus         | the caller times out; never sent again: its outcome is unknown    |
| WANTED        | consensus → api → consensus      | consensus refuses the chunk after two seconds                     |
| READ          | api → consensus → storage        | api retries: reads change nothing                                 |
| LOCAL         | api, consensus → storage         | api retries; on the peer port the remote caller retries           |
| START         | consensus → storage              | sent after every hello of storage                                 |
| ENTRY         | consensus → storage              | replayed from the durable applied index in storage's hello        |
| ROLE          | consensus → api, storage, watch  | sent after every hello and at every change                        |
| APPLIED       | storage → consensus              | the next one replaces it                                          |
| RESULTS       | storage → api, consensus         | api retries reads; writes time out                                |
| RESULT_PART   | storage → api                    | api retries reads                                                 |
| RESULT_SIZE, RESULT_ROOM | storage → api, api → storage | api fails the call if its client has a part, else retries  |
| DROP_RESULT   | api ↔ storage                    | the answer ends with the process that crashed                     |
| REFUSE        | consensus → api, storage         | the call times out; storage proposes again if still necessary     |
| CLUSTER_CALL  | api → consensus                  | the call times out                                                |
| CLUSTER_REPLY | consensus → api                  | the call times out                                                |
| EVENTS        | storage → watch                  | watch sees the gap in revisions and reads history                 |
| HISTORY_READ, HISTORY | watch → storage, storage → watch | watch retries                                             |
| WATCH_NEEDS   | watch → storage                  | sent after every hello and at every change                        |
| WATCH_IDLE    | watch → storage                  | sent after every hello and at every change                        |
| WATCH         | api → watch                      | api registers its live watchers again                             |
| DELIVER       | watch → api                      | api registers again at the next revision                          |
| SNAPSHOT_*    | consensus ↔ storage              | consensus retries                                                 |
| DISOWN        | consensus → storage              | sent again after the next hello                                   |
| SPACE         | storage → api                    | the next one replaces it; storage checks the quota again          |
| METRICS_READ, METRICS | any → any                | the scrape lacks the metrics of that process                      |
| AUTH          | storage → api                    | sent with every hello of storage and at every change              |
| DIRECT        | consensus ↔ storage → api        | a restarted storage has no permission until consensus grants one  |
| DIRECT_READ   | api → storage → api              | api retries through consensus                                     |
| LIMITS        | consensus → api                  | sent to each new worker and at every change, from their level on  |
| CLIENTS       | api → consensus → api            | the operator reads that a member did not answer                   |

A *command* is one client request in its protobuf bytes with a small header. A *chunk* holds the commands that one api
worker sent during one turn of its loop. An entry of the Raft log is a row of chunks. `consensus` never decodes a chunk.
`storage` answers the commands of a chunk in order, so that no request needs an id.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import astuple, dataclass
from enum import IntEnum, unique
from struct import Struct
from struct import error as StructError  # noqa: N812 - it is one
from typing import Final, NamedTuple


@unique
class Part(IntEnum):
    """The four processes of a node."""

    API = 1
    CONSENSUS = 2
    STORAGE = 3
    WATCH = 4


@unique
class Kind(IntEnum):
    """The type byte of a message."""

    PROPOSE = 1  # a chunk whose commands go through the log
    READ = 2  # a chunk of linearizable reads; forwarded unchanged once a quorum has confirmed the read index
    LOCAL = 3  # a chunk of serializable reads and of requests about this member
    START = 4  # Start
    ENTRY = 5  # Entry: header and payload
    ROLE = 6  # Role
    APPLIED = 7  # Applied
    RESULTS = 8  # Results
    REFUSE = 9  # Refuse
    CLUSTER_CALL = 10  # ClusterCall
    CLUSTER_REPLY = 11  # ClusterReply
    EVENTS = 12  # Events
    HISTORY_READ = 13  # this and the next four: see wire.watching
    HISTORY = 14
    WATCH_NEEDS = 15
    WATCH = 16
    DELIVER = 17
    SNAPSHOT_REQUEST = 18  # empty: write a snapshot of the database and return its path
    SNAPSHOT_READY = 19  # SNAPSHOT_POSITION
    SNAPSHOT_INSTALL = 20  # SNAPSHOT_POSITION: replace the database by this file; storage then says hello again
    METRICS_READ = 21  # request id (8 bytes, little endian); from an api worker to another also its number (1 byte)
    METRICS = 22  # request id, then Prometheus text of this process
    AUTH = 23  # wire.identity.AuthState: api must discard what it has cached about callers
    WATCH_IDLE = 25  # one byte, 1: no watchers, so changes need not be published; 0: there are some; echoed in reply
    SPACE = 24  # Space
    DISOWN = 26  # the reason, as UTF-8: the database has another history; storage sets it aside and says hello again
    DIRECT = 27  # Direct: whether linearizable reads may skip consensus; to api one byte
    DIRECT_READ = 28  # a chunk of linearizable reads; if refused, storage returns its number: ask consensus
    RESULT_PART = 29  # ResultPart: a piece of a large answer, so that small ones need not wait for all of it
    WANTED = 32  # to api the header of a chunk that had to wait; back the chunk without its abandoned commands
    DROP_RESULT = 33  # the head of a RESULT_PART. To storage: no client waits for the rest. To api: it is compacted
    LIMITS = 34  # wire.limits: all limits of users
    CLIENTS = 35  # CLIENTS: between the api workers of any two members; see `api.clients.control`
    RESULT_SIZE = 36  # RESULT_BYTES: the size of an answer whose first parts were sent; the others wait for room
    RESULT_ROOM = 37  # RESULT_BYTES: storage may read this answer up to so many bytes from its beginning


class AppliedKind(IntEnum):
    """The kind of a Raft log entry, between the processes of a node. Storage executes BATCH; the other kinds only
    advance its applied index.

    `consensus.raft.messages.EntryKind` has the numbers in the log. Both sets of numbers are fixed: one is on disk, the
    other between processes that an upgrade restarts one after the other.
    """

    BATCH = 0  # chunks
    NOOP = 1
    CONF = 2  # membership, for consensus
    ATTR = 3  # names, client urls, cluster version: for consensus


@unique
class Op(IntEnum):
    """The operation of a command. The body is the protobuf request of the same name unless a comment says otherwise."""

    RANGE = 1
    PUT = 2
    DELETE_RANGE = 3
    TXN = 4
    COMPACT = 5
    LEASE_GRANT = 6  # with the ID already chosen
    LEASE_REVOKE = 7
    LEASE_KEEP_ALIVE = 8
    LEASE_EXPIRE = 9  # proposed by storage: lease id i64, index of its last renewal u64; void if renewed since
    LEASE_TIME_TO_LIVE = 10
    LEASE_LEASES = 11
    ALARM = 12
    STATUS = 13  # storage's part of StatusResponse: dbSize, dbSizeInUse, dbSizeQuota, alarms as errors
    HASH = 14
    HASH_KV = 15
    DEFRAGMENT = 16
    BACKUP = 17  # wire.backups; the answer is empty once the backup is being sent, else the reason for the failure
    COMPACTED = 22  # revision u64: answered when compaction up to it has removed everything from the disk
    CORRUPT_CHECK = 18  # proposed by storage, as the next two: every member hashes its history here and reports it
    CORRUPT_REPORT = 19  # log index of the check u64, member id u64, hash u32
    LEASE_CHECKPOINT = 20  # of long leases: (lease id i64, index of its last renewal u64, seconds left u32), …
    LEASE_RENEW = 21  # ids i64 of leases that anonymous callers keep alive; the answer is the header field of a
    # response and their TTLs i64, 0 for a lease that does not exist
    AUTH_ENABLE = 32
    AUTH_DISABLE = 33
    AUTH_STATUS = 34
    AUTHENTICATE = 35  # wire.identity.TokenGrant
    USER_ADD = 36
    USER_GET = 37
    USER_LIST = 38
    USER_DELETE = 39
    USER_CHANGE_PASSWORD = 40
    USER_GRANT_ROLE = 41
    USER_REVOKE_ROLE = 42
    ROLE_ADD = 43
    ROLE_GET = 44
    ROLE_LIST = 45
    ROLE_DELETE = 46
    ROLE_GRANT_PERMISSION = 47
    ROLE_REVOKE_PERMISSION = 48
    OUT_OF_SPACE = 23  # u64, or empty: api workers refuse larger changes; NO_SPACE while the alarm is on
    PERMISSION = 49  # one byte, wire.identity.Need: whether the caller may use a call of another part
    CREDENTIALS = 50  # user name as UTF-8; answered with wire.identity.Credentials
    RANGE_CHUNK = 52  # a RangeRequest in key order with a limit; answered with wire.ranges.RangeChunk
    TOKEN = 51  # token as UTF-8; answered with wire.identity.Caller, or empty while auth is off
    V2 = 53  # wire.v2.Request; answered with a v2.Event or a v2.V2Error
    V2_WAIT = 54  # wire.v2.Wait; answered as V2
    V2_STATISTICS = 55  # answered with the JSON of /v2/stats/store
    STAMP = 56  # in front of the other commands of a chunk, without an answer: their time (`stamp`)
    LEASE_INHERIT = 57  # a LEASE_GRANT from the log of etcd; only a conversion writes it (ADR 17)
    EXPLORE = 60  # explore.Question, answered with explore.Answer; accepted only from the api of the same node


CAUSES: Final[dict[int, str]] = {  # the operations that change keys, as users see them
    Op.PUT: "put",
    Op.DELETE_RANGE: "delete",
    Op.TXN: "transaction",
    Op.LEASE_REVOKE: "lease-revoked",
    Op.LEASE_EXPIRE: "lease-ended",
}


# --- commands and chunks ---------------------------------------------------------------------------------------------

COMMAND: Final = Struct("<BBHI")  # op, flags (0), length of the caller's identity, length of the body
CHUNK: Final = Struct("<QIHHQI")  # member id, worker incarnation, worker number, commands, chunk number, bytes after it
STORAGE_WORKER: Final = 0xFFFF  # the worker number of proposals by storage
CONSENSUS_WORKER: Final = 0xFFFE  # the worker number of requests by consensus
COMMANDS_MAX: Final = 512  # per chunk: keeps the batch that Raft replicates as a unit small compared with an fsync
CHUNK_BYTES_MAX: Final = 256 * 1024  # a chunk is closed above this size; only a single large request may exceed it
PROMPT_S: Final = 0.05  # a write that was held for longer goes on only if its client still waits


class Origin(NamedTuple):
    """The api worker that waits for the answers of a chunk."""

    member_id: int
    incarnation: int
    worker: int


class Chunk(NamedTuple):
    """A decoded chunk. Its `commands` are still packed (see `commands_of`)."""

    origin: Origin
    number: int  # counts per worker incarnation; identifies the answer
    size: int  # commands
    commands: bytes


TERM_BITS: Final = 0xFFFFFFFF << 32  # of the number of a chunk that storage proposes; see `term_mark`


def term_mark(term: int) -> int:
    """The bits in the number of a chunk of storage that allow it to be proposed only in this term. 0: in any term."""
    return term << 32 & TERM_BITS


def pack_command(op: int, body: bytes, identity: bytes = b"") -> bytes:
    """Pack one command. `identity` names the caller while auth is on; only api and storage know its format."""
    return COMMAND.pack(op, 0, len(identity), len(body)) + identity + body


def pack_chunk(origin: Origin, number: int, commands: list[bytes]) -> bytes:
    """Pack a chunk of packed commands."""
    packed = b"".join(commands)
    member_id, incarnation, worker = origin
    return CHUNK.pack(member_id, incarnation, worker, len(commands), number, len(packed)) + packed


class BadBatch(ValueError):
    """Malformed bytes: the lengths do not add up. Everything before the first bad part is valid."""


def chunks_of(payload: bytes) -> Iterator[Chunk]:
    """The chunks of an entry's payload, in order; BadBatch if the payload is malformed."""
    position = 0
    end = len(payload)
    while position < end:
        try:
            member_id, incarnation, worker, count, number, length = CHUNK.unpack_from(payload, position)
        except StructError as error:
            raise BadBatch("an entry is not the sum of its chunks") from error
        position += CHUNK.size
        if position + length > end:
            raise BadBatch("an entry is not the sum of its chunks")
        yield Chunk(Origin(member_id, incarnation, worker), number, count, payload[position : position + length])
        position += length


def commands_of(packed: bytes) -> Iterator[tuple[int, bytes, bytes]]:
    """The commands of a chunk as (op, identity, body), in order; BadBatch if the chunk is malformed."""
    position = 0
    end = len(packed)
    unpack, head_bytes = COMMAND.unpack_from, COMMAND.size
    while position < end:
        try:
            op, _flags, identity_length, body_length = unpack(packed, position)
        except StructError as error:
            raise BadBatch("a chunk is not the sum of its commands") from error
        position += head_bytes
        body = position + identity_length
        if (after := body + body_length) > end:
            raise BadBatch("a chunk is not the sum of its commands")
        yield op, packed[position:body] if identity_length else b"", packed[body:after]
        position = after


_STAMP: Final = Struct("<I")
_STAMP_MAX: Final = (1 << 32) - 1  # in the year 2106
_STAMP_HEAD: Final = COMMAND.pack(Op.STAMP, 0, 0, _STAMP.size)
_STAMP_BYTES: Final = len(_STAMP_HEAD) + _STAMP.size


def stamp(unix_s: float) -> bytes:
    """Pack the time of a chunk, in whole seconds since 1970. In front of the first command, it counts as one with it.

    The process that proposes the chunk writes it, by the clock of its machine. The user is in the identity of each
    command (`wire.identity`). Stamps need the level WHO_AND_WHEN (`wire.levels`).
    """
    return _STAMP_HEAD + _STAMP.pack(max(0, min(int(unix_s), _STAMP_MAX)))


def split_stamp(commands: bytes) -> tuple[int, bytes]:
    """The time of a chunk, 0 if it has none, and its other commands."""
    if not commands.startswith(_STAMP_HEAD) or len(commands) < _STAMP_BYTES:
        return 0, commands
    return int(_STAMP.unpack_from(commands, len(_STAMP_HEAD))[0]), commands[_STAMP_BYTES:]


# --- answers ---------------------------------------------------------------------------------------------------------

RESULTS: Final = Struct("<QIHH")  # chunk number, worker incarnation, position of the first answer, answers that follow
RESULT: Final = Struct("<BI")  # error id of wire.errors (0: none), length of the body
RESULT_PART: Final = Struct("<QIHB")  # chunk number, worker incarnation, position of the answer, marks; then the bytes
FIRST_PART: Final = 1  # marks of a RESULT_PART
LAST_PART: Final = 2
DROPPABLE: Final = 4  # the sender knows DROP_RESULT
RESULT_BYTES: Final = Struct("<QIHQ")  # chunk number, worker incarnation, position of the answer, a number of bytes
REFUSE: Final = Struct("<QIB")  # chunk number, worker incarnation, error id; refuses the whole chunk


def pack_result(error_id: int, body: bytes) -> bytes:
    """Pack one answer: the protobuf response, or an error's text if it differs from the catalogue's (else empty)."""
    return RESULT.pack(error_id, len(body)) + body


def pack_results(number: int, incarnation: int, first: int, results: list[bytes]) -> bytes:
    """Pack the answers to the commands `first`, `first` + 1, … of a chunk. The remaining answers follow in further
    messages: a large range is answered later than its neighbours.
    """
    return RESULTS.pack(number, incarnation, first, len(results)) + b"".join(results)


def unpack_results(body: bytes) -> tuple[int, int, int, list[tuple[int, bytes]]]:
    """(chunk number, worker incarnation, position of the first, [(error id, body), …]); BadBatch if malformed."""
    try:
        return _unpack_results(body)
    except StructError as error:
        raise BadBatch("results are not the sum of their answers") from error


def _unpack_results(body: bytes) -> tuple[int, int, int, list[tuple[int, bytes]]]:
    number, incarnation, first, count = RESULTS.unpack_from(body)
    position = RESULTS.size
    results = []
    unpack = RESULT.unpack_from
    for _ in range(count):
        error_id, length = unpack(body, position)
        position += 5
        results.append((error_id, body[position : position + length]))
        position += length
    if position != len(body):
        raise BadBatch("results are not the sum of their answers")
    return number, incarnation, first, results


# --- consensus and storage -------------------------------------------------------------------------------------------

ENTRY: Final = Struct("<QQB")  # log index, term, AppliedKind; the payload follows
START: Final = Struct(
    "<QQQQ"
)  # cluster id, member id, index of the first ENTRY that follows, newest index known committed
# If the hello had a STORAGE_LINEAGE, the cluster version before the first ENTRY follows START, as UTF-8.
APPLIED: Final = Struct("<QQ")  # applied index, durable applied index (committed to the database and synced)
APPLIED_AGAIN_S: Final = 0.45  # an unchanged position is repeated in the first turn after this time, as a sign of life
# durable applied index: earlier entries can be dropped; whether the database replaces a damaged one
STORAGE_HELLO: Final = Struct("<QB")
STORAGE_POSITION: Final = Struct("<QQ")  # follows it: applied index and its term; older versions of storage omit them
STORAGE_LINEAGE: Final = Struct("<QQQ")  # follows the place: wire.lineage.Lineage; omitted up to version 0.2.0
STORAGE_PID: Final = Struct("<I")  # follows the lineage: the process, whose processor time shows that it is busy
SPACE: Final = Struct("<q")  # bytes that fit under the quota, negative when it is used up; UNBOUNDED without one
UNBOUNDED: Final = (1 << 63) - 1
# cluster id, member id, term, leader id (0: none), commit index, is leader, is learner, is published, level
ROLE: Final = Struct("<QQQQQBBBB")
SNAPSHOT_POSITION: Final = Struct("<QQ")  # log index and term of the snapshot; then the path as UTF-8
DIRECT: Final = Struct("<IQQ")  # incarnation of consensus, number, log index that must be applied (0: withdrawn)
YES, NO = b"\1", b"\0"  # the bodies of WATCH_IDLE, and of DIRECT to api
DIRECT_REFUSED: Final = Struct("<QI")  # chunk number, worker incarnation
CLIENTS: Final = Struct("<Q")  # the member that gets the message, or that it came from; then the message
CLUSTER_CALL: Final = Struct("<QB")  # request number of the worker, ClusterOp; then the protobuf request
CLUSTER_REPLY: Final = Struct("<QB")  # request number, error id; then the protobuf response (or the error's own text)


@unique
class ClusterOp(IntEnum):
    """Calls that consensus answers itself. The body is the protobuf request of the same name."""

    MEMBER_LIST = 1
    MEMBER_ADD = 2
    MEMBER_REMOVE = 3
    MEMBER_UPDATE = 4
    MEMBER_PROMOTE = 5
    MOVE_LEADER = 6
    STATUS = 7  # consensus' part of StatusResponse: leader, raftIndex, raftTerm, isLearner
    DOWNGRADE = 8
    VERSION = 9  # the answer is a DowngradeResponse with the cluster version, empty while there is none
    SNAPSHOT = (
        10  # between members only, not answered: the sender needs a snapshot of the database that reaches this index
    )
    LEVEL = 11  # one byte: raise the cluster to this level of features (wire.levels), unless it has it
    TRAFFIC = 12  # for the v2 API of the same node; the answer is a google.protobuf.StringValue with JSON
    LIMIT = 13  # wire.limits: a change of limits; the answer is empty
    CLIENTS = 14  # between members only, not answered: the message of a Kind.CLIENTS


@dataclass(frozen=True, slots=True)
class RoleReport:
    """The state of this member in its cluster, as consensus knows it."""

    cluster_id: int
    member_id: int
    term: int
    leader_id: int  # 0 if there is none
    commit_index: int  # when the message was sent
    is_leader: bool
    is_learner: bool
    is_published: bool = True  # the log holds the member's name and client URLs as they are configured
    level: int = 0  # of the cluster: features that may be used (wire.levels)

    def pack(self) -> bytes:
        return ROLE.pack(*astuple(self))

    @classmethod
    def unpack(cls, body: bytes) -> RoleReport:
        cluster_id, member_id, term, leader_id, commit_index, *flags, level = ROLE.unpack_from(body)
        is_leader, is_learner, is_published = map(bool, flags)
        return cls(cluster_id, member_id, term, leader_id, commit_index, is_leader, is_learner, is_published, level)


# --- history and events ----------------------------------------------------------------------------------------------

# A change of a key is identified by its record id: the main revision, the sub revision inside it, and whether it is a
# tombstone. Record ids sort by (main, sub).
TOMBSTONE: Final = 1  # the bit of a record id
SUB_BITS: Final = 23
MAIN_SHIFT: Final = SUB_BITS + 1
SUBS_MAX: Final = 1 << SUB_BITS  # changes in one transaction
MAINS_MAX: Final = 1 << (63 - MAIN_SHIFT)


def record_id(main: int, sub: int, tombstone: bool) -> int:
    return main << MAIN_SHIFT | sub << 1 | tombstone


def main_revision(record: int) -> int:
    return record >> MAIN_SHIFT


EVENTS: Final = Struct("<QQI")  # store revision before, store revision after, events that follow
# record id, lengths of key, KeyValue and previous KeyValue, where the key starts in KeyValue
EVENT: Final = Struct("<QIIIB")
# An event is followed by the mvccpb.KeyValue (of a tombstone: key and mod_revision) and, if WATCH_NEEDS requested it,
# the KeyValue before the change.
