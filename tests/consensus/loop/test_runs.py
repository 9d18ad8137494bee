"""Messages of an earlier run of a process are not attributed to the present one, and repeated requests are checked
again.
"""

import errno
import json
import time
from concurrent.futures import Future
from http import HTTPStatus
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from harness.deadlines import until
from harness.fakes.neighbours import FakeApi, FakeStorage, NoNetwork, grown
from quorate.consensus.loop import retention as retention_of
from quorate.consensus.loop.driver import Driver
from quorate.consensus.members.membership import Member
from quorate.consensus.peers.frames import CallReply, ForwardedCall
from quorate.consensus.raft.messages import (
    NOBODY,
    EntryKind,
    Forward,
    ForwardRefused,
    Heartbeat,
    Refusal,
)
from quorate.consensus.recovery.replacement import ReplacementClaim
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.messages import APPLIED, CLUSTER_CALL, STORAGE_HELLO, ClusterOp, Kind, Origin, pack_chunk
from tests.consensus.local_member import (
    TWO,
    connected_api,
    local_member,
    member,
    other_id,
    propose_addition,
    put,
)


def told_of_a_leader(driver: Driver) -> int:
    """Make the other of two members the leader, although it is not running."""
    other = other_id(driver)
    driver.enqueue([Heartbeat(other, driver.member_id, 1, 0, 0)])
    driver.turn()
    assert driver.core.leader_id == other
    return other


def sent_by(driver: Driver, kind: type[Any]) -> list[Any]:
    return [message for message in cast("NoNetwork", driver.network).sent if isinstance(message, kind)]


async def test_an_answer_to_a_call_of_an_earlier_run_is_dropped(tmp_path: Path) -> None:
    numbers: list[int] = []
    for _ in range(2):
        async with local_member(tmp_path, initial_cluster=TWO) as made:
            driver = made.driver
            other = told_of_a_leader(driver)
            outcomes: list[object] = []
            request = rpc.MemberRemoveRequest(ID=5).SerializeToString()
            made.calls.perform(ClusterOp.MEMBER_REMOVE, request, outcomes.append)
            driver.turn()
            numbers += [call.number for call in sent_by(driver, ForwardedCall)]
            driver.enqueue([CallReply(other, driver.member_id, 1, numbers[0], 0, b"")])
            driver.turn()
    assert len(numbers) == 2
    assert not outcomes, "the answer was to what was asked before the restart"


async def test_a_refusal_for_an_earlier_run_rejects_nothing(tmp_path: Path) -> None:
    channel = cast("Any", SimpleNamespace(send=lambda *_parts: None))
    chunk = pack_chunk(Origin(1, 1, 0), 1, [put(b"x")])
    references: list[int] = []
    for _ in range(2):
        async with member(tmp_path, initial_cluster=TWO) as driver:
            other = told_of_a_leader(driver)
            driver.proposals.add(channel, chunk, time.monotonic())
            driver.turn()
            references += [forward.ref for forward in sent_by(driver, Forward) if forward.kind == EntryKind.BATCH]
            driver.enqueue([ForwardRefused(other, driver.member_id, 0, references[0], Refusal.OVERLOADED)])
            driver.turn()
            failed = driver.proposals.failed
    assert len(references) == 2
    assert failed == 0, "what the leader took would be told as refused"


async def test_a_write_waits_for_the_stream_to_a_known_leader_and_a_call_does_not(tmp_path: Path) -> None:
    """A held call could not be withdrawn, and would overtake a newer one."""
    async with local_member(tmp_path, initial_cluster=TWO, election_timeout=50_000) as made:
        driver = made.driver
        driver.network.can_forward = False
        told_of_a_leader(driver)

        def sent() -> list[int]:
            batches = [forward for forward in sent_by(driver, Forward) if forward.kind == EntryKind.BATCH]
            return [len(batches), len(sent_by(driver, ForwardedCall))]

        async with connected_api(tmp_path) as api:
            made.calls.perform(ClusterOp.MEMBER_REMOVE, rpc.MemberRemoveRequest(ID=5).SerializeToString(), [].append)
            api.propose(b"x")
            await until(lambda: driver.proposals.waiting or sent()[0])
            assert [0, 1] == sent()
            driver.network.can_forward = True
            await until(lambda: [1, 1] == sent())


async def test_messages_from_before_a_restart_of_storage_are_ignored(tmp_path, monkeypatch):
    async with member(tmp_path) as driver:
        await until(lambda: driver.core.commit_index > 0)
        stream = driver.stream

        def received(_frames_max: int) -> list[object]:
            driver._opened(stream.channel, STORAGE_HELLO.pack(0, False))
            return [(stream.channel, [(Kind.APPLIED, APPLIED.pack(99, 99))])]

        with monkeypatch.context() as patch:
            patch.setattr(driver._endpoint, "receive", received)
            driver.turn()
        assert stream.is_open
        assert (stream.applied_index, stream.durable_index) == (0, 0)


async def test_the_membership_at_an_index_beyond_the_log_is_unknown(tmp_path: Path) -> None:
    async with member(tmp_path) as driver:
        await until(lambda: driver.seen_index > 0)
        assert driver.membership_at(driver.seen_index) is not None
        assert driver.membership_at(driver.seen_index + 1) is None


async def test_storage_ignores_a_snapshot_older_than_its_state(tmp_path: Path) -> None:
    """A healing member keeps its database. The snapshot of a leader whose storage lags may be older."""
    async with member(tmp_path, initial_cluster=TWO) as driver:
        with FakeStorage(tmp_path, [], durable_index=200) as storage:
            await until(lambda: driver.stream.start_index == 200)
            for index in (100, 200, 201):
                driver.stream.install(index, 1, "image")
            driver.schedule()
            await until(lambda: storage.installed)
            assert storage.installed == [(201, 1, "image")]


async def test_the_second_of_two_concurrent_additions_of_an_address_fails(tmp_path: Path) -> None:
    async with local_member(tmp_path, max_learners=5) as made:
        driver = made.driver
        with FakeStorage(tmp_path, []), FakeApi(tmp_path) as api:
            await until(lambda: api.channel.opened and driver.core.commit_index > 0)
            urls = ["http://localhost:1"], ["http://localhost:1", "http://localhost:2"]
            for number, listed in enumerate(urls, 1):
                request = rpc.MemberAddRequest(peerURLs=listed, isLearner=True).SerializeToString()
                api.channel.send(Kind.CLUSTER_CALL, CLUSTER_CALL.pack(number, ClusterOp.MEMBER_ADD), request)
            api.flush()
            await grown(api.replies, 2)
            assert [api.replies[1][0], api.replies[2][0]] == [0, errors.PEER_URL_EXIST.id]
            assert len(driver.membership.members) == 2


async def test_a_member_is_replaced_only_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An earlier leader may still commit its change. A second replacement would create an id without a member."""
    async with local_member(tmp_path, max_learners=5) as made:
        driver = made.driver
        clock = count(1000).__next__  # each second has its own ids
        monkeypatch.setattr("quorate.wire.system.clock", SimpleNamespace(**vars(time) | {"time": clock}))
        with FakeStorage(tmp_path, []):
            learner = Member(5, ("http://localhost:1",), is_learner=True)
            await propose_addition(driver, learner)
            answers: list[Future[tuple[HTTPStatus, bytes]]] = [Future(), Future()]
            await until(lambda: 5 in driver.membership.members)
            for answer in answers:
                made.replacing._decide(ReplacementClaim(0, 5, learner.peer_urls), answer)
            await until(lambda: all(answer.done() for answer in answers))
            assert [HTTPStatus.OK, HTTPStatus.SERVICE_UNAVAILABLE] == [answer.result()[0] for answer in answers]
            granted = json.loads(answers[0].result()[1])["id"]
            assert driver.membership.members.keys() == {driver.member_id, granted}


async def test_a_restarted_member_reaches_members_whose_addition_is_uncommitted(tmp_path: Path) -> None:
    newcomer = Member(5, ("http://localhost:1",))
    async with member(tmp_path) as driver:
        await propose_addition(driver, newcomer)
    async with member(tmp_path) as driver:
        assert 5 in driver.core.conf_state.voters
        assert driver.members.member(5) == newcomer
        assert driver.members.member(6) is None


async def test_a_read_without_an_answer_of_the_leader_is_rejected_in_time(tmp_path: Path) -> None:
    async with member(tmp_path, initial_cluster=TWO) as driver, connected_api(tmp_path) as api:
        other = told_of_a_leader(driver)
        driver.reads._timeout_s = 0.1
        chunk = api.read(b"x")

        def refused() -> bool:
            driver.enqueue([Heartbeat(other, driver.member_id, driver.core.term, 0, 0)])
            return bool(api.refusals)

        await until(refused)
        assert driver.core.leader_id != NOBODY
        assert [(chunk, errors.TIMEOUT.id)] == api.refusals
        assert not driver.reads._requested


async def test_a_full_disk_keeps_the_log_longer_and_does_not_end_the_member(tmp_path, monkeypatch):
    async with member(tmp_path) as driver:
        await until(lambda: driver.core.commit_index > 0)
        retention = driver._retention
        dropped: list[int] = []
        is_full = True

        def write(_meta: object) -> None:
            if is_full:
                raise OSError(errno.ENOSPC, "No space left on device")

        with monkeypatch.context() as patch:
            patch.setattr(retention_of, "CHECK_S", 0.0)
            patch.setattr(driver.wal, "can_drop", lambda _index: True)
            patch.setattr(driver.wal, "compact", dropped.append)
            patch.setattr(retention._files, "write", write)
            retention.drop_segments(1.0, driver.seen_index, driver.membership, driver.seen_index)
            assert not dropped
            is_full = False
            retention.drop_segments(2.0, driver.seen_index, driver.membership, driver.seen_index)
            assert len(dropped) == 1
