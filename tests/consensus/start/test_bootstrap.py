"""The first start of a member: errors with etcd's texts, and the settings that a restart ignores."""

import errno
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from harness.suite.skips import PRIVILEGES
from quorate.consensus.members.membership import Member, derive_member_id
from quorate.consensus.raft.messages import Entry, EntryKind, HardState
from quorate.consensus.start import bootstrap
from quorate.consensus.start.bootstrap import Start
from quorate.consensus.start.member_list import (
    ANSWER_S,
    FIRST_ANSWER_S,
    PATIENCE_S,
    FetchMembers,
    Patience,
    ReportedMembers,
)
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from tests.consensus.start.starts import URLS, begin, nobody

URL_A, URL_B, URL_C = URLS
BOTH = f"a={URL_A},b={URL_B}"
TOKEN = "etcd-cluster"  # the default of --initial-cluster-token


def answering(cluster: int, members: list[Member]) -> FetchMembers:
    return lambda _url, _timeout: ReportedMembers(cluster, members, index=7)


def started(tmp_path: Path, fetch: FetchMembers = nobody, **settings: Any) -> Start:
    """The result of a start of a, by default beside b. The member has crashed since."""
    start = begin(tmp_path, fetch, **{"initial_cluster": BOTH} | settings)
    start.wal.abandon()
    return start


def refusal(tmp_path: Path, fetch: FetchMembers = nobody, **settings: Any) -> str:
    with pytest.raises(OperatorError) as raised:
        started(tmp_path, fetch, **settings)
    return str(raised.value)


MISMATCH = (
    f"--initial-cluster has a={URL_A} but missing from --initial-advertise-peer-urls=http://127.0.0.9:1 "
    f'("http://127.0.0.9:1"(resolved from "http://127.0.0.9:1") != "{URL_A}"(resolved from "{URL_A}"))'
)


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ({"name": "x"}, 'couldn\'t find local name "x" in the initial cluster configuration'),
        ({"initial_advertise_peer_urls": ["http://127.0.0.9:1"]}, MISMATCH),
        (
            {"initial_advertise_peer_urls": [URL_A, URL_C]},
            f"--initial-advertise-peer-urls has {URL_C} but missing from --initial-cluster=a={URL_A},a={URL_C}",
        ),
        (
            {"initial_cluster": f"a={URL_A},b={URL_A}"},
            f"initial cluster a={URL_A},b={URL_A} has duplicate url",
        ),
    ],
)
def test_a_wrong_initial_cluster_is_refused_in_etcds_words(tmp_path: Path, settings: dict[str, Any], text: str) -> None:
    assert text == refusal(tmp_path, **settings)


@pytest.mark.parametrize("count", [1, 3, 5])
def test_founders_agree_on_their_ids(tmp_path: Path, count: int) -> None:
    urls = {f"m{i}": f"http://127.0.0.{i}:2380" for i in range(1, count + 1)}
    flag = ",".join(f"{name}={url}" for name, url in urls.items())
    seen = set()
    for name, url in urls.items():
        start = started(tmp_path / name, name=name, initial_cluster=flag, initial_advertise_peer_urls=[url])
        assert derive_member_id([url], TOKEN) == start.meta.member_id == start.wal.member_id
        seen.add((start.meta.membership.cluster_id, start.meta.membership.conf))
        assert count == len(start.meta.membership.conf.voters)
    assert 1 == len(seen)


def test_another_host_name_for_the_same_address_is_accepted(tmp_path: Path) -> None:
    urls = ["http://127.0.0.1:2380"]
    start = started(tmp_path, initial_cluster="a=http://localhost:2380", initial_advertise_peer_urls=urls)
    assert ("http://localhost:2380",) == start.meta.membership.members[start.meta.member_id].peer_urls


def test_a_member_without_its_data_cannot_rejoin_as_new(tmp_path: Path) -> None:
    start = started(tmp_path / "first")
    own, cluster = start.meta.member_id, start.meta.membership.cluster_id
    known = Member(own, (URL_A,), "a", ("http://a:2379",))
    text = refusal(tmp_path / "second", answering(cluster, [known]))
    assert f"member {own:x} has already been bootstrapped" == text
    started(tmp_path / "third", answering(cluster, [Member(own, (URL_A,), "a")]))
    started(tmp_path / "fourth", answering(cluster + 1, [known]))


def test_a_restart_ignores_the_cluster_flags(tmp_path: Path) -> None:
    start = begin(tmp_path, initial_cluster=BOTH)
    meta = start.meta
    start.wal.append([Entry(1, 1, EntryKind.NOOP, b"")], HardState(1, meta.member_id, 0))
    start.wal.abandon()
    start = begin(tmp_path, initial_cluster="other=http://127.0.0.7:1", initial_cluster_state="existing")
    assert (meta, False, 1) == (start.meta, start.is_new, start.wal.last_index)
    start.wal.abandon()


def test_a_crash_between_membership_and_log_is_a_fresh_start(tmp_path: Path) -> None:
    started(tmp_path)
    for path in (tmp_path / "data" / "member" / "wal").glob("*.wal"):
        path.unlink()
    assert started(tmp_path).is_new


def test_a_lost_membership_is_refused(tmp_path: Path) -> None:
    started(tmp_path)
    for path in (tmp_path / "data" / "member" / "wal").glob("meta.*"):
        path.unlink()
    assert "both copies of the membership are missing" in refusal(tmp_path)


def test_an_interrupted_installation_of_a_snapshot_is_completed(tmp_path: Path) -> None:
    start = begin(tmp_path, initial_cluster=BOTH)
    start.wal.append([Entry(1, 1, EntryKind.NOOP, b"")], HardState(1, 5, 1))
    membership = replace(start.meta.membership, index=500)
    start.meta_files.write(replace(start.meta, membership=membership, snapshot_index=500, snapshot_term=3))
    start.wal.abandon()
    start = begin(tmp_path, initial_cluster=BOTH)
    assert (501, 500, 3) == (start.wal.first_index(), start.wal.last_index, start.wal.term(500))
    assert HardState(3, 0, 500) == start.wal.hard_state
    start.wal.abandon()


def fill_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let no further file be created or written."""

    def refuse(*_: Any) -> int:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(Path, "write_bytes", refuse)
    monkeypatch.setattr(os, "write", refuse)


def test_a_member_restarts_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first = started(tmp_path)
    (tmp_path / "data" / "member" / "wal" / "meta.b").unlink()  # it would be written again
    fill_the_disk(monkeypatch)
    start = started(tmp_path)
    assert (first.meta, False) == (start.meta, start.is_new)


def test_a_new_member_does_not_start_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fill_the_disk(monkeypatch)
    assert f"cannot write to data directory {tmp_path}/data/member/wal: No space left on device" == refusal(tmp_path)


@pytest.mark.skipif(os.geteuid() == 0, reason=f"{PRIVILEGES}root may write everywhere")
def test_a_directory_that_cannot_be_written_is_refused(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir(mode=0o500)
    assert "Permission denied" in refusal(tmp_path)


def test_a_file_instead_of_the_data_directory_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "data").write_bytes(b"")
    assert f"cannot write to data directory {tmp_path}/data/member/wal: Not a directory" == refusal(tmp_path)


# Joining a cluster


def test_a_joining_member_gets_its_ids_from_the_running_cluster(tmp_path: Path) -> None:
    members = [Member(77, (URL_A,)), Member(99, (URL_B,), "b", ("http://b:2379",))]
    start = started(tmp_path, answering(4711, members), initial_cluster_state="existing")
    assert (77, 4711) == (start.meta.member_id, start.meta.membership.cluster_id)
    assert () == start.meta.membership.conf.voters


NOBODY_ANSWERS = "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs"


@pytest.mark.parametrize(
    ("fetch", "text"),
    [
        (nobody, NOBODY_ANSWERS),
        (answering(1, [Member(77, (URL_A,))]), "member count is unequal"),
        (
            answering(1, [Member(77, (URL_A,)), Member(99, (URL_C,))]),
            f"PeerURLs: no match found for existing member (63, [{URL_C}]), last resolver error (<nil>)",
        ),
    ],
)
def test_a_wrong_join_is_refused_in_etcds_words(tmp_path: Path, fetch: FetchMembers, text: str) -> None:
    assert text in refusal(tmp_path, fetch, initial_cluster_state="existing")


ALL_THREE = f"a={URL_A},b={URL_B},c={URL_C}"
OWN, B, C = Member(77, (URL_A,)), Member(2, (URL_B,), "b", ("http://b:2379",)), Member(3, (URL_C,), "c")
FORMER = Member(66, (URL_A,), "a", ("http://a:2379",))  # removed, and its address was given to the new member
BEFORE, AFTER = ReportedMembers(1, [B, C], index=10), ReportedMembers(1, [OWN, B, C], index=20)
Answer = ReportedMembers | type[OSError]


class Others:
    """The other members, each with a list of answers; the last answer repeats. Time passes only here."""

    def __init__(self, **answers: list[Answer]) -> None:
        self.now = 100.0
        self.asked: list[tuple[str, float]] = []
        self._answers = answers
        self.patience = Patience(lambda: self.now, self._pass)

    def fetch(self, url: str, timeout_s: float) -> ReportedMembers:
        name = {URL_B: "b", URL_C: "c"}[url]
        self.asked.append((name, timeout_s))
        answers = self._answers[name]
        answer = answers.pop(0) if len(answers) > 1 else answers[0]
        if isinstance(answer, ReportedMembers):
            return answer
        if answer is TimeoutError:
            self.now += timeout_s
        raise answer("no answer")

    def _pass(self, seconds: float) -> None:
        self.now += seconds

    def joined(self) -> tuple[int, float]:
        """The id of the new member, and the seconds until it was known."""
        given = Config(
            name="a",
            initial_cluster=ALL_THREE,
            initial_advertise_peer_urls=[URL_A],
            initial_cluster_state="existing",
            data_dir="/nowhere",
        )
        begun = self.now
        return bootstrap.joined(given, self.fetch, self.patience).member_id, self.now - begun

    def refused(self) -> tuple[str, float]:
        begun = self.now
        with pytest.raises(OperatorError) as raised:
            self.joined()
        return str(raised.value), self.now - begun


@pytest.mark.parametrize(("b", "c"), [(BEFORE, AFTER), (AFTER, BEFORE)])
def test_joining_uses_the_first_list_with_the_new_member(b: ReportedMembers, c: ReportedMembers) -> None:
    assert Others(b=[b], c=[c]).joined() == (77, 0)


def test_joining_is_repeated_while_no_list_has_the_new_member() -> None:
    """The member that accepted the change is slow to answer, and the other one lags."""
    others = Others(b=[BEFORE, BEFORE, AFTER], c=[OSError])
    number, seconds = others.joined()
    assert number == 77
    assert 0 < seconds < PATIENCE_S


def test_a_list_of_a_member_without_a_leader_is_not_final() -> None:
    """A restarted member does not know yet which entries are committed."""
    unsure = replace(BEFORE, index=0)
    assert Others(b=[unsure, unsure, AFTER], c=[unsure, unsure, unsure, AFTER]).joined()[0] == 77


def test_joining_fails_at_once_if_all_lists_lack_the_new_member() -> None:
    others = Others(b=[BEFORE], c=[replace(BEFORE, index=9)])
    text, seconds = others.refused()
    assert text.startswith("error validating peerURLs {ClusterID:1 Members:[&{ID:2 ")
    assert text.endswith("member count is unequal")
    assert (seconds, len(others.asked)) == (0, 2)


@pytest.mark.parametrize("silent", [OSError, TimeoutError])
def test_joining_fails_after_seconds_if_one_member_is_silent(silent: type[OSError]) -> None:
    text, seconds = Others(b=[BEFORE], c=[silent]).refused()
    assert text.endswith("member count is unequal")
    assert PATIENCE_S <= seconds < PATIENCE_S + 2 * FIRST_ANSWER_S


def test_a_paused_member_delays_a_join_by_one_second() -> None:
    assert Others(b=[TimeoutError], c=[AFTER]).joined() == (77, FIRST_ANSWER_S)


def test_if_no_member_answers_in_a_second_etcds_timeout_applies() -> None:
    assert Others(b=[TimeoutError], c=[TimeoutError, AFTER]).joined() == (77, 2 * FIRST_ANSWER_S + ANSWER_S)
    assert Others(b=[TimeoutError], c=[TimeoutError]).refused() == (NOBODY_ANSWERS, 2 * FIRST_ANSWER_S + 2 * ANSWER_S)
    assert Others(b=[OSError], c=[OSError]).refused() == (NOBODY_ANSWERS, 0)


@pytest.mark.parametrize("lagging_index", [15, 0])
def test_joining_ignores_an_id_that_a_newer_list_lacks(lagging_index: int) -> None:
    """A lagging member may list a former member at the new one's address."""
    former = ReportedMembers(1, [FORMER, B, C], index=lagging_index)
    assert Others(b=[former], c=[AFTER]).joined() == (77, 0)
    gone = Others(b=[former], c=[ReportedMembers(1, [B, C], index=17)])
    assert gone.refused()[0].endswith("member count is unequal")


def test_joining_waits_for_all_lists_if_the_id_may_be_of_a_former_member() -> None:
    former = ReportedMembers(1, [FORMER, B, C], index=15)
    assert Others(b=[former], c=[OSError, OSError, AFTER]).joined()[0] == 77
    text, seconds = Others(b=[former], c=[OSError]).refused()
    assert text == f"member {FORMER.id:x} has already been bootstrapped"
    assert seconds >= PATIENCE_S


def test_joining_accepts_a_list_without_members_added_later() -> None:
    later = ReportedMembers(1, [OWN, B, C, Member(5, ("http://127.0.0.5:2380",))], index=30)
    assert Others(b=[later], c=[AFTER]).joined() == (77, 0)


def test_joining_rejects_members_of_different_clusters() -> None:
    text, seconds = Others(b=[AFTER], c=[replace(AFTER, cluster_id=2, index=30)]).refused()
    assert text == "--initial-cluster names members of different clusters: b of 1, c of 2"
    assert seconds == 0


def test_an_added_member_started_as_new_is_told_the_missing_flag(tmp_path: Path) -> None:
    added = ReportedMembers(5, [Member(6, (URL_B,), "b", ("http://b:2379",)), Member(7, (URL_A,), "")], index=7)
    text = refusal(tmp_path, lambda _url, _timeout: added)
    assert text == "this member was added to the running cluster 5; start it with --initial-cluster-state existing"
    start = started(tmp_path, lambda _url, _timeout: added, initial_cluster_state="existing")
    assert start.meta.member_id == 7


def test_another_token_founds_a_new_cluster_beside_a_running_one(tmp_path: Path) -> None:
    served = ReportedMembers(
        5, [Member(6, (URL_B,), "b", ("http://b:2379",)), Member(7, (URL_A,), "a", ("http://a:2379",))]
    )
    start = started(tmp_path, lambda _url, _timeout: served, initial_cluster_token="another")
    assert start.meta.membership.cluster_id != 5


def test_a_restart_with_new_peer_urls_logs_the_command_to_change_them(tmp_path, caplog):
    """For example, if the members of a plain cluster are restarted with TLS."""
    started(tmp_path)
    started(tmp_path)
    assert "member update" not in caplog.text
    secure = URL_A.replace("http", "https")
    start = started(tmp_path, initial_advertise_peer_urls=[secure])
    assert f"`quoratectl member update {start.meta.member_id:x} --peer-urls={secure}`" in caplog.text
