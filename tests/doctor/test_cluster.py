"""Each finding of `doctor`, with the reports that cause it."""

import re
import shlex
import subprocess
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import click
import pytest

from quorate.ctl import quoratectl
from quorate.doctor import cluster, cures
from quorate.doctor.backup import of_backup, without_names
from quorate.doctor.findings import FAULTS, Finding
from quorate.doctor.shell import REMARK, Shell
from quorate.doctor.survey import MemberAnswers, Survey
from quorate.node.backup_state import BackupState
from tests.doctor import test_member

ROOT = Path(__file__).parents[2]


def report(number: int, third: dict[str, Any] | None = None, **facts: Any) -> MemberAnswers:
    """The report of one of three members. A fact that is None is missing."""
    members = [
        {"id": f"a{n}", "name": f"m{n}", "peer_urls": [f"http://m{n}:2"], "client_urls": [f"http://m{n}:1"]}
        | {"learner": False, "connected": True, "version": "1.0"}
        for n in (1, 2, 3)
    ]
    members[2] |= third or {}
    status = {"member": f"a{number}", "name": f"m{number}", "leader": "a1", "term": 2, "revision": 9}
    status |= {"compact_revision": 1, "db_bytes": 95, "db_bytes_in_use": 95, "quota_bytes": 100}
    status |= {"findings": [own("note", "open")], "backup_age_s": 1, **facts}
    return MemberAnswers(f"m{number}:1", {name: fact for name, fact in status.items() if fact is not None}, members)


def own(level: str, kind: str, **facts: Any) -> dict[str, Any]:
    return {"level": level, "type": kind, "text": "text", "facts": facts}


def found(*reports: MemberAnswers, **more: Any) -> list[Finding]:
    """By default, each client URL without a report has failed."""
    silent = (member for member in reports[0].members if member["id"] not in [each.id for each in reports])
    more.setdefault("failures", {url: "refused" for member in silent for url in member["client_urls"]})
    return [each for each in cluster.diagnose(Survey(reports, **more)) if each.type != "open"]


def alone(**facts: Any) -> MemberAnswers:
    survivor = report(2, DOWN, leader=None, **facts)
    survivor.members[0] |= DOWN
    return survivor


def listing(one: MemberAnswers, *numbers: int) -> MemberAnswers:
    """The same with only these members."""
    return replace(one, members=[each for each in one.members if int(each["id"][1:]) in numbers])


def without_login(one: MemberAnswers) -> MemberAnswers:
    return replace(one, members=[each | {"name": "", "peer_urls": [], "client_urls": []} for each in one.members])


DOWN = {"connected": False}
UNSTARTED = DOWN | {"name": "", "client_urls": [], "learner": True}
TWO = report(1), report(2)
LEARNER = [own("note", "learner", member="m3")]
CERTIFICATE = 'quorate_certificate_days_left{file="/certs/m3.pem",side="peer"} %s\n'
CASES = [
    ([*TWO, report(3)], ["good well"]),
    (TWO, ["warning unexamined"]),
    ([report(1, DOWN), report(2)], ["warning unexamined"]),
    ([report(1, DOWN), report(2, DOWN)], ["warning silent"]),
    ([report(n, UNSTARTED, findings=[own("note", "learner", member="a3")]) for n in (1, 2)], ["warning unstarted"]),
    ([report(n, {"learner": True}, findings=LEARNER) for n in (1, 2, 3)], ["good well", "note learner"]),
    ([report(n, {"learner": True, "unreachable": True}, findings=LEARNER) for n in (1, 2, 3)], ["warning peer-url"]),
    ([report(1), report(2, DOWN), report(3)], ["warning unreached"]),  # the leader reaches all
    ([report(3, leader=None), report(1, DOWN), report(2)], ["bad cut-off", "warning unreached"]),
    (
        [*TWO, report(3, member="0", name="", leader=None, findings=[own("warning", "healing", lost="log")])],
        ["warning healing"],
    ),
    ([report(n, DOWN, leader=None) for n in (1, 2)], ["bad no-leader", "warning silent"]),
    ([alone()], ["bad no-majority", "warning silent", "warning silent"]),
    ([without_login(alone())], ["bad no-majority", "warning unasked", "warning unasked"]),
    (
        [listing(report(3, leader=None, findings=[own("bad", "down", process="consensus")]))],
        ["bad down", "warning unasked"],
    ),
    ([*TWO, report(3), report(4)], ["bad stranger"]),
    ([listing(report(1), 1), report(2, leader=None)], ["bad stranger"]),
    ([*TWO, report(3), report(1)], ["bad same-id"]),
    ([listing(report(1), 1), report(2, leader="a2", term=3), report(3, leader="a2", term=3)], ["bad two-clusters"]),
    ([listing(report(1), 1), report(2)], ["bad two-clusters"]),
    ([report(1), report(2, leader="a2"), report(3)], ["bad two-clusters"]),
    ([report(1), report(2, leader="a2", term=3), report(3)], ["good well"]),  # an election
    ([report(1, leader="a3"), listing(report(2, leader="a3"), 1, 2)], ["warning unexamined"]),  # a change in flight
    ([*TWO, listing(report(3), 1)], ["good well"]),  # it replays the log
    ([*TWO, report(3, findings=[own("note", "unchecked")])], ["note unchecked"]),
    (
        [report(n, settings={"backup_to": "/b", "backup_key_file": "key" * (n > 1)}) for n in (1, 2, 3)],
        ["warning backup-plain"],
    ),
    (
        [report(n, settings={"backup_to": "/b", "backup_history": f"h{n}"}) for n in (1, 2, 3)],
        ["good well", "note backup-separate"],
    ),
    ([*TWO, report(3, backup_age_s=None)], ["warning backup-partial"]),
    ([report(n, backup_age_s=None) for n in (1, 2, 3)], ["good well", "note no-backup"]),
    ([report(n, {"version": "0.9"}) for n in (1, 2, 3)], ["warning versions"]),
    ([*TWO, replace(report(3), metrics=CERTIFICATE % 14.5)], ["good well"]),
    ([*TWO, replace(report(3), metrics=CERTIFICATE % 13.5)], ["warning certificate"]),
]


@pytest.mark.parametrize(("reports", "kinds"), CASES)
def test_reports_have_their_findings(reports: list[MemberAnswers], kinds: list[str]) -> None:
    assert kinds == [f"{each.level} {each.type}" for each in found(*reports)]


@pytest.mark.parametrize(("bounds", "kind"), [((3, 4), "clock"), ((-4, -3), "clock"), ((-9, 9), "well")])
def test_a_slow_answer_is_no_wrong_clock(bounds: tuple[float, float], kind: str) -> None:
    assert kind == found(replace(report(1), clock_s=(-0.5, 0.5)), report(2), replace(report(3), clock_s=bounds))[0].type


@pytest.mark.parametrize("other", [{"leader": None}, {"leader": "a2"}, {"member": "a1"}])
@pytest.mark.parametrize("term", [1, 3])
def test_two_histories_get_both_revisions_and_no_command(other: dict[str, Any], term: int) -> None:
    (finding,) = found(listing(report(1, revision=2, term=term), 1), report(2, revision=700, **other))
    assert ([], {"2", "700"}) == (finding.commands, set(re.findall(r"\(revision (\d+)\)", finding.text)))


def test_a_member_that_is_connected_or_refuses_the_caller_is_not_lost() -> None:
    assert "no-leader" == found(report(2, DOWN, leader=None))[0].type
    assert "no-leader" == found(alone(), refusing={"http://m1:1"})[0].type


def test_a_member_without_a_shown_name_is_not_removed() -> None:
    assert [] == [command for each in found(without_login(report(1, DOWN))) for command in each.commands]


@pytest.mark.parametrize(
    ("tried", "refusing", "is_lost"),
    [([], [], False), (["x:1"], [], False), (["x:1", "y:1"], ["y:1"], False), (["x:1", "y:1"], [], True)],
)
@pytest.mark.parametrize("survivor", [alone(), without_login(alone())])
def test_a_loss_is_advised_only_about_members_that_were_asked(survivor, tried, refusing, is_lost):
    advice = str(found(survivor, failures=dict.fromkeys(tried, "refused"), refusing=set(refusing)))
    assert [is_lost] * 2 == ["recover" in advice, "does not answer" in advice]


def test_a_member_that_was_not_asked_is_not_replaced() -> None:
    (finding,) = found(report(1, DOWN), report(2, DOWN), failures={})
    assert ("unasked", []) == (finding.type, finding.commands)


LOSSES = [
    ({"backup_revision": 1009}, "would lose 1,000 more", ["restore"]),
    ({"backup_revision": 9}, "backup is not newer", ["recover"]),
    ({"backup_revision": 0}, "backup may be newer", ["restore", "recover"]),
    ({}, "backup may be newer", ["restore", "recover"]),
    ({"backup_age_s": None}, "later writes are lost", ["recover"]),
]


@pytest.mark.parametrize(("facts", "text", "commands"), LOSSES)
def test_a_lost_majority_is_compared_with_the_backup(facts: dict[str, Any], text: str, commands: list[str]) -> None:
    (first, *_) = found(alone(**facts))
    assert text in first.text
    assert commands == [command.split()[1] for command in first.commands]


def beside_a_healing_member(lost: str, revision: int) -> Finding:
    healing = report(1, DOWN, leader=None, revision=revision, findings=[own("bad", "healing", lost=lost)])
    intact = report(2, DOWN, leader=None, backup_age_s=None)
    for each in (healing, intact):
        each.members.extend(each.members[2] | {"id": f"a{n}", "client_urls": [f"http://m{n}:1"]} for n in (4, 5))
    return next(each for each in found(healing, intact) if each.type == "no-majority")


@pytest.mark.parametrize("lost", ["log", "database"])
@pytest.mark.parametrize("revision", [8, 9, 73])
def test_a_healing_member_is_not_recovered_but_its_newer_database_is_named(lost: str, revision: int) -> None:
    advice = beside_a_healing_member(lost, revision)
    assert ("m2", 9) == (advice.facts["newest"], advice.facts["revision"])
    assert (revision > 9) == (f"m1 is healing, but its database has revision {revision}" in advice.text), advice.text


def usage(present: int, history: int, **facts: bool) -> dict[str, Any]:
    return {"bytes": present, "history_bytes": history, "complete": True, "partial": False, **facts}


SPACES = [
    (50, usage(10, 40), "free"),
    (95, usage(10, 70), "history"),
    (95, usage(80, 1), "keys"),
    (95, usage(0, 1), "keys"),  # the v2 store or leases hold the space
    (95, usage(10, 40, complete=False), "history"),
    (95, usage(1, 2, complete=False), "unknown"),
    (95, usage(1, 2, partial=True), "unknown"),
    (95, {"children": []}, "unknown"),
    (95, None, "unknown"),
]


def about_space(kind: str, in_use: int, sums: dict[str, Any] | None) -> Finding:
    reports = (
        report(n, db_bytes_in_use=in_use, findings=[own("bad", kind), own("warning", "quota")]) for n in (1, 2, 3)
    )
    (advice,) = found(*reports, usage=sums)
    return advice


@pytest.mark.parametrize("kind", ["no-space", "quota"])
@pytest.mark.parametrize(("in_use", "sums", "cause"), SPACES)
def test_history_is_dropped_only_if_it_holds_the_space(kind: str, in_use: int, sums: Any, cause: str) -> None:
    advice = about_space(kind, in_use, sums)
    assert (kind, cause) == (advice.type, advice.facts["cause"])
    assert (cause == "history") == (" compaction " in str(advice.commands))


@pytest.mark.parametrize("in_use", [50, 95])
@pytest.mark.parametrize("other", ["quota", "corrupt"])
def test_the_alarms_are_not_ended_while_a_member_is_corrupt(in_use: int, other: str) -> None:
    findings = [own("bad", "no-space"), own("bad", other)]
    advice = found(*(report(n, db_bytes_in_use=in_use, findings=findings) for n in (1, 2, 3)), usage=usage(10, 70))
    assert (other != "corrupt") == any("disarm" in command for each in advice for command in each.commands)


OWN = {each.type: each for facts, _ in test_member.CASES for each in test_member.found(**facts)}
OWN |= {each.type: each for each in of_backup(BackupState(abandoned_history="h", abandoned_revision=9), 0)}
OWN |= {kind: Finding("bad", kind, "text") for kind in (*cures.CURES.keys() - OWN.keys(), "of-a-later-release")}


@pytest.mark.parametrize(
    "kind", sorted(kind for kind, each in OWN.items() if each.level in FAULTS or kind in cures.CURES)
)
def test_a_finding_of_a_member_appears_with_commands_that_exist(kind: str) -> None:
    third = {
        "name": "n3",
        "learner": kind == "learner",
        "connected": kind != "unreached",
        "unreachable": kind == "peer-url",
    }
    leader = None if kind == "no-leader" else "a1"
    advice = found(
        report(1, third, leader=leader, findings=[asdict(OWN[kind])]),
        report(2, leader=leader),
        report(3, leader=leader),
    )
    (finding,) = (each for each in advice if each.type == kind)
    for program, *words in (shlex.split(text, comments=True) for text in finding.commands):
        if program == "quoratectl":
            command = quoratectl.cli.get_command(click.Context(quoratectl.cli), words[2])
            assert words[3] in command.commands if isinstance(command, click.Group) else command


@pytest.mark.parametrize(("is_locked", "age_s"), [(True, 0), (False, 0), (False, 99)])
def test_the_findings_of_the_backup_need_none_of_its_names(is_locked: bool, age_s: int) -> None:
    texts: dict[str, Any] = {name: "secret" for name, value in asdict(BackupState()).items() if isinstance(value, str)}
    state = BackupState(is_locked=is_locked, **texts)
    hidden = [asdict(each) for each in of_backup(without_names(state), age_s)]
    assert [each.type for each in of_backup(state, age_s)] == [each["type"] for each in hidden]
    advice = found(*TWO, report(3, findings=hidden))
    assert "secret" not in str(advice)
    assert 'restore "${BACKUP_TO:?}" --history="${BACKUP_HISTORY:?}" ' in advice[0].commands[0]


@pytest.mark.parametrize("name", ["a b;c", "a'$(b)`c`", "a  # b", "a\nb", "-a"])
def test_a_name_stays_one_word_of_a_command(name: str) -> None:
    (silent,) = found(*(report(n, DOWN | {"name": name}) for n in (1, 2)))
    (down,) = found(*TWO, report(3, name=name, findings=[own("bad", "down", process="watch")]))
    for finding in (silent, down):
        command, remark = finding.commands[0].split(REMARK)
        words = subprocess.check_output(["sh", "-c", f"printf '%s\\0' {command}"], text=True).split("\0")
        assert f"--name={name}" in words
        assert not set(remark) & set("\n;$`'()")


@pytest.mark.parametrize(
    ("settings", "findings", "expected"),
    [
        ({}, [own("note", "open")], set()),
        ({"user": "root"}, [], {"ETCD_DISCOVERY_USER"}),
        ({"cacert": "a", "cert": "b", "key": "c"}, [], {"--discovery-cacert", "--discovery-cert", "--discovery-key"}),
    ],
)
def test_a_replacement_signs_in_as_the_operator_does(settings: Any, findings: Any, expected: set[str]) -> None:
    (silent,) = found(*(report(n, DOWN, findings=findings) for n in (1, 2)), shell=Shell(settings))
    assert expected == {word.partition("=")[0] for word in silent.commands[0].split() if "discovery" in word.lower()}


def test_the_console_translates_each_finding_with_its_facts() -> None:
    pairs = re.findall(
        r'"((?:advice|finding)\.[\w.-]+)": "([^"]*)"', (ROOT / "services/console/texts-zh.js").read_text()
    )
    texts = dict(pairs)
    findings = [each for reports, _ in CASES for each in found(*reports)]
    findings += [found(alone(**facts))[0] for facts, _, _ in LOSSES]
    findings.append(beside_a_healing_member("log", 73))
    findings += [about_space(kind, *case[:2]) for kind in ("no-space", "quota") for case in SPACES]
    for each in findings:
        name = ".".join(filter(None, (each.type, each.facts.get("cause"))))
        text = texts.get(f"advice.{name}") or texts[f"finding.{name}"]
        assert set(re.findall(r"\{(\w+)\}", text)) <= each.facts.keys(), each


@pytest.mark.parametrize(
    ("etcds", "expected"),
    [
        ("13", ["warning etcd", "warning etcd", "warning swap"]),
        ("3", ["bad mixed", "warning etcd", "warning silent", "warning swap"]),
        ("", ["bad mixed", "warning silent", "warning silent", "warning swap"]),
    ],
)
def test_a_mixed_cluster_is_bad_unless_etcd_may_have_a_majority(etcds, expected):
    urls = {f"http://m{number}:1" for number in etcds}
    findings = found(alone(findings=[own("warning", "swap")]), refusing=urls, etcds=urls)
    assert sorted(f"{each.level} {each.type}" for each in findings) == expected
