"""Mistakes of the watch and api processes."""

from __future__ import annotations

from typing import Any

from harness.simulation.bugs.planting import BEHIND, KEYS, NARROW, RESTARTS, WATCH, Bug, Patch, around, instead_of
from quorate.api.calls import lanes, ring, watches
from quorate.consensus.loop import reads
from quorate.storage import read_requests as permission
from quorate.storage import reports
from quorate.storage.mvcc import kvstore
from quorate.watch import broadcaster, groups
from quorate.wire import messages
from quorate.wire.messages import EVENTS, Kind, Part
from quorate.wire.watching import MARK, Delivery

CHANGES = ("keys", "transactions", "transactions", "watch", "watch", "watch")
GROWING = ("learner", "learner", "leader transfer", "leader transfer", "delay")


# Watch


@Bug("etcd #17529", 2, ("stop a process", "kill storage"), CHANGES)
@instead_of(broadcaster.Hub, "_read_gap")
def a_gap_is_skipped(self: Any, last_revision: int) -> None:
    """etcd #17529: missed events are not read from the history."""
    self.revision = last_revision


@Bug("etcd #15271, #17247", 103, RESTARTS, WATCH)
@around(broadcaster.Hub, "_deliver")
def replayed_events_are_sent_again(take: Any, self: Any, body: bytes, with_previous: bool) -> None:
    """etcd #15271, #17247: a watch goes back in time."""
    before, after, _count = EVENTS.unpack_from(body)
    if before < after <= self.revision:
        self.revision = before
    take(self, body, with_previous)


@Bug("here", 1, ("kill watch",), WATCH)
@around(watches.Watches, "opened")
def a_restarted_watch_process_begins_at_the_present(opened: Any, self: Any, send: Any) -> None:
    for interest in self._interests.values():
        interest.next_revision = 1 << 40 if interest.is_live else interest.next_revision
    opened(self, send)


@Bug("etcd #20221's class", 8, ("kill watch",), WATCH)
@around(watches.Watches, "opened")
def a_restarted_watch_process_sends_everything_again(opened: Any, self: Any, send: Any) -> None:
    self.revision = 1
    opened(self, send)


@Bug("etcd #15220", 8, ("kill watch", "kill storage"), WATCH)
def a_progress_mark_is_too_high(patch: Patch) -> None:
    """etcd #15220: a progress notification is ahead of the delivered events."""

    class Generous:
        @staticmethod
        def pack(kind: Delivery, revision: int) -> bytes:
            return MARK.pack(kind, revision + 2)

    patch.setattr(broadcaster, "MARK", Generous)


@Bug("Filter", 1, (), WATCH)
def filters_are_ignored(patch: Patch) -> None:
    patch.setattr(groups.Fan, "wants", lambda self, is_tombstone: True)


@Bug("etcd #17529", 0, (), WATCH)
@instead_of(broadcaster.Hub, "resume")
def a_resumed_stream_skips_missed_events(self: Any, worker: Any, number: int) -> None:
    stream = worker.stream(number)
    if stream.held:
        stream.held = False
        worker.held_streams -= 1


@Bug("PrevKV", 2, (), WATCH)
@around(kvstore.Store, "previous_blobs")
def the_previous_value_is_of_another_change(previous_blobs: Any, self: Any, rows: Any) -> Any:
    return iter([*list(previous_blobs(self, rows))[1:], None])


@Bug("Reliable", 0, (), WATCH)
@around(reports, "pack_events")
def the_last_change_is_not_published(pack: Any, store: Any, rows: Any, *arguments: Any) -> Any:
    return pack(store, rows[:-1] if len(rows) > 1 else rows, *arguments)


# The api process


@Bug("jetcd", 2, ("kill consensus", "kill storage"))
def unanswered_writes_are_repeated(patch: Patch) -> None:
    """jetcd: a write of unknown fate is carried out twice."""
    send = ring.Ring._send_chunks
    lost = ring.Ring._lost_with

    def _send_chunks(self: Any, lane: Any, origin: Any) -> None:
        chunks = [*lane.full, *([lane.open] if lane.open is not None else [])]
        packed = [(chunk, messages.pack_chunk(origin, chunk.number, chunk.commands)) for chunk in chunks]
        send(self, lane, origin)
        for chunk, body in packed:
            chunk.packed = body

    def lost_with(part: Part) -> tuple[int, ...]:
        return (*lost(part), Kind.PROPOSE)

    patch.setattr(ring.Ring, "_send_chunks", _send_chunks)
    patch.setattr(ring.Ring, "_lost_with", staticmethod(lost_with))


@Bug("etcd 0.4, Consul", 0, ("delay", "partition"), nodes=3)
def linearizable_reads_skip_the_quorum(patch: Patch) -> None:
    """etcd 0.4, Consul: reads without a quorum round."""
    init = ring.Ring.__init__

    def begun(self: Any, *arguments: Any, **named: Any) -> None:
        init(self, *arguments, **named)
        self.reads = self.local

    patch.setattr(lanes.Lane, "redirect", lambda self, kind, channel: None)
    patch.setattr(ring.Ring, "__init__", begun)


@Bug("stale reads", 0, GROWING, (*KEYS, *KEYS), nodes=1, seconds=20)
def direct_reads_continue_with_more_voters(patch: Patch) -> None:
    """A single-member cluster lets storage answer linearizable reads directly. The permission survives the second
    voter.
    """
    patch.setattr(reads.DirectReads, "have_ended", lambda _self: True)
    patch.setattr(permission.DirectReadPermit, "end", lambda _self: None)


@Bug("here", 2, BEHIND, KEYS, nodes=1, links=NARROW)
def direct_reads_start_before_the_replay_ends(patch: Patch) -> None:
    tell = reads.DirectReads._send_permission
    patch.setattr(reads.DirectReads, "_send_permission", lambda self, index: tell(self, min(index, 1)))


@Bug("here", 4, ("kill api",))
def answers_for_a_predecessor_are_accepted(patch: Patch) -> None:
    """Chunk numbers restart with each worker, and answers are accepted without a check of their incarnation."""
    results = ring.Ring._on_results

    def _on_results(self: Any, body: bytes) -> None:
        number, _, first, count = messages.RESULTS.unpack_from(body)
        head = messages.RESULTS.pack(number, self._endpoint.incarnation, first, count)
        results(self, head + body[messages.RESULTS.size :])

    def pack_chunk(origin: messages.Origin, number: int, commands: list[bytes]) -> bytes:
        return pack(origin, number % 7 + 1, commands)

    pack = messages.pack_chunk
    patch.setattr(ring.Ring, "_on_results", _on_results)
    patch.setattr(messages, "pack_chunk", pack_chunk)
