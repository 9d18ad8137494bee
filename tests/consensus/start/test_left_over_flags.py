"""Every combination of left-over flags, disks and peers, on the code that decides a start.

m1 belongs to a cluster of three. It starts again, and m2 and m3 dial it.
`tests/cluster/members/test_left_over_flags.py` runs some of the combinations on real processes.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from http import HTTPStatus
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from quorate.client import methods
from quorate.client.errors import UNAVAILABLE, EtcdError
from quorate.consensus.cluster.calls import as_proto
from quorate.consensus.log import loss_mark
from quorate.consensus.log.segments import segment_paths
from quorate.consensus.log.wal import Wal
from quorate.consensus.loop import rivals
from quorate.consensus.members.membership import Member, Membership, known_membership, pack_attributes, pack_newcomer
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.peers.handshake import URGENT, Hello, check_hello
from quorate.consensus.raft.confchange import encode
from quorate.consensus.raft.messages import ConfState, Entry, EntryKind, HardState
from quorate.consensus.recovery import lost_log
from quorate.consensus.recovery.lost_log import Hooks, StopRequested
from quorate.consensus.recovery.replacement import Grant, ReplacementClaim
from quorate.consensus.start import bootstrap, new_cluster, opening
from quorate.consensus.start.bootstrap import Start
from quorate.consensus.start.member_list import Patience, ReportedMembers
from quorate.discovery import joining
from quorate.discovery.registry import DiscoveryFailed
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings import validation
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from tests.consensus.start.starts import SEGMENT_BYTES, URLS, nobody

ALL = ",".join(f"m{number}={url}" for number, url in enumerate(URLS, 1))
SHORT = f"m1={URLS[0]}"
JOIN = {"join": ["http://127.0.0.2:2379"]}
EXTRAS: dict[str, dict[str, Any]] = {
    "none": {},
    "join": JOIN,
    "replace itself": JOIN | {"replace": "m1"},
    "replace another": JOIN | {"replace": "m3"},
    "force": {"force_new_cluster": True},
    "force and join": JOIN | {"force_new_cluster": True},
}
ORIGINS = ("founded by three", "grown from m1")
DISKS = ("whole", "empty", "old copy", "restored", "damaged", "healing")
PEERS = ("there", "late", "gone")

ENDED, WAITS, MEMBER, ALONE, OUTSIDER = "ended", "waits", "member", "alone", "founder without a majority"


class Site:
    """The files of m1, and the answers of m2 and m3."""

    def __init__(self, directory: Path, origin: str) -> None:
        self.are_there = self.is_restored = False
        self.own = Config(
            name="m1",
            data_dir=str(directory),
            run_dir=str(directory),
            unsafe_no_fsync=True,
            initial_advertise_peer_urls=URLS[:1],
            initial_cluster=ALL if origin == ORIGINS[0] else SHORT,
        )
        founded = new_cluster.beginning(self.own)
        self.own_id, members = founded.member_id, replace(founded.membership, index=0)
        payloads = [(EntryKind.ATTR, pack_attributes(self.own_id, "m1", ["http://127.0.0.1:2379"]))]
        ids = {member.name: member.id for member in members.members.values()}
        for number in (2, 3):
            name = f"m{number}"
            if name not in ids:
                ids[name] = number
                newcomer = pack_newcomer(Member(number, (URLS[number - 1],)))
                payloads.append((EntryKind.CONF, encode(ConfState(tuple(sorted(ids.values()))), newcomer)))
            payloads.append((EntryKind.ATTR, pack_attributes(ids[name], name, [f"http://127.0.0.{number}:2379"])))
        self.log = [Entry(index, 1, *payload) for index, payload in enumerate(payloads, 1)]
        self.cluster = known_membership(members, self.log, len(self.log))

    def prepare(self, disk: str, config: Config) -> None:
        if disk == "restored":
            self.is_restored = True
            meta = new_cluster.beginning(replace(config, initial_cluster_state="new"))
            config.wal_path.mkdir(parents=True)
            MetaFiles(config.wal_path).write(meta)
            Wal.create(config.wal_path, meta.membership.cluster_id, meta.member_id, SEGMENT_BYTES).close()
        elif disk != "empty":
            entries = self.log[:1] if disk == "old copy" else self.log
            start = bootstrap.start(self.own, nobody, SEGMENT_BYTES)
            start.wal.append(entries, HardState(1, 0, len(entries)))
            start.wal.close()
        if disk in ("damaged", "healing"):
            segment_paths(config.wal_path)[0].write_bytes(b"\xff" * 4096)
        if disk == "healing":
            self.are_there = True
            self.start(replace(self.own, initial_cluster=ALL)).wal.close()

    def fetch(self, url: str, _timeout_s: float) -> ReportedMembers:
        if not self.are_there or url == URLS[0]:
            raise OSError("connection refused")
        return ReportedMembers(self.cluster.cluster_id, self.cluster.ordered(), self.cluster.index)

    def grant(self, _url: str, claim: ReplacementClaim) -> Grant:
        if not self.are_there or claim.cluster_id not in (0, self.cluster.cluster_id):
            raise StopRequested  # it would ask for ever
        staying = [member for member in self.cluster.ordered() if member.id != self.own_id]
        self.own_id = 100 + len(self.cluster.removed)
        conf = ConfState(tuple(member.id for member in staying), (), (self.own_id,))
        newcomer = pack_newcomer(Member(self.own_id, (URLS[0],), is_learner=True))
        self.cluster = self.cluster.with_conf(self.cluster.index + 1, encode(conf, newcomer))
        return Grant(self.cluster.cluster_id, self.own_id, True, tuple(self.cluster.ordered()))

    @asynccontextmanager
    async def connect(self, *_: object) -> AsyncIterator[Site]:
        yield self

    async def call(self, method: object, _request: object) -> object:
        if not self.are_there:
            raise EtcdError(UNAVAILABLE, "connection refused")
        assert method is methods.MEMBER_LIST, "a left-over flag changes the members"
        return rpc.MemberListResponse(members=map(as_proto, self.cluster.ordered()))

    def start(self, config: Config) -> Start:
        validation.check(config)
        if config.join:
            config = replace(config, **joining.settings(config))
        return opening.open_log(config, self.fetch, SEGMENT_BYTES, Hooks(self.grant), 7, Patience(total_s=0))

    def run(self, config: Config, peers: str) -> str:
        """Start m1 and let the others dial it. Returns how it ends."""
        self.are_there = peers == "there"
        try:
            start = self.start(config)
        except (OperatorError, DiscoveryFailed, validation.Invalid) as error:
            assert "\n" not in str(error)  # noqa: PT017 - only some combinations are refused
            return self.run(config, "there") if peers == "late" else ENDED
        except StopRequested:
            return self.run(config, "there") if peers == "late" else WAITS
        wal = start.wal
        own = known_membership(start.meta.membership, wal.recovered, wal.last_index)
        has_empty_log = not wal.last_index and own.conf.is_voter(start.meta.member_id)
        wal.close()
        if peers != "gone" and self._is_stopped(start, own, has_empty_log):
            again = self.run(config, "there")
            assert ENDED == again or not (wal.directory / rivals.MARK).exists()
            return again
        if own.conf.voters == (start.meta.member_id,):
            return ALONE
        return MEMBER if own.cluster_id == self.cluster.cluster_id else OUTSIDER

    def _is_stopped(self, start: Start, own: Membership, has_empty_log: bool) -> bool:
        """Let the others dial, as the peer port decides."""
        judge = rivals.Rivals(
            start.meta.member_id, own, rivals.HistoryStart(start.begins_history, start.is_new, self.is_restored)
        )
        for sender in self.cluster.members.keys() - {self.own_id}:
            is_known = self.cluster.members[self.own_id].is_started
            hello = Hello(URGENT, self.cluster.cluster_id, sender, self.own_id, False, is_known, has_other_leader=True)
            if evidence := judge.evidence(hello, own.conf, has_served=False):
                assert evidence.ends_member
                rivals.leave_mark(start.wal.directory, evidence.text)
                return True
            status, _ = check_hello(hello, own, start.meta.member_id, has_empty_log)
            assert status is not HTTPStatus.GONE, "a member of the running cluster is told to end"
            if status is HTTPStatus.CONFLICT:
                loss_mark.leave_mark(start.wal.directory, "it is empty")
                return True
        return False


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("SILENCE_S", "PAUSE_S", "PATIENCE_S"):
        monkeypatch.setattr(joining, name, 0)
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda _descriptor: None)


@pytest.mark.parametrize(("origin", "disk", "peers"), list(product(ORIGINS, DISKS, PEERS)))
def test_no_left_over_flag_leaves_a_second_history(tmp_path, monkeypatch, origin, disk, peers):
    for number, flags in enumerate(product(EXTRAS, ("new", "existing"), (ALL, SHORT))):
        extra, state, listed = flags
        site = Site(tmp_path / str(number), origin)
        monkeypatch.setattr(joining, "connect", site.connect)
        monkeypatch.setattr(joining, "fetch_members", lambda _context, site=site: site.fetch)
        config = replace(site.own, initial_cluster_state=state, initial_cluster=listed, **EXTRAS[extra])
        site.prepare(disk, config)
        end = site.run(config, peers)
        if peers == "gone":  # only a member that never had others, or that the operator forces, continues alone
            is_first = disk in ("empty", "restored", "old copy") and (listed == SHORT or origin == ORIGINS[1])
            assert end != ALONE or is_first or (extra == "force" and disk not in ("damaged", "healing")), flags
        elif disk in ("whole", "healing") and "force" not in extra:
            assert MEMBER == end, flags
        else:  # the ids of a grown cluster are not those that its full list gives
            founds_another = origin == ORIGINS[1] and listed == ALL and disk in ("empty", "restored")
            assert end in (ENDED, MEMBER) or (end == OUTSIDER and founds_another), flags


@pytest.mark.parametrize("content", [None, b"damaged"])
def test_a_member_that_joined_heals_without_its_membership(tmp_path: Path, monkeypatch, content: bytes | None) -> None:
    site = Site(tmp_path, ORIGINS[1])
    monkeypatch.setattr(joining, "connect", site.connect)
    site.prepare("whole", site.own)
    for path in site.own.wal_path.glob("meta.*"):
        path.unlink() if content is None else path.write_bytes(content)
    config = replace(site.own, **JOIN)
    assert [ENDED, MEMBER] == [site.run(config, peers) for peers in ("gone", "there")]


def forced(site: Site, **flags: Any) -> Start:
    return site.start(replace(site.own, force_new_cluster=True, **flags))


@pytest.mark.parametrize(
    ("disk", "text"),
    [
        ("whole", r"other members run \(m\d, m\d\).*drop the flag"),
        ("empty", "has no data to continue with: drop the flag"),
        ("damaged", "has no data to continue with: drop the flag"),
        ("healing", "has not recovered .* drop the flag"),
    ],
)
def test_a_refused_force_changes_nothing(tmp_path: Path, disk: str, text: str) -> None:
    site = Site(tmp_path, ORIGINS[0])
    site.prepare(disk, site.own)
    site.are_there, before = True, site.cluster
    with pytest.raises(OperatorError, match=text):
        forced(site)
    assert before == site.cluster
    assert MEMBER == site.run(site.own, "there")
    assert (disk != "whole") == (site.own.wal_path / lost_log.MARK).exists()


@pytest.mark.parametrize("advertised", [URLS[:1], ["http://localhost:2380"], ["http://127.0.0.9:2380"]])
@pytest.mark.parametrize("answering", list(product((False, True), repeat=3)))
def test_force_is_refused_beside_any_voter_unless_the_data_is_a_copy(tmp_path, answering, advertised):
    site = Site(tmp_path, ORIGINS[0])
    site.prepare("whole", site.own)
    known = ReportedMembers(site.cluster.cluster_id, site.cluster.ordered())
    site.fetch = lambda url, timeout_s: known if answering[URLS.index(url)] else nobody(url, timeout_s)
    config = replace(site.own, force_new_cluster=True, initial_advertise_peer_urls=advertised)
    is_refused = any(answering[1:]) and not answering[0]
    assert (ENDED if is_refused else ALONE) == site.run(config, "gone")
    answering = (False,) * 3  # the service manager tries again, while the others restart
    assert (MEMBER if is_refused else ALONE) == site.run(config, "gone")


@pytest.mark.parametrize("earlier", [(), (False,), (True,), (True, True), (True, False), (False, True)])
def test_the_flag_is_spent_if_the_last_start_had_it(tmp_path: Path, earlier: tuple[bool, ...]) -> None:
    site = Site(tmp_path, ORIGINS[0])
    site.prepare("whole", site.own)
    for had_flag in earlier:
        opening._record_flag(replace(site.own, force_new_cluster=had_flag))
    end = site.run(replace(site.own, force_new_cluster=True), "gone")
    assert (MEMBER if earlier[-1:] == (True,) else ALONE) == end


def test_only_recover_lets_a_second_history_continue(tmp_path: Path) -> None:
    site = Site(tmp_path, ORIGINS[1])
    site.prepare("old copy", site.own)
    assert ENDED == site.run(site.own, "late")
    with pytest.raises(OperatorError, match="second history"):
        forced(site)
    start = bootstrap.restart(replace(site.own, force_new_cluster=True), SEGMENT_BYTES)
    new_cluster.force_new_cluster(start, 7)
    start.wal.close()
    assert ALONE == site.run(site.own, "gone")
