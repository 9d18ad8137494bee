"""The steward of a running member, with stand-ins for the cluster."""

import asyncio
import signal
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from harness.deadlines import until
from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.consensus.members.membership import Member
from quorate.consensus.start.member_list import ReportedMembers
from quorate.discovery import steward
from quorate.discovery.root_user import Login
from quorate.discovery.roster import volume
from quorate.discovery.roster.census import RosterPeers
from quorate.discovery.roster.leaving import Leaving
from quorate.node.places import SUPERVISOR_PID_VARIABLE
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors

URLS = ["http://q-0:2379"]
MEMBERS = [Member(at + 1, (f"http://q-{at}:2380",), client_urls=(f"http://q-{at}:2379",)) for at in range(2)]


class Root:
    """Root's password in the cluster and in the file. The cluster has no leader while `password` is None."""

    def __init__(self, path):
        self.password, self.file, self.logins = "one", path, 0
        path.write_text("one")
        self.config = Config(root_password_file=str(path), advertise_client_urls=URLS)
        self.login = Login(self.config)

    async def authenticate(self, connection):
        self.logins += 1
        if connection._password != self.password:
            error = errors.AUTH_FAILED if self.password else errors.NO_LEADER
            raise EtcdError(error.code, error.text)
        return "token"

    def used(self):
        asyncio.run(self.login.refresh(URLS))
        return self.login.config.discovery_password


@pytest.fixture
def root(tmp_path, monkeypatch):
    made = Root(tmp_path / "password")
    monkeypatch.setattr(Connection, "_authenticate", lambda connection, _deadline: made.authenticate(connection))
    assert "one" == made.used()
    return made


@pytest.mark.parametrize("content", ["two", ""])
def test_the_last_accepted_password_outlasts_a_bad_file(root, content, caplog):
    root.file.write_text(content)
    assert "one" == root.used()
    assert "write root's password into --root-password-file" in caplog.text


def test_a_refused_password_is_used_once_the_cluster_has_it(root):
    root.file.write_text("two")
    root.used()
    root.password = "two"
    assert "two" == root.used()


def test_an_unchanged_file_costs_no_login(root):
    assert ("one", 1) == (root.used(), root.logins)


def test_a_cluster_without_a_leader_does_not_judge_the_file(root, caplog):
    root.file.write_text("two")
    root.password = None
    with pytest.raises(EtcdError, match="no leader"):
        root.used()
    assert ("one", "") == (root.login.config.discovery_password, caplog.text)


@pytest.mark.parametrize("changed", ["file", "cluster"])
def test_a_wrong_file_is_logged_before_the_member_needs_it(root, caplog, monkeypatch, changed):
    async def watch():
        task = asyncio.create_task(steward.follow_password(root.config, root.login))
        await until(lambda: "can neither join nor leave" in caplog.text)
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task

    monkeypatch.setattr(steward, "PASSWORD_S", 0)
    if changed == "file":
        root.file.write_text("two")
    else:
        root.password = "two"
    asyncio.run(watch())


@pytest.fixture
def second(root, tmp_path):
    """The settings of position 1. Its size is in the file `size`."""
    urls = [member.peer_urls[0] for member in MEMBERS]
    places = {"data_dir": str(tmp_path), "roster_size": str(tmp_path / "size")}
    config = replace(root.config, roster=urls, initial_advertise_peer_urls=urls[1:], **places)
    config.member_path.mkdir()
    return config


def stop(config, monkeypatch, *answers):
    """Stop a member while the peer ports give these answers."""
    monkeypatch.setattr(RosterPeers, "_ask", lambda peers, url: answers[peers.urls.index(url)])
    asyncio.run(steward.leave_if_surplus(Leaving(config, Login(config))))


@pytest.mark.parametrize(
    "own_list", [ReportedMembers(1, MEMBERS, 0), "it has none"], ids=["refused login", "no own list"]
)
def test_a_member_that_the_others_have_removed_does_not_delay_its_stop(root, second, monkeypatch, caplog, own_list):
    Path(second.roster_size).write_text("1")
    root.password = "two"
    stop(second, monkeypatch, ReportedMembers(1, MEMBERS[:1], 9), own_list)
    assert "the others have removed this member" in caplog.text
    assert not volume.has_mark(second, volume.REMOVED)


def test_a_member_that_runs_on_a_left_over_volume_marks_it_and_ends_its_node(second, monkeypatch):
    answers, stop, signals = (ReportedMembers(2, MEMBERS[:1], 9), ReportedMembers(1, MEMBERS, 0)), asyncio.Event(), []
    monkeypatch.setattr(RosterPeers, "_ask", lambda peers, url: answers[peers.urls.index(url)])
    monkeypatch.setenv(SUPERVISOR_PID_VARIABLE, "99999999")
    monkeypatch.setattr(steward.os, "kill", lambda *sent: (signals.append(sent), stop.set()))
    Path(second.roster_size).write_text("2")
    asyncio.run(asyncio.wait_for(steward.follow_roster(second, Leaving(second, Login(second)), stop), 60))
    assert [(99999999, signal.SIGTERM)] == signals
    assert "the cluster 2 runs" in (second.member_path / volume.STRANGER).read_text()


@pytest.mark.parametrize(("size", "expected"), [("1", [2]), ("2", []), ("0", []), ("unreadable", [])])
def test_a_stopping_member_leaves_only_if_the_size_was_lowered(second, monkeypatch, size, expected):
    removed = []

    async def call(_connection, method, request):
        if method is methods.MEMBER_REMOVE:
            removed.append(request.ID)
        if method is methods.STATUS:
            return rpc.StatusResponse(leader=1)
        return rpc.MemberListResponse(members=[rpc.Member(ID=member.id) for member in MEMBERS])

    monkeypatch.setattr(Connection, "call", call)
    monkeypatch.setattr(steward, "SIZE_S_MAX", 0)
    Path(second.roster_size).write_text(size)
    stop(second, monkeypatch, ReportedMembers(1, MEMBERS, 9), ReportedMembers(1, MEMBERS, 9))
    assert (expected, bool(expected)) == (removed, volume.has_mark(second, volume.REMOVED))
