"""The loop of the storage process over real sockets, with fake neighbours."""

import time
from functools import partial

import pytest

from harness import deadlines
from quorate.proto import rpc_pb2
from quorate.storage import answers, background, service
from quorate.storage.db import database, scrub
from quorate.storage.machine import corruption
from quorate.storage.mvcc import kvstore, ranges
from quorate.storage.reads import flows, scans
from quorate.wire import errors
from quorate.wire.identity import NODE
from quorate.wire.lineage import Lineage
from quorate.wire.messages import (
    APPLIED,
    ENTRY,
    EVENTS,
    LAST_PART,
    REFUSE,
    RESULT_BYTES,
    RESULT_PART,
    STORAGE_HELLO,
    STORAGE_WORKER,
    AppliedKind,
    Kind,
    Op,
    Origin,
    Part,
    RoleReport,
    chunks_of,
    commands_of,
    pack_chunk,
    pack_command,
    unpack_results,
)
from quorate.wire.sockets import Address
from tests.storage.ring import CLUSTER_ID, MEMBER_ID, Ring, compaction, fill_disk, get, grant, put


def test_a_put_is_answered_to_its_worker_and_published_to_watch(ring: Ring) -> None:
    ring.entry(put(b"a"), put(b"b"), number=9)
    ((number, incarnation, first, results),) = ring.results()
    assert (9, ring.api.endpoint.incarnation, 0) == (number, incarnation, first)
    header = rpc_pb2.PutResponse.FromString(results[1][1]).header
    assert (CLUSTER_ID, MEMBER_ID, 3, 5) == (header.cluster_id, header.member_id, header.revision, header.raft_term)
    assert (1, 3, 2) == EVENTS.unpack_from(ring.received(ring.watch, Kind.EVENTS)[0])


def test_a_linearizable_and_a_serializable_read_see_the_entries_before_them(ring: Ring) -> None:
    ring.entry(put(b"a", b"1"))
    ring.read(get(b"a"), number=1)
    ring.results(2)
    ring.read(get(b"a"), number=2, kind=Kind.LOCAL)
    ((number, _, _, [(error_id, body)]),) = ring.results()
    assert (2, 0) == (number, error_id)
    assert b"1" == rpc_pb2.RangeResponse.FromString(body).kvs[0].value


def test_only_the_origin_is_answered(ring: Ring) -> None:
    ring.entry(put(b"a"), origin=Origin(99, 1, 0))
    ring.entry(put(b"a"), origin=Origin(MEMBER_ID, ring.api.endpoint.incarnation ^ 1, 0))
    ring.entry(put(b"a"), number=3)
    ((number, *_),) = ring.results()
    assert 3 == number


def test_a_rejected_proposal_of_storage_changes_nothing(ring: Ring) -> None:
    ring.consensus.channel.send(Kind.REFUSE, REFUSE.pack(1, ring.endpoint.incarnation, errors.TOO_MANY_REQUESTS.id))
    ring.apply(put(b"a"))
    assert 2 == ring.state.store.revision


def test_an_entry_that_was_applied_is_not_applied_again(ring: Ring) -> None:
    ring.entry(put(b"a"))
    ring.entry(put(b"a"), index=1)
    ring.index = 1
    ring.entry(put(b"a"), number=2)
    results = ring.results(2)
    assert [0, 2] == [number for number, *_ in results]
    assert 3 == ring.state.store.revision


@pytest.mark.parametrize("database", ["own", "empty", "foreign"])
@pytest.mark.parametrize("is_started", [True, False])
def test_a_member_that_waits_for_its_cluster_answers_only_probes(ring, monkeypatch, is_started, database):
    if database != "empty":
        ring.apply(put(b"a"))
        ring.until(lambda: not ring.state.is_dirty)
    ring.stop_storage()
    ring.start_storage_again()
    if database == "foreign":
        ring.state.lineage.current = Lineage(CLUSTER_ID + 1)
    ring.index = 9  # only a majority could confirm the entries up to here
    if is_started:
        ring.start()
    ring.consensus.channel.send(Kind.ROLE, RoleReport(CLUSTER_ID, MEMBER_ID, 5, 0, 0, False, False).pack())
    ring.until(lambda: ring.service._role)
    monkeypatch.setattr(service, "PROBES_WAIT_S", 0.0)
    key = rpc_pb2.RangeRequest(key=b"a").SerializeToString()
    status, read = pack_command(Op.STATUS, b""), pack_command(Op.RANGE, key)
    own_status, own_read = pack_command(Op.STATUS, b"", NODE), pack_command(Op.RANGE, key, NODE)
    chunks = [[read], [own_status, read], [pack_command(Op.HASH, b"", NODE)], [status], [own_status], [own_read]]
    for number, commands in enumerate(chunks):
        ring.read(*commands, number=number, kind=Kind.LOCAL)
    expected = [(3, 0)] * (database == "own") + [(4, 0), (5, errors.NOT_CURRENT.id)]
    assert expected == [(number, error_id) for number, _, _, [(error_id, _)] in ring.results(len(expected))]


def test_after_a_restart_local_reads_wait_for_the_replay(ring: Ring) -> None:
    ring.apply(put(b"a"))
    ring.until(lambda: not ring.state.is_dirty)
    ring.stop_storage()
    ring.start_storage_again()
    assert (1, 0) == STORAGE_HELLO.unpack_from(ring.consensus.opened[0])
    ring.read(get(b"b"), number=1, kind=Kind.LOCAL)
    ring.until(lambda: not ring.api.channel.backlog_bytes)
    ring.index = 2  # committed before the restart and lost in it
    ring.start()
    for _ in range(20):
        ring.service.turn(1)
    ring.entry(put(b"b"), number=2, index=2)
    (first, *_), (second, _, _, [(_, body)]) = ring.results(2)
    assert [2, 1] == [first, second]
    assert 1 == rpc_pb2.RangeResponse.FromString(body).count


@pytest.mark.parametrize("work", ["reads", "background"])
def test_storage_that_never_rests_reports_its_applied_index(ring: Ring, monkeypatch, work: str) -> None:
    """Otherwise consensus concludes that storage stands still, and a leader hands over."""
    ring.entry(put(b"a"))
    ring.until(lambda: APPLIED.pack(1, 0) in ring.consensus.of(Kind.APPLIED))
    monkeypatch.setattr(ring.service._poller, "wait", lambda _ms: True)  # a request arrives during every wait
    ring.service.turn(1)
    if work == "background":
        monkeypatch.setattr(ring.service.background, "advance", lambda _had_input: True)
    ring.entry(put(b"b"))
    ring.until(lambda: APPLIED.pack(2, 0) in ring.consensus.of(Kind.APPLIED))


def test_storage_reports_its_applied_and_durable_index(ring: Ring) -> None:
    ring.entry(put(b"a"))
    assert (1, 0) == APPLIED.unpack(ring.received(ring.consensus, Kind.APPLIED)[-1])
    ring.until(lambda: not ring.state.is_dirty)
    ring.state.database.start_checkpoint()
    ring.until(lambda: APPLIED.unpack(ring.consensus.of(Kind.APPLIED)[-1]) == (1, 1))


def test_a_large_range_is_answered_behind_its_neighbours(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ranges, "INLINE_KEYS_MAX", 10)
    for start in range(0, 3000, 500):
        ring.entry(*[put(b"k%05d" % number) for number in range(start, start + 500)])
    ring.results(6)
    ring.read(get(b"k00000"), get(b"k", b"l"), get(b"k00001"), number=4)
    ring.until(lambda: sum(len(unpack_results(body)[3]) for body in ring.api.of(Kind.RESULTS)) == 3)
    heard = sorted(ring.results(3), key=lambda each: each[2])
    assert [0, 1, 2] == [first for _, _, first, _ in heard]
    response = rpc_pb2.RangeResponse.FromString(heard[1][3][0][1])
    assert [b"k%05d" % number for number in range(3000)] == [pair.key for pair in response.kvs]
    assert 3000 == response.count


class LargeList:
    """A list of sixty stretches, of which the test plays the api worker."""

    KEYS, VALUE_BYTES = 600, 10_000

    def __init__(self, ring: Ring, monkeypatch: pytest.MonkeyPatch, is_paced: bool = False, limit: int = 0) -> None:
        """Without `is_paced`, the worker is of a release that makes no room."""
        ring.endpoint.channels[Address(Part.API)].knows_result_room = is_paced
        monkeypatch.setattr(scans, "SUM_RECORDS", 200)
        for module in (flows, scans):
            monkeypatch.setattr(module, "STRETCH_BYTES", 100_000)
            monkeypatch.setattr(module, "PART_BYTES", 20_000)
        monkeypatch.setattr(answers, "LATE_BACKLOG_BYTES", 20_000)
        self.ring = ring
        self.values = [b"%05d" % number * (self.VALUE_BYTES // 5) for number in range(self.KEYS)]
        for start in range(0, self.KEYS, 50):
            ring.apply(*[put(b"k%05d" % number, self.values[number]) for number in range(start, start + 50)])
        ring.read(get(b"k", b"l", limit=limit), number=4)
        ring.until(lambda: ring.service.answers._late)
        (self.flow,) = (answer.flow for answer in ring.service.answers._late.values())
        ring.until(lambda: ring.api.of(Kind.RESULT_PART))

    def stall(self) -> None:
        """Run storage alone until it has nothing more to do."""
        readers, deadline = self.ring.service.readers, time.monotonic() + 20
        while readers.running or readers.wants_turn or (self.flow.wants_more and not self.flow.is_complete):
            deadlines.check(deadline)
            self.ring.service.turn(1)

    def announced(self) -> int:
        ((*_, size),) = map(RESULT_BYTES.unpack, self.ring.received(self.ring.api, Kind.RESULT_SIZE))
        return size

    def received(self) -> int:
        return sum(len(part) - RESULT_PART.size for part in self.ring.api.of(Kind.RESULT_PART))

    def make_room(self, size: int) -> None:
        """Let storage read so far, and wait until it has sent all that it has read."""
        self.ring.api.channel.send(Kind.RESULT_ROOM, RESULT_BYTES.pack(4, self.ring.origin.incarnation, 0, size))
        self.ring.until(lambda: self.received() >= size)
        self.stall()
        self.ring.until(lambda: self.received() == self.flow.size)

    def overwrite_and_compact(self) -> None:
        self.ring.entry(put(b"k00549", b"newer"), put(b"k00599", b"newer"))
        self.ring.entry(compaction(self.ring.state.store.revision + 2))

    def response(self) -> rpc_pb2.RangeResponse:
        parts = partial(self.ring.api.of, Kind.RESULT_PART)
        self.ring.until(lambda: RESULT_PART.unpack_from(parts()[-1])[3] & LAST_PART)
        return rpc_pb2.RangeResponse.FromString(b"".join(part[RESULT_PART.size :] for part in parts()))


def test_a_list_is_read_as_it_is_sent_and_keeps_its_revision(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    large = LargeList(ring, monkeypatch)
    large.stall()
    assert large.flow.size < large.KEYS * large.VALUE_BYTES // 2
    large.overwrite_and_compact()
    response = large.response()
    assert (large.KEYS, large.values) == (response.count, [pair.value for pair in response.kvs])
    assert not ring.api.of(Kind.RESULT_SIZE)


@pytest.mark.parametrize("limit", [0, 550])
def test_a_paced_list_has_its_announced_size_and_holds_neither_memory_nor_the_wal(ring, monkeypatch, limit) -> None:
    large = LargeList(ring, monkeypatch, is_paced=True, limit=limit)
    size = large.announced()
    large.make_room(1_000_000)
    assert large.flow.size < 1_000_000 + 2 * scans.PART_BYTES + 2 * large.VALUE_BYTES  # one piece
    large.overwrite_and_compact()
    ring.until(lambda: ring.service.compaction.is_due)
    ring.service.commits.commit()
    assert database.checkpoint(ring.state.database.path)
    large.make_room(size)
    response = large.response()
    assert (size, large.KEYS, bool(limit)) == (large.received(), response.count, response.more)
    assert large.values[: limit or None] == [pair.value for pair in response.kvs]
    ring.until(lambda: not ring.service.compaction.is_due)


def test_a_compaction_ends_a_stalled_list_after_a_limited_wait(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background, "COMPACTION_WAIT_S_MAX", 0.05)
    large = LargeList(ring, monkeypatch, is_paced=True)
    size = large.announced()
    large.overwrite_and_compact()
    ring.until(lambda: ring.api.of(Kind.DROP_RESULT) and not ring.service.compaction.is_due)
    assert large.received() < size
    assert not any(RESULT_PART.unpack_from(part)[3] & LAST_PART for part in ring.api.of(Kind.RESULT_PART))
    assert not ring.service.answers._late


@pytest.mark.parametrize("call", ["defragment", "compact --physical"])
def test_a_call_that_frees_space_ends_a_stalled_list_and_follows_the_compaction(call, ring: Ring, monkeypatch) -> None:
    monkeypatch.setattr(background, "COMPACTION_WAIT_S_MAX", 1e9)
    large = LargeList(ring, monkeypatch, is_paced=True)
    large.announced()
    large.overwrite_and_compact()
    ring.until(lambda: ring.service.compaction.is_due)
    waits = pack_command(Op.COMPACTED, ring.state.store.compact_revision.to_bytes(8, "little"))
    ring.read(pack_command(Op.DEFRAGMENT, b"") if call == "defragment" else waits, number=77, kind=Kind.LOCAL)
    ring.until(lambda: 77 in [unpack_results(each)[0] for each in ring.api.of(Kind.RESULTS)])
    assert ring.api.of(Kind.DROP_RESULT)
    assert not ring.service.compaction.is_due


def test_a_list_that_has_begun_is_completed_on_a_full_disk(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    large = LargeList(ring, monkeypatch, is_paced=True)
    size = large.announced()
    ring.service.commits.again_at = float("inf")
    large.make_room(size)
    assert large.values == [pair.value for pair in large.response().kvs]


def test_a_paced_list_that_is_too_large_fails_before_it_is_read(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(flows, "ANSWER_BYTES_MAX", 5_000_000)
    large = LargeList(ring, monkeypatch, is_paced=True)
    ring.until(lambda: ring.api.of(Kind.RESULTS))
    assert large.received() < 1_000_000
    assert not ring.api.of(Kind.RESULT_SIZE)
    error_id, _text = ring.result()
    assert errors.TOO_MANY_REQUESTS.id == error_id


@pytest.mark.parametrize("is_paced", [False, True])
@pytest.mark.parametrize("end", ["its client has gone", "its worker has restarted"])
def test_a_list_is_not_read_to_its_end_if(end: str, is_paced: bool, ring: Ring, monkeypatch) -> None:
    large = LargeList(ring, monkeypatch, is_paced)
    large.stall()
    if end == "its client has gone":
        ring.api.channel.send(Kind.DROP_RESULT, ring.api.of(Kind.RESULT_PART)[0][: RESULT_PART.size])
    else:
        ring.neighbours.remove(ring.api)
        ring.api.endpoint.close()
        ring.api = ring.neighbour(Address(Part.API))
    ring.until(lambda: large.flow.is_unwanted and not any(ring.service.readers.revisions()))
    assert not large.flow.is_complete
    assert not ring.service.answers.is_late


def test_a_physical_compaction_is_answered_after_the_deletion(ring: Ring) -> None:
    ring.apply(*[put(b"a")] * 100)
    ring.compact(101)
    assert (1,) == ring.state.database.connection.execute("SELECT count(*) FROM history").fetchone()


def test_a_defragmentation_does_not_interrupt_other_work(ring: Ring) -> None:
    ring.free_many_pages()
    before = ring.state.database.size_bytes
    assert before > 2_000_000
    ring.read(pack_command(Op.DEFRAGMENT, b""), get(b"k1"), number=8, kind=Kind.LOCAL)
    heard = sorted(ring.results(2), key=lambda each: each[2])
    assert [(0, 0, b""), (1, 0)] == [(heard[0][2], *heard[0][3][0]), (heard[1][2], heard[1][3][0][0])]
    database = ring.state.database
    assert database.size_bytes == database.size_in_use_bytes < 200_000


@pytest.mark.parametrize("is_busy", [True, False])
def test_a_defragmentation_beside_requests_syncs_in_small_steps(ring: Ring, monkeypatch, is_busy: bool) -> None:
    monkeypatch.setattr(background, "BUSY_S", 1e9 if is_busy else -1)
    ring.free_many_pages()
    assert 0 == ring.state.database.durable_index
    ring.read(pack_command(Op.DEFRAGMENT, b""), number=8, kind=Kind.LOCAL)
    ring.results()
    assert is_busy == (ring.state.database.durable_index > 0)


def test_many_free_pages_are_released_after_a_start(ring: Ring) -> None:
    ring.free_many_pages()
    for megabytes, begins in ((0, False), (100, False), (1, True)):
        ring.stop_storage()
        ring.defrag_megabytes = megabytes
        ring.start_storage()
        assert ring.service.vacuum.is_due == begins
    ring.start()
    ring.until(lambda: not ring.service.vacuum.is_due)
    assert ring.state.database.size_bytes == ring.state.database.size_in_use_bytes


def test_a_failed_background_verification_does_not_count_as_success(ring, monkeypatch):
    def mistake(*_: object) -> None:
        raise OSError("the clock has gone")

    ring.stop_storage()
    monkeypatch.setattr(scrub, "_verify_records", mistake)
    ring.start_storage()
    with pytest.raises(OSError, match="the clock has gone"):
        ring.until(lambda: False)


def test_an_entry_that_takes_long_is_counted_and_logged(ring, caplog, monkeypatch):
    ring.apply(put(b"a", b"1"))
    assert ring.service.slow_applies == 0
    monkeypatch.setattr(ring.service, "_slow_apply_s", 0.0)
    ring.entry(put(b"a", b"2"), number=1)
    ring.results()
    assert ring.service.slow_applies == 1
    assert "apply request took too long" in caplog.text


def test_the_leader_expires_a_lease_and_its_keys_in_one_revision(ring: Ring) -> None:
    ring.entry(grant(7, 2))
    ring.entry(put(b"b", b"", lease=7), put(b"a", b"", lease=7))
    ring.results(2)
    ring.state.lessor.leases[7].deadline = 0.0
    ring.state.lessor._deadlines = [(0.0, 7)]
    ring.until(lambda: ring.consensus.of(Kind.READ))
    assert not ring.consensus.of(Kind.PROPOSE), "no quorum said yet that this member leads"
    ring.consensus.channel.send(Kind.READ, ring.consensus.of(Kind.READ)[0])
    (chunk,) = chunks_of(ring.received(ring.consensus, Kind.PROPOSE)[0])
    assert STORAGE_WORKER == chunk.origin.worker
    ((op, _, body),) = commands_of(chunk.commands)
    ring.entry(pack_command(op, body), origin=chunk.origin)
    ring.until(lambda: not ring.state.lessor.leases)
    assert 0 == len(ring.state.store.index.live)
    assert 4 == ring.state.store.revision


def test_the_first_entry_of_a_leader_extends_every_lease(ring: Ring) -> None:
    ring.apply(grant(7, 60))
    lease = ring.state.lessor.leases[7]
    lease.deadline = 0.0
    ring.state.lessor._deadlines = [(0.0, 7)]
    ring.index += 1
    ring.consensus.channel.send(Kind.ENTRY, ENTRY.pack(ring.index, 6, AppliedKind.NOOP))
    ring.until(lambda: lease.deadline)
    assert 60 < lease.remaining(time.monotonic()) <= 61


def test_a_leader_ends_no_lease_before_it_has_applied_earlier_entries(ring: Ring) -> None:
    ring.apply(grant(7, 60))
    role = RoleReport(CLUSTER_ID, MEMBER_ID, 6, MEMBER_ID, ring.index, True, False)
    ring.consensus.channel.send(Kind.ROLE, role.pack())
    ring.state.lessor._deadlines = [(0.0, 7)]
    ring.state.lessor.leases[7].deadline = 0.0
    for _ in range(20):
        ring.service.turn(1)
        ring.service.proposer._next_check = 0.0
        ring.consensus.turn()
    assert not ring.consensus.of(Kind.READ)
    assert not ring.consensus.of(Kind.PROPOSE)


def test_a_full_database_raises_the_alarm_before_it_rejects_writes(ring: Ring) -> None:
    ring.service.state.space.quota_bytes = 1
    ring.entry(put(b"a"))
    ring.read(pack_command(Op.OUT_OF_SPACE, b""), number=1, kind=Kind.LOCAL)
    (chunk,) = chunks_of(ring.received(ring.consensus, Kind.PROPOSE)[0])
    ((op, _, body),) = commands_of(chunk.commands)
    assert Op.ALARM == op
    request = rpc_pb2.AlarmRequest.FromString(body)
    assert (MEMBER_ID, rpc_pb2.NOSPACE) == (request.memberID, request.alarm)
    assert [] == ring.api.of(Kind.RESULTS)
    ring.entry(pack_command(op, body), origin=chunk.origin)
    assert [errors.NO_SPACE.id] * 2 == [error_id for _, _, _, [(error_id, _)] in ring.results(2)]


def test_a_rejection_is_sent_even_if_its_alarm_cannot_be_proposed(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(answers, "ALARM_S_MAX", 0.05)
    ring.service.state.space.quota_bytes = 1
    ring.entry(put(b"a"))
    error_id, _ = ring.result()
    assert errors.NO_SPACE.id == error_id


def test_a_disarmed_alarm_is_raised_again_at_once(ring: Ring) -> None:
    ring.service.state.space.quota_bytes = 1
    for number in range(1, 3):
        ring.entry(put(b"a"))
        ring.until(lambda number=number: len(proposed(ring, Op.ALARM)) == number)  # type: ignore[misc]
        ring.entry(pack_command(Op.ALARM, proposed(ring, Op.ALARM)[-1]))
        ring.until(lambda: ring.service.state.space.alarm_is_on)
        off = rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.DEACTIVATE, memberID=MEMBER_ID, alarm=rpc_pb2.NOSPACE)
        ring.entry(pack_command(Op.ALARM, off.SerializeToString()))
        ring.until(lambda: not ring.service.state.space.alarm_is_on)


def test_metrics_are_sent_on_request(ring: Ring) -> None:
    ring.apply(put(b"a"), put(b"b"))
    ring.api.channel.send(Kind.METRICS_READ, (7).to_bytes(8, "little"))
    (body,) = ring.received(ring.api, Kind.METRICS)
    assert body[:8] == (7).to_bytes(8, "little")
    assert b"\netcd_debugging_mvcc_keys_total 2.0\n" in body
    assert b"\netcd_mvcc_put_total 2.0\n" in body


def proposed(ring: Ring, op: Op) -> list[bytes]:
    """The bodies of the commands of one kind that storage proposed."""
    return [
        body
        for payload in ring.consensus.of(Kind.PROPOSE)
        for chunk in chunks_of(payload)
        for each, _, body in commands_of(chunk.commands)
        if each == op
    ]


def test_a_corruption_check_names_the_differing_member(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(corruption, "SETTLE_S", 0.1)
    ring.entry(put(b"a", b"1"))
    ring.entry(pack_command(Op.CORRUPT_CHECK, b""))
    ring.until(lambda: proposed(ring, Op.CORRUPT_REPORT))
    ((index, member_id, value),) = (corruption.REPORT.unpack(body) for body in proposed(ring, Op.CORRUPT_REPORT))
    assert (2, MEMBER_ID) == (index, member_id)
    reports = [(MEMBER_ID, value), (33, value), (44, value ^ 1)]
    ring.entry(*(pack_command(Op.CORRUPT_REPORT, corruption.REPORT.pack(2, *report)) for report in reports))
    ring.until(lambda: proposed(ring, Op.ALARM))
    (alarm,) = map(rpc_pb2.AlarmRequest.FromString, proposed(ring, Op.ALARM))
    assert (44, rpc_pb2.CORRUPT) == (alarm.memberID, alarm.alarm)


def test_the_leader_proposes_checks_and_compactions(ring: Ring) -> None:
    ring.stop_storage()
    ring.corrupt_check_ms = 10
    ring.compaction = ("periodic", "50ms")
    ring.start_storage()
    ring.until(lambda: all(len(each.opened) == 2 for each in ring.neighbours))
    ring.start()
    ring.entry(put(b"a", b"1"))
    ring.until(lambda: proposed(ring, Op.CORRUPT_CHECK) and proposed(ring, Op.COMPACT))
    assert 2 == rpc_pb2.CompactionRequest.FromString(proposed(ring, Op.COMPACT)[0]).revision


def test_the_rest_of_an_undecodable_entry_has_no_effect(ring: Ring) -> None:
    good = pack_chunk(ring.origin, 1, [put(b"a")])
    ring.index = 1
    ring.consensus.channel.send(Kind.ENTRY, ENTRY.pack(1, 5, AppliedKind.BATCH), good + good[:-1])
    ring.entry(put(b"b"))
    ring.until(lambda: ring.state.database.marks.applied_index == 2)
    assert [b"a", b"b"] == list(ring.state.store.index.live)
    assert 3 == ring.state.store.revision


@pytest.mark.parametrize("is_full", [False, True], ids=["", "with a full disk"])
def test_reads_use_no_memory_permanently(ring: Ring, is_full: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kvstore, "RECENT_BYTES_MAX", 100_000)
    ring.apply(*[put(b"k%d" % number, b"v" * 5000) for number in range(100)])
    ring.until(lambda: not ring.state.is_dirty)
    if is_full:
        fill_disk(ring.state)
        ring.apply(*[put(b"more%d" % number, b"v" * 5000) for number in range(20)])
    for number in range(100):
        ring.read(get(b"k%d" % number), number=number)
        ring.results()
    store = ring.state.store
    remembered = sum(len(blob) for blobs in (store._recent, store._recent_old) for blob in blobs.values())
    assert remembered < (400_000 if is_full else 200_000)
    if is_full:
        ring.read(get(b"more19"))
        _, body = ring.result()
        assert 1 == rpc_pb2.RangeResponse.FromString(body).count
