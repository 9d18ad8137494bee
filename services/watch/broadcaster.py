"""The hub: each batch of events arrives once and goes to all groups that wait for it, exactly once and in order.

The hub is pure: messages come in as calls, and answers leave through callables. `revision` is the highest revision that
was published to all groups. A batch that follows directly is published at once. An older batch is skipped, because
storage replays its log after a restart. If revisions are missing, the hub reads them from history first, and later
batches wait. A synced group therefore never misses an event and never gets one twice.

A group gets events only while its stream and its worker accept data. Otherwise the first event for the group makes it a
victim. A victim costs one object and nothing else until the stream resumes; it then catches up from history like any
other group that is behind.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from heapq import heapify, heappop, heappush
from typing import Final

from quorate.watch.catch_up import SLICE_BYTES_MAX, SLICE_REVISIONS_MAX, CatchUp, Cohort, EventBatch
from quorate.watch.groups import PREVIOUS, Fan, Group, GroupState, Worker, encoded
from quorate.watch.ranges import Ranges
from quorate.wire.messages import EVENTS, MAIN_SHIFT, main_revision
from quorate.wire.ranges import OPEN_END
from quorate.wire.watching import (
    BEHIND,
    COMPACTED,
    DELIVER_EVENTS,
    HANDLE_BYTES,
    HISTORY,
    MARK,
    SYNCED,
    WATCH_NEEDS,
    Change,
    Delivery,
    HistoryRead,
    changes_of,
)

EARLY_BYTES_MAX: Final = 64 * 1024 * 1024  # bytes published while a gap is read; above this the gap grows instead
EVERYTHING: Final = (OPEN_END, OPEN_END)  # the range of all keys
NO_GROUP: Final = 0
_FUTURE_GONE_MAX: Final = 1_000
_GAP_READ: Final = 0  # request id of the hub's own reads
_UNKNOWN: Final = -1
_EVENTS: Final = int(Delivery.EVENTS)


class Hub:
    """All watching of a node.

    `ask(read)` requests history from storage. `need(previous)` tells storage whether events must carry the previous
    KeyValue.
    """

    def __init__(self, read_history: Callable[[HistoryRead], None], need: Callable[[bool], None]) -> None:
        self.revision = _UNKNOWN
        self.catch_up = CatchUp()
        self._read_history = read_history
        self._need = need
        self._ranges: Ranges[Fan] = Ranges()
        self._workers: list[Worker] = []
        self._future: list[Group] = []  # a heap by next revision
        self._future_gone = 0  # closed groups that are still in the heap
        self._unconfirmed: dict[Group, None] = {}
        self._stalled: list[Group] = []  # asked for a revision that storage has not reached yet
        self._previous_groups = 0
        self._previous_needed = False
        self._previous_requested = False  # storage confirmed that its events carry previous values
        self.is_behind = False  # storage sent nothing while no group waited, and has not yet sent its revision
        self._gap_end = 0  # while a gap is read: its last revision
        self._gap_with_previous = False
        self._early: deque[tuple[bytes, bool]] = deque()  # EVENTS, and whether they carry previous values
        self._early_bytes = 0

    # --- workers and groups --------------------------------------------------------------------------------

    def add_worker(self, send: Callable[..., None]) -> Worker:
        """Register a new incarnation of an api worker. It opens its groups next."""
        worker = Worker(send)
        self._workers.append(worker)
        return worker

    def drop_worker(self, worker: Worker) -> None:
        """Remove an incarnation with its groups."""
        self._workers.remove(worker)
        for fan in {group.fan for group in worker.groups.values() if group.state is GroupState.SYNCED}:
            self._leave(fan, fan.groups)
        for group in list(worker.groups.values()):
            if group.state is GroupState.SYNCED:
                group.state = GroupState.READING
            self.close(worker, group.handle)

    def open(self, worker: Worker, group: Group) -> None:
        """Add a group that waits from its next revision on."""
        assert group.handle not in worker.groups, "a handle is drawn once"
        worker.groups[group.handle] = group
        if group.fan.form & PREVIOUS:
            self._previous_groups += 1
            self._announce_needs()
        self._place(group)

    def close(self, worker: Worker, handle: int) -> None:
        """Remove a group; does nothing if it is gone already."""
        group = worker.groups.pop(handle, None)
        if group is None:
            return
        if group.fan.form & PREVIOUS:
            self._previous_groups -= 1
        state, group.state = group.state, GroupState.GONE
        if state is GroupState.SYNCED:
            self._leave(group.fan, (group,))
        elif state is GroupState.WAITING:
            self.catch_up.discard(group)
        elif state is GroupState.VICTIM:
            group.stream.victims.pop(group, None)
            worker.victims.pop(group, None)
        elif state is GroupState.UNCONFIRMED:
            del self._unconfirmed[group]
        elif state is GroupState.FUTURE:
            self._future_gone += 1
            if self._future_gone > max(_FUTURE_GONE_MAX, len(self._future) // 2):
                self._future = [one for one in self._future if one.state is GroupState.FUTURE]
                heapify(self._future)
                self._future_gone = 0

    def join(self, worker: Worker, handle: int, into: int) -> bool:
        """Merge one group into another if both are synced and alike."""
        group, other = worker.groups.get(handle), worker.groups.get(into)
        if group is None or other is None or group is other:
            return False
        if group.fan is not other.fan or group.stream is not other.stream or group.state is not GroupState.SYNCED:
            return False
        self.close(worker, handle)
        return True

    def hold(self, worker: Worker, number: int) -> None:
        stream = worker.stream(number)
        if not stream.held:
            stream.held = True
            worker.held_streams += 1

    def resume(self, worker: Worker, number: int) -> None:
        stream = worker.stream(number)
        if stream.held:
            stream.held = False
            worker.held_streams -= 1
            victims, stream.victims = stream.victims, {}
            self._place_again(victims, GroupState.VICTIM)

    def forget_stream(self, worker: Worker, number: int) -> None:
        """Remove a stream whose groups are closed."""
        stream = worker.streams.pop(number, None)
        if stream is not None and stream.held:
            worker.held_streams -= 1

    def set_full(self, worker: Worker, is_full: bool) -> None:
        """Record whether the link to a worker has room."""
        worker.is_full = is_full
        if not is_full and worker.victims:
            victims, worker.victims = worker.victims, {}
            self._place_again(victims, GroupState.VICTIM)

    # --- storage ---------------------------------------------------------------------------------------------

    def storage_opened(self, revision: int) -> None:
        """Storage is connected, and its history reaches to `revision`. Its answers to older questions are lost."""
        lost = self.catch_up.lost()
        self._gap_end = 0
        self._early.clear()
        self._early_bytes = 0
        self._previous_requested = False
        self._previous_needed = False
        if self.revision == _UNKNOWN:
            self.revision = revision
            self._wake_future()
        elif revision > self.revision:
            self._read_gap(revision)
        for cohort in lost:
            self._place_again(cohort.groups, GroupState.READING)
        self._announce_needs()

    def publish(self, body: bytes) -> None:
        """Publish an EVENTS message of storage."""
        self._deliver(body, self._previous_requested)

    def _deliver(self, body: bytes, with_previous: bool) -> None:
        before, after, count = EVENTS.unpack_from(body)
        if after <= self.revision:
            return
        if self._gap_end:
            self._keep_early(body, with_previous, before)
            return
        if not self._ranges and not self.catch_up.is_reading:  # all other groups read history from their own revision
            self.revision = after
        elif before > self.revision:
            self._keep_early(body, with_previous, before)
            return
        else:
            changes = changes_of(body, EVENTS.size, count)
            if before < self.revision:
                changes = [change for change in changes if main_revision(change[0]) > self.revision]
            self._publish(EventBatch(self.revision, after, changes, with_previous, len(body)))
        self._wake_future()

    def answer(self, body: bytes) -> None:
        """Take a HISTORY answer: the slice that was asked for."""
        request_id, compact_revision, complete_revision, count = HISTORY.unpack_from(body)
        changes = changes_of(body, HISTORY.size, count)
        if request_id == _GAP_READ:
            if self._gap_end:
                self._fill_gap(compact_revision, complete_revision, changes, len(body))
            return
        cohort = self.catch_up.answered(request_id)
        if cohort is None:
            return
        if compact_revision:
            self._compacted(cohort, compact_revision)
        else:
            self._advance(cohort, complete_revision, changes)
        self.catch_up.settle()

    def needs_confirmed(self, body: bytes) -> None:
        """Take a WATCH_NEEDS answer: what the events of storage carry from now on."""
        needed, _revision = WATCH_NEEDS.unpack_from(body)
        self._previous_requested = bool(needed) and self._previous_needed
        if self._previous_requested:
            unconfirmed, self._unconfirmed = self._unconfirmed, {}
            self._place_again(unconfirmed, GroupState.UNCONFIRMED)

    @property
    def is_idle(self) -> bool:
        """Whether no group waits for anything."""
        return not any(worker.groups for worker in self._workers)

    # --- time ------------------------------------------------------------------------------------------------

    def turn(self) -> None:
        """Ask for the next slices of history. Called at the end of each turn of the loop."""
        if self.catch_up and self.revision != _UNKNOWN and not self._gap_end and not self.is_behind:
            for read in self.catch_up.next_reads(self.revision):
                self._read_history(read)

    def tick(self) -> None:
        """Send progress marks and withdraw needs that no group has any more. Called about once a second."""
        for worker in self._workers:
            if worker.groups and worker.marked_revision != self.revision and self.revision != _UNKNOWN:
                worker.marked_revision = self.revision
                worker.send(MARK.pack(Delivery.MARK, self.revision))
        if not self._previous_groups:
            self._announce_needs()
        stalled, self._stalled = self._stalled, []
        self._place_again(stalled, GroupState.READING)

    # --- publishing ------------------------------------------------------------------------------------------

    def _publish(self, batch: EventBatch) -> None:
        """Send a batch that follows directly on `revision` to all synced groups."""
        touched: list[Fan] = []
        shared = False
        match = self._ranges.match
        for record, key, key_value, previous in batch.changes:
            fans = match(key)
            if not fans:
                continue
            shared = shared or len(fans) > 1
            is_tombstone = record & 1
            main = record >> MAIN_SHIFT
            plain = with_previous = b""
            for fan in fans:
                form = fan.form
                if form & 3 and not fan.wants(is_tombstone):
                    continue
                if form & PREVIOUS:
                    event = with_previous = with_previous or encoded(is_tombstone, key_value, previous)
                else:
                    event = plain = plain or encoded(is_tombstone, key_value, b"")
                if fan.events is None:
                    fan.events = [(main, event)]
                    touched.append(fan)
                else:
                    fan.events.append((main, event))
        if touched:
            self._fan_out(touched, batch, shared)
        if self.catch_up.is_reading:
            self.catch_up.publish(batch)
        self.revision = batch.after

    def _fan_out(self, touched: list[Fan], batch: EventBatch, shared: bool) -> None:
        """Send each fan its events. Events that several fans share cross to a worker once."""
        following = batch.after + 1
        alike: dict[tuple[Worker, tuple[int, ...]], list[Fan]] = {}
        for fan in touched:
            worker = fan.worker
            events = fan.events
            assert events is not None
            if worker.held_streams or worker.is_full or (fan.form & PREVIOUS and not batch.with_previous):
                self._fall_behind(fan, batch)
                if fan.is_empty:
                    fan.events = None
                    continue
            if shared:
                alike.setdefault((worker, tuple([id(event) for _, event in events])), []).append(fan)
                continue
            if len(events) == 1:
                handles = fan.handles
                head = DELIVER_EVENTS.pack(_EVENTS, events[0][0], following, 1, len(handles) // HANDLE_BYTES)
                worker.send(head, handles, events[0][1])
            else:
                worker.send_handles(fan.handles, events, 0, following)
            fan.events = None
        for (worker, _), fans in alike.items():
            events = fans[0].events
            assert events is not None
            worker.send_handles(b"".join([fan.handles for fan in fans]), events, 0, following)
            for fan in fans:
                fan.events = None

    def _fall_behind(self, fan: Fan, batch: EventBatch) -> None:
        """Remove the groups that cannot accept this batch from a fan."""
        worker = fan.worker
        is_ready = batch.with_previous or not fan.form & PREVIOUS
        if worker.is_full or not is_ready:
            leaving = fan.groups
        else:
            leaving = tuple(group for group in fan.groups if group.stream.held)
        if not leaving:
            return
        self._leave(fan, leaving)
        for group in leaving:
            group.next_revision = batch.before + 1
            worker.send(BEHIND.pack(Delivery.BEHIND, group.handle, group.next_revision))
            self.catch_up.add(group, batch.after)

    # --- gaps ------------------------------------------------------------------------------------------------

    def _keep_early(self, body: bytes, with_previous: bool, before: int) -> None:
        """Keep a batch that was published behind a gap."""
        if not self._gap_end:
            self._read_gap(before)
        if self._early_bytes > EARLY_BYTES_MAX:
            self._early.clear()
            self._early_bytes = 0
        self._early.append((body, with_previous))
        self._early_bytes += len(body)

    def _read_gap(self, last_revision: int) -> None:
        self._gap_end = last_revision
        self._gap_with_previous = self._previous_groups > 0
        self._read_history(
            HistoryRead(
                _GAP_READ,
                self.revision + 1,
                last_revision,
                SLICE_REVISIONS_MAX,
                SLICE_BYTES_MAX,
                self._gap_with_previous,
                *EVERYTHING,
            )
        )

    def _fill_gap(self, compact_revision: int, complete_revision: int, changes: list[Change], size: int) -> None:
        end, self._gap_end = self._gap_end, 0
        if compact_revision:
            self._skip_gap(end)
        elif complete_revision > self.revision:
            self._publish(EventBatch(self.revision, complete_revision, changes, self._gap_with_previous, size))
        self._wake_future()
        if self.revision < end:
            self._read_gap(end)
            return
        early, self._early = self._early, deque()
        self._early_bytes = 0
        for body, with_previous in early:
            self._deliver(body, with_previous)

    def _skip_gap(self, end: int) -> None:
        """The next revisions were compacted. Move all synced groups to catch-up, where each gets its own answer."""
        for worker in self._workers:
            synced = [group for group in worker.groups.values() if group.state is GroupState.SYNCED]
            for group in synced:
                self._leave(group.fan, (group,))
                group.next_revision = self.revision + 1
                worker.send(BEHIND.pack(Delivery.BEHIND, group.handle, group.next_revision))
                self.catch_up.add(group, end)
        self.revision = end

    # --- groups between the states -----------------------------------------------------------------------------

    def _place(self, group: Group) -> None:
        """Put a group into the state that its next revision requires."""
        if self.revision == _UNKNOWN or group.next_revision > self.revision + 1:
            group.state = GroupState.FUTURE
            heappush(self._future, group)
        elif group.next_revision <= self.revision:
            self.catch_up.add(group, self.revision)
        elif group.fan.form & PREVIOUS and not self._previous_requested:
            group.state = GroupState.UNCONFIRMED
            self._unconfirmed[group] = None
        else:
            self._sync(group)

    def _place_again(self, groups: Iterable[Group], state: GroupState) -> None:
        """Do the same for those of `groups` that are still in `state`."""
        for group in groups:
            if group.state is state:
                self._place(group)

    def _sync(self, group: Group) -> None:
        """Move a group that has reached the current revision into its fan."""
        own = group.fan
        fan = own
        for other in self._ranges.targets(own.key, own.range_end):
            if other.worker is own.worker and other.form == own.form:
                fan = other
                break
        else:
            self._ranges.add(own.key, own.range_end, own)
        peer = fan.of_stream(group.stream)
        fan.add(group)
        group.state = GroupState.SYNCED
        group.next_revision = 0
        fan.worker.send(SYNCED.pack(Delivery.SYNCED, group.handle, self.revision, peer.handle if peer else NO_GROUP))

    def _leave(self, fan: Fan, leaving: tuple[Group, ...]) -> None:
        """Take synced groups out of their fan; each gets a fan of its own."""
        fan.remove(leaving)
        if fan.is_empty:
            self._ranges.remove(fan.key, fan.range_end, fan)
        for group in leaving:
            group.fan = Fan(fan.worker, fan.key, fan.range_end, fan.form)

    def _wake_future(self) -> None:
        """Place the groups whose first revision is now the next one."""
        future = self._future
        while future and future[0].next_revision <= self.revision + 1:
            group = heappop(future)
            if group.state is GroupState.FUTURE:
                self._place(group)
            else:
                self._future_gone -= 1

    def _advance(self, cohort: Cohort, complete_revision: int, changes: list[Change]) -> None:
        """Send a cohort its slice of history; then read on, or make it synced."""
        cohort.add(changes)
        reached = complete_revision
        if complete_revision >= cohort.last_revision:
            recent = self.catch_up.recent(cohort.last_revision, self.revision, cohort.with_previous)
            if recent is not None:
                cohort.add(recent)
                reached = self.revision
        for bucket in cohort.buckets:
            groups = [group for group in bucket.groups if group.state is GroupState.READING]
            if not groups:
                continue
            following = max(bucket.next_revision, reached + 1)
            if bucket.events:
                bucket.fan.worker.send_events(groups, bucket.events, self.revision, following)
            for group in groups:
                group.next_revision = following
        if complete_revision < cohort.first_revision:
            self._stalled += cohort.groups
        else:
            self._place_again(cohort.groups, GroupState.READING)

    def _compacted(self, cohort: Cohort, compact_revision: int) -> None:
        """A part of the needed history was compacted: tell the groups that need it."""
        for group in cohort.groups:
            if group.next_revision < compact_revision:
                worker = group.fan.worker
                worker.send(COMPACTED.pack(Delivery.COMPACTED, group.handle, compact_revision))
                self.close(worker, group.handle)
        self._place_again(cohort.groups, GroupState.READING)

    def _announce_needs(self) -> None:
        """Tell storage whether events must carry previous values, if that changed. A need is withdrawn only after its
        confirmation, so that a confirmation never belongs to an older need.
        """
        needed = self._previous_groups > 0
        if needed == self._previous_needed or (self._previous_needed and not self._previous_requested):
            return
        self._previous_needed = needed
        self._previous_requested = False
        self._need(needed)
