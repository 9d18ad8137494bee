"""A peer that sends arbitrary messages to a running member with its log on disk, its storage and its calls.

`raft` lists what Raft cannot guarantee against such a peer. This target checks the rest of the member: its process
does not end, storage receives each committed entry once and in order, and the log and the membership can be read again.
The exception is a leader that refers to entries behind the end of the log. Then the process ends and marks the log.
"""

from __future__ import annotations

import json
import random
import time
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Any, Final, cast

from harness.fakes.neighbours import NoNetwork
from harness.fuzzing import scratch
from harness.fuzzing.octets import Octets, odd
from harness.fuzzing.readers import raft as of_raft
from quorate.consensus.cluster.attributes import AttributePublisher, LevelWatch
from quorate.consensus.cluster.calls import ClusterCalls, Reports
from quorate.consensus.log import loss_mark
from quorate.consensus.log.wal import Wal
from quorate.consensus.loop.driver import Driver
from quorate.consensus.loop.replica import Times
from quorate.consensus.loop.storage_stream import Disk
from quorate.consensus.members.membership import (
    KnownMembers,
    Member,
    Membership,
    Meta,
    known_membership,
    membership_from_json,
    membership_json,
    pack_attributes,
    pack_cluster_version,
    pack_newcomer,
    pack_peer_urls,
)
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.members.rules import Rules
from quorate.consensus.peers import frames
from quorate.consensus.peers.frames import PeerMessage
from quorate.consensus.peers.snapshot_transfer import received_path
from quorate.consensus.raft import confchange
from quorate.consensus.raft import messages as raft
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import Entry, EntryKind, HardState, RaftConfig, Refusal
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import EtcdError
from quorate.wire.messages import (
    APPLIED,
    ENTRY,
    SNAPSHOT_POSITION,
    START,
    STORAGE_HELLO,
    ClusterOp,
    Kind,
    Origin,
    Part,
    pack_chunk,
    pack_command,
)
from quorate.wire.sockets import Address, Channel

OWN: Final = of_raft.OWN
FOUNDED: Final = Membership.founded([Member(number, (f"http://m{number}:2380",)) for number in (1, 2, 3)])
SEGMENT_BYTES: Final = 256 * 1024
ACTIONS_MAX: Final = 120
ATTRIBUTES: Final = (
    pack_attributes(2, "two", ["http://m2:2379"]),
    pack_peer_urls(3, ["http://m4:2380"]),
    pack_cluster_version("3.6.0"),
)
CHUNK: Final = pack_chunk(Origin(OWN, 1, 0), 1, [pack_command(2, b"\x0a\x01a")])


class EndedByLoss(Exception):
    """The member detected that its log had lost entries, and marked it."""


class QuietChannel:
    """A neighbour that accepts everything."""

    peer_incarnation = 1
    opened = knows_direct_reads = True

    def __init__(self, peer: Address, heard: list[tuple[Address, int, bytes]]) -> None:
        self.peer = peer
        self._heard = heard

    def send(self, kind: int, *parts: bytes) -> None:
        self._heard.append((self.peer, kind, b"".join(parts)))


class QuietEndpoint:
    """The node's ring without sockets."""

    address = Address(Part.CONSENSUS)
    has_more = False
    incarnation = 1

    def __init__(self) -> None:
        self.channels: dict[Address, QuietChannel] = {}
        self.heard: list[tuple[Address, int, bytes]] = []
        self.said: list[tuple[QuietChannel, list[tuple[int, bytes]]]] = []

    def connect(self, peer: Address, _hello: Callable[[], bytes] = bytes) -> QuietChannel:
        return self.channels.setdefault(peer, QuietChannel(peer, self.heard))

    def when_opened(self, _opened: object) -> None:
        return

    def accept(self, _hello_for: object) -> None:
        return

    def fileno(self) -> int:
        return -1

    def receive(self, _frames_max: int) -> list[tuple[QuietChannel, list[tuple[int, bytes]]]]:
        said, self.said = self.said, []
        return said

    def flush(self) -> bool:
        return True


class QuietLoop:
    """An event loop in which nothing happens by itself."""

    def time(self) -> float:
        return time.monotonic()

    def create_future(self) -> Future[None]:
        return Future()

    def add_reader(self, *_arguments: object) -> None:
        return

    remove_reader = call_at = call_later = call_soon = add_reader


class FuzzedMember:
    """One member: the surroundings of its driver, and the state of storage."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        meta = Meta(OWN, FOUNDED)
        files = MetaFiles(directory)
        files.write(meta)
        self.wal = Wal.create(directory, FOUNDED.cluster_id, OWN, SEGMENT_BYTES, fsync=False)
        core = RaftCore(
            RaftConfig(id=OWN), random.Random(1), hard_state=HardState(), conf_state=FOUNDED.conf, storage=self.wal
        )
        self.endpoint = QuietEndpoint()
        self.network = NoNetwork()
        loop, endpoint = cast("Any", QuietLoop()), cast("Any", self.endpoint)
        disk = Disk(self.wal, meta, files, directory, is_new=False, is_recovering=False)
        self.driver = driver = Driver(
            loop, endpoint, self.network, self, disk, core, KnownMembers(FOUNDED), Times(0.1, 1.0), 10
        )
        gate = LevelWatch(driver.replica)
        reports = Reports(lambda: driver.stream.applied_index, list, str, driver.snapshots.send)
        rules = Rules(strict=True, learners_max=1)
        self.calls = ClusterCalls(driver.replica, rules, gate, driver.reads, driver.direct_reads, reports)
        publisher = AttributePublisher(driver.replica, gate, "one", ["http://m1:2379"], driver.roles.on_published)
        self.on_tick = publisher.propose_missing
        self.applied_index = 0
        self.counted_on = 0  # the last entry that a leader assumed to be acknowledged, since the last turn
        driver.start(hasten=False)
        self._say_hello(Address(Part.STORAGE), STORAGE_HELLO.pack(0, 0))

    def on_peer_message(self, message: PeerMessage) -> None:
        if isinstance(message, frames.ForwardedCall | frames.CallReply):
            self.calls.on_peer_call(message)

    def on_local_message(self, channel: object, kind: int, body: bytes) -> None:
        raise AssertionError(f"no neighbour sends message {kind} here")

    def on_membership_change(self) -> None:
        return

    on_new_leader = on_membership_change

    def _say_hello(self, address: Address, hello: bytes) -> None:
        self.driver._opened(cast("Channel", self.endpoint.channels[address]), hello)

    def receive(self, message: PeerMessage) -> None:
        """Receive a message from a peer."""
        self.counted_on = max(self.counted_on, of_raft.counts_on(message))
        self.driver.enqueue([message])

    def turn(self) -> None:
        """Run the driver once. Storage applies the entries that it receives."""
        self.driver.turn()
        self.check()
        self.counted_on = 0
        heard = list(self.endpoint.heard)
        self.endpoint.heard.clear()
        storage = self.endpoint.channels[Address(Part.STORAGE)]
        replies: list[tuple[int, bytes]] = []
        for peer, kind, body in heard:
            if peer.part is Part.STORAGE:
                replies += self._apply(kind, body)
        if replies:
            self.endpoint.said.append((storage, replies))
        sent, self.network.sent = self.network.sent, []
        for message in sent:
            frames.encode(FOUNDED.cluster_id, message)

    def _apply(self, kind: int, body: bytes) -> list[tuple[int, bytes]]:
        match kind:
            case Kind.START:
                assert START.unpack(body)[2] == self.applied_index + 1
            case Kind.ENTRY:
                index, _, _ = ENTRY.unpack_from(body)
                assert index == self.applied_index + 1, "a hole in what storage is handed"
                self.applied_index = index
                return [(Kind.APPLIED, APPLIED.pack(index, index))]
            case Kind.SNAPSHOT_INSTALL:
                (index, _) = SNAPSHOT_POSITION.unpack_from(body)
                assert index > self.applied_index, "an image takes applied entries back"
                self.applied_index = index
                self._say_hello(Address(Part.STORAGE), STORAGE_HELLO.pack(index, index & 1))
        return []

    def check(self) -> None:
        """Check that the process has not ended, and that the members can be listed.

        Raises EndedByLoss if a leader referred to entries that the log does not have.
        """
        failure = cast("Future[None]", self.driver.failure)
        if failure.done():
            error = failure.exception()
            if isinstance(error, loss_mark.ForgetfulLog) and self.counted_on > self.driver.core.last_index:
                raise EndedByLoss
            assert error is None, f"the process ended: {error!r}"
        found = self.driver.membership
        assert membership_from_json(json.loads(json.dumps(membership_json(found)))) == found
        answers: list[object] = []
        for op in (ClusterOp.MEMBER_LIST, ClusterOp.STATUS, ClusterOp.VERSION):
            self.calls.perform(op, b"", answers.append)
        assert len(answers) == 3
        for answer in answers:
            assert isinstance(answer, EtcdError) or isinstance(cast("Any", answer).SerializeToString(), bytes)

    def check_recovery(self) -> None:
        """Check that recovery from the closed log gives the same membership."""
        driver = self.driver
        membership, seen = driver.membership, driver.seen_index
        meta = MetaFiles(self.directory).read()
        assert meta is not None
        kinds = frozenset((int(EntryKind.CONF), int(EntryKind.ATTR)))
        wal = Wal.recover(self.directory, SEGMENT_BYTES, fsync=False, keep_kinds=kinds)
        again = known_membership(meta.membership, wal.recovered, seen)
        wal.abandon()
        assert again.members == membership.members
        assert again.conf == membership.conf


world = scratch.silent_world


def seeds() -> list[bytes]:
    """The inputs of the core's target, and calls of all kinds."""
    calls = b"".join(bytes((9, op, 3)) + b"abc" for op in range(12))
    honest = b"".join(bytes((6, 0, kind, 2, 8)) for kind in range(4))
    return [
        *of_raft.seeds(),
        bytes((1,)) + honest * 4,
        bytes((0,)) + honest * 4 + bytes((9, 1, 8, 10, 20)),
        bytes((1,)) + calls * 3,
        bytes((0,)) + calls,
    ]


def run(data: bytes) -> bool:
    """The member must survive all messages. If a message proves that the log lost entries, a new member continues."""
    octets = Octets(data)
    is_led = octets.number() % 2 == 1
    count = dropped = 0
    while count == 0 or (not octets.is_empty and count < ACTIONS_MAX):
        scratch.clear()
        member = FuzzedMember(scratch.directory())
        try:
            if is_led:
                lead(member)
            while not octets.is_empty and count < ACTIONS_MAX:
                count += 1
                act(octets, member)
            member.turn()
            member.turn()
        except EndedByLoss:
            dropped += 1
            check_mark(member)
        finally:
            member.wal.abandon()
        dropped += member.driver.intake.impossible_messages
        member.check_recovery()
        count += 1
    return not dropped


def check_mark(member: FuzzedMember) -> None:
    """Check that the next start finds the mark."""
    try:
        loss_mark.check_mark(member.directory)
    except loss_mark.ForgetfulLog:
        return
    raise AssertionError("the log that lost entries has no mark")


def lead(member: FuzzedMember) -> None:
    """Get the member elected."""
    core = member.driver.core
    core.campaign()
    member.turn()
    for answer in (raft.PreVoteResp(2, OWN, core.term + 1, True), raft.VoteResp(2, OWN, core.term + 1, True)):
        member.receive(answer)
        member.turn()
    member.receive(raft.AppendAck(2, OWN, core.term, core.last_index))
    member.turn()


def act(octets: Octets, member: FuzzedMember) -> None:
    """One random action, usually a message from a peer."""
    driver = member.driver
    match octets.number() % 16:
        case 4 | 5 | 6:
            message = of_raft.honest(octets, driver.core)
            if isinstance(message, raft.Append):
                first, *others = message.entries
                kind = octets.choice((EntryKind.BATCH, EntryKind.BATCH, EntryKind.ATTR, EntryKind.CONF))
                first = _entry(Octets(b"\0\1"), first._replace(kind=kind))
                message = message._replace(entries=[first, *others])
            member.receive(message)
        case 7 | 8:
            member.turn()
        case 9:
            body = octets.choice((octets.some(), call_body(octets)))
            member.receive(
                frames.ForwardedCall(octets.choice((2, 3)), OWN, driver.core.term, 1, octets.number() % 14, body)
            )
        case 10:
            for _ in range(octets.number() % 25):
                driver._pass_time(time.monotonic())
                driver._work(time.monotonic())
                member.check()
        case 11:
            api = member.endpoint.connect(Address(Part.API))
            member.endpoint.said.append((api, [(octets.choice((Kind.PROPOSE, Kind.READ)), CHUNK)]))
        case 12:
            member.receive(frames.CallReply(2, OWN, driver.core.term, 1, octets.number(), octets.some()))
        case 13:
            member.turn()
            install = of_raft.snapshot(octets, driver.core, _way(octets, driver))
            conf = install.snapshot.conf_state
            fields = odd(octets, membership_json(Membership(FOUNDED.cluster_id, 1, conf, FOUNDED.members)))
            try:
                arriving = membership_from_json(cast("Any", fields))
            except (ValueError, AttributeError):
                return
            received_path(member.directory, install.snapshot.index).touch()
            snapshot = install.snapshot._replace(conf_state=arriving.conf)
            driver.install_snapshot(install._replace(snapshot=snapshot), arriving)
            member.turn()
        case _:
            member.receive(said(octets, driver))


def _way(octets: Octets, driver: Driver) -> tuple[int, int, int]:
    return octets.choice((2, 3)), OWN, of_raft.near(octets, driver.core.term)


def call_body(octets: Octets) -> bytes:
    """A request for a membership change."""
    number = octets.choice((1, 2, 3, 4))
    return octets.choice(
        (
            rpc.MemberAddRequest(peerURLs=["http://m4:1"], isLearner=octets.number() % 2 == 0).SerializeToString(),
            rpc.MemberRemoveRequest(ID=number).SerializeToString(),
            rpc.MemberUpdateRequest(ID=number, peerURLs=["http://m5:1"]).SerializeToString(),
            rpc.MoveLeaderRequest(targetID=number).SerializeToString(),
        )
    )


def said(octets: Octets, driver: Driver) -> PeerMessage:
    """A message from a peer, possibly with an almost valid membership change."""
    message = of_raft.said(octets, driver.core)
    match message:
        case raft.Append(entries=entries) if entries and octets.number() % 2:
            return message._replace(entries=[_entry(octets, one) for one in entries])
        case raft.Forward(kind=EntryKind.ATTR):
            return message._replace(payload=_attributes(octets))
        case raft.InstallSnapshot():
            return raft.ForwardRefused(message.from_id, OWN, 0, 1, Refusal.OVERLOADED)
    return message


def _entry(octets: Octets, entry: Entry) -> Entry:
    match entry.kind:
        case EntryKind.CONF:
            fields = json.loads(pack_newcomer(Member(octets.number() % 6, ("http://m4:2380",))))
            context = b"" if octets.number() % 2 else json.dumps(odd(octets, fields)).encode()
            return entry._replace(payload=confchange.encode(octets.choice(of_raft.CONFS), context))
        case EntryKind.ATTR:
            return entry._replace(payload=_attributes(octets))
    return entry


def _attributes(octets: Octets) -> bytes:
    return json.dumps(odd(octets, json.loads(octets.choice(ATTRIBUTES)))).encode()
