"""The steps of `--join` and `--replace` against a model of the member calls, cut before and after each call."""

import asyncio
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from quorate.client import methods
from quorate.client.errors import UNAVAILABLE, EtcdError
from quorate.consensus.start.member_list import ReportedMembers
from quorate.discovery import joining, promotion
from quorate.discovery.registry import DiscoveryFailed
from quorate.node.settings import validation
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors


class Killed(Exception):
    pass


class Model:
    """Three members, of which m3 is lost. Raises `fault` at the moment `cut`; each call has two moments."""

    def __init__(self, cut: int = -1, fault: Exception | None = None) -> None:
        self.members = {n: rpc.Member(ID=n, name=f"m{n}", peerURLs=[f"http://m{n}:2380"]) for n in (1, 2, 3)}
        self.running = {1, 2}
        self.reached: dict[int, frozenset[int]] = {}  # by the member that dials; an older release does not tell
        self.changes: list[str] = []
        self._moments, self._cut, self._fault = count(), cut, fault

    def answers(self, member: rpc.Member) -> bool:
        return member.ID in self.running

    def fetch(self, url: str, _timeout_s: float) -> ReportedMembers:
        number = next(one.ID for one in self.members.values() if url in one.peerURLs)
        if number not in self.running:
            raise OSError("connection refused")
        return ReportedMembers(1, [], 1, self.reached.get(number))

    async def call(self, method: object, request: Any) -> object:
        self._moment()
        answer: object = rpc.MemberListResponse(members=self.members.values())
        if method is methods.MEMBER_REMOVE:
            self.changes.append(f"remove {self.members.pop(request.ID).name}")
        elif method is methods.MEMBER_ADD:
            self.members[9] = rpc.Member(ID=9, peerURLs=request.peerURLs, isLearner=request.isLearner)
            self.changes.append("add learner" if request.isLearner else "add voter")
            answer = rpc.MemberAddResponse(member=self.members[9])
        elif method is methods.MEMBER_PROMOTE:
            self.members[request.ID].isLearner = False
            self.changes.append("promote")
        self._moment()
        return answer

    def _moment(self) -> None:
        if next(self._moments) == self._cut and self._fault:
            raise self._fault


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(joining, "SILENCE_S", 0)
    monkeypatch.setattr(joining, "PAUSE_S", 0)


def config(directory: Path, name: str, host: str, lost: str = "") -> Config:
    own = Config(name=name, data_dir=str(directory), join=["http://m1:2379"], replace=lost)
    return replace(own, initial_advertise_peer_urls=[f"http://{host}:2380"])


def enter(own: Config, model: Any) -> None:
    asyncio.run(joining.enter(own, model, model.answers))


@pytest.mark.parametrize("fault", [Killed(), EtcdError(UNAVAILABLE, "etcdserver: request timed out")])
@pytest.mark.parametrize(
    ("name", "host", "lost"), [("m4", "m4", ""), ("m4", "m4", "m3"), ("m3", "m4", "m3"), ("m4", "m3", "3")]
)
def test_each_change_is_made_once_and_in_order(tmp_path, name, host, lost, fault):
    for cut in range(11):
        own, model = config(tmp_path / str(cut), name, host, lost), Model(cut, fault)
        try:
            enter(own, model)
        except Killed:
            enter(own, model)
        assert ["remove m3"] * bool(lost) + ["add learner"] == model.changes
        assert joining.mark_of(own).exists()


@pytest.mark.parametrize(
    ("name", "host", "lost", "running", "text"),
    [
        ("m4", "m4", "m2", {1, 2}, "m2 answers at"),
        ("m2", "m2", "", {1, 2}, "m2 answers at"),
        ("m4", "m4", "m7", {1, 2}, "names none of the members"),
        ("m3", "m4", "", {1, 2}, "add --replace m3"),
        ("m4", "m3", "", {1, 2}, "add --replace m3"),
        ("m2", "m4", "m3", {1, 2}, "choose another --name"),
        ("m4", "m2", "m3", {1, 2}, "m2 has this peer URL"),
        ("m4", "m4", "m3", set(), "no member answers"),
        ("m4", "localhost", "m3", {1, 2}, "set --initial-advertise-peer-urls"),
    ],
)
def test_a_refusal_changes_nothing(tmp_path, name, host, lost, running, text):
    own, model = config(tmp_path, name, host, lost), Model()
    model.running = running
    with pytest.raises(DiscoveryFailed, match=text):
        enter(own, model)
    assert ([], False) == (model.changes, joining.mark_of(own).exists())


@pytest.mark.parametrize(
    "name",
    [
        *("NO_LEADER", "NOT_LEADER", "LEADER_CHANGED", "TIMEOUT", "TIMEOUT_LEADER_TRANSFER", "REQUEST_CANCELLED"),
        *("UNHEALTHY", "STOPPED", "TOO_MANY_REQUESTS", "TOO_MANY_LEARNERS", "NOT_SUPPORTED_FOR_LEARNER"),
        *("MEMBER_NOT_ENOUGH_STARTED", "AUTH_OLD_REVISION", "INVALID_AUTH_TOKEN"),
    ],
)
def test_an_error_that_passes_by_itself_is_waited_out(tmp_path: Path, name: str) -> None:
    error = getattr(errors, name)
    model = Model(2, EtcdError(int(error.code), error.text))
    enter(config(tmp_path, "m4", "m4", "m3"), model)
    assert ["remove m3", "add learner"] == model.changes


def test_a_member_that_lost_its_disk_does_not_replace_again(tmp_path: Path) -> None:
    model = Model()
    model.running = {1}
    enter(config(tmp_path, "m3", "m3", "m2"), model)
    assert [] == model.changes


def test_a_learner_is_promoted_once_and_only_after_its_start(tmp_path: Path) -> None:
    own, model = config(tmp_path, "m4", "m4"), Model()
    connection: Any = model
    enter(own, model)
    assert not asyncio.run(promotion.attempt(own, connection, model.fetch))
    model.members[9].name = "m4"
    assert [True, True] == [asyncio.run(promotion.attempt(own, connection, model.fetch)) for _ in range(2)]
    assert ["add learner", "promote"] == model.changes


@pytest.mark.parametrize("flags", [{"join": []}, {"force_new_cluster": True}, {"discovery_srv": "example.com"}])
def test_contradicting_flags_are_refused(tmp_path: Path, flags: dict[str, Any]) -> None:
    with pytest.raises(validation.Invalid, match="--join"):
        validation.check(replace(config(tmp_path, "m4", "m4", "m3"), **flags))


def test_a_learner_is_promoted_only_when_each_running_voter_has_reached_it(tmp_path: Path) -> None:
    own, model = config(tmp_path, "m4", "m4"), Model()
    connection: Any = model
    enter(own, model)
    model.members[9].name = "m4"
    model.reached = {1: frozenset({2, 9}), 2: frozenset({1})}
    with pytest.raises(DiscoveryFailed, match=r"^m2 cannot reach this member at http://m4:2380.*member remove 9"):
        asyncio.run(promotion.attempt(own, connection, model.fetch))
    assert ["add learner"] == model.changes
    model.reached[2] |= {9}
    assert asyncio.run(promotion.attempt(own, connection, model.fetch))


@pytest.mark.parametrize(
    ("cut", "error", "running", "text"),
    [
        (2, EtcdError(12, "unknown method MemberAdd"), {1, 2}, "not a peer URL: write --join http://m1:2379$"),
        (2, errors.TOO_MANY_LEARNERS, {1, 2}, "learner m3 at http://m3:2380 does not answer.*member remove 3`$"),
        (2, errors.TOO_MANY_LEARNERS, {1, 2, 3}, "learner m3 at http://m3:2380 has to get .*member promote 3`$"),
        (2, errors.UNHEALTHY, {1, 3}, "no answer from m2 at http://m2:2380"),
        (2, errors.MEMBER_NOT_ENOUGH_STARTED, {1, 3}, "no answer from m2 at http://m2:2380"),
        (0, EtcdError(UNAVAILABLE, "connection refused"), {1, 2}, "client URL of a running member"),
        (0, errors.PERMISSION_DENIED, {1, 2}, "--discovery-user names"),
    ],
)
def test_a_failure_names_its_cause_and_its_cure(tmp_path, monkeypatch, cut, error, running, text):
    monkeypatch.setattr(joining, "PATIENCE_S", -1)
    model = Model(cut, EtcdError(int(error.code), error.text))
    model.running = running
    model.members[1].clientURLs.append("http://m1:2379")
    model.members[3].isLearner = True
    with pytest.raises(DiscoveryFailed, match=text):
        enter(config(tmp_path, "m4", "m4"), model)
