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
from quorate.doctor.backup import of_backup
from quorate.doctor.findings import FAULTS, Finding
from quorate.doctor.shell import REMARK, Shell
from quorate.doctor.survey import Report, Survey
from quorate.node.backup_state import State
from tests.doctor import test_member

ROOT = Path(__file__).parents[2]


def report(number: int, third: dict[str, Any] | None = None, **facts: Any) -> Report:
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
    return Report(f"m{number}:1", {name: fact for name, fact in status.items() if fact is not None}, members)


def own(level: str, kind: str, **facts: Any) -> dict[str, Any]:
    return {"level": level, "type": kind, "text": "text", "facts": facts}


def found(*reports: Report, **more: Any) -> list[Finding]:
    return [each for each in cluster.diagnose(Survey(reports, {}, **more)) if each.type != "open"]


def alone(**facts: Any) -> Report:
    survivor = report(2, DOWN, leader=None, **facts)
    survivor.members[0] |= DOWN
    return survivor


DOWN = {"connected": False}
TWO = report(1), report(2)
LEARNER = [own("note", "learner", member="m3")]
CERTIFICATE = 'quorate_certificate_days_left{file="/certs/m3.pem",side="peer"} %s\n'
CASES = [
    ([*TWO, report(3)], ["good well"]),
    (TWO, ["warning unexamined"]),
    ([report(1, DOWN), report(2)], ["warning unexamined"]),
    ([report(1, DOWN), report(2, DOWN)], ["warning silent"]),
    (
        [
            report(n, DOWN | {"name": "", "learner": True}, findings=[own("note", "learner", member="a3")])
            for n in (1, 2)
        ],
        ["warning unstarted"],
    ),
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
    ([*TWO, report(3), report(4)], ["bad stranger"]),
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
def test_reports_have_their_findings(reports: list[Report], kinds: list[str]) -> None:
    assert kinds == [f"{each.level} {each.type}" for each in found(*reports)]


@pytest.mark.parametrize(("bounds", "kind"), [((3, 4), "clock"), ((-4, -3), "clock"), ((-9, 9), "well")])
def test_a_slow_answer_is_no_wrong_clock(bounds: tuple[float, float], kind: str) -> None:
    assert kind == found(replace(report(1), clock_s=(-0.5, 0.5)), report(2), replace(report(3), clock_s=bounds))[0].type


def test_a_member_that_is_connected_or_refuses_the_caller_is_not_lost() -> None:
    assert "no-leader" == found(report(2, DOWN, leader=None))[0].type
    assert "no-leader" == found(alone(), refusing={"http://m1:1"})[0].type


def test_a_member_without_a_shown_name_is_not_removed() -> None:
    anonymous = report(1, DOWN)
    for member in anonymous.members:
        member |= {"name": "", "peer_urls": [], "client_urls": []}
    assert [] == [command for each in found(anonymous) for command in each.commands]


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
    assert (kind, cause, cause == "history") == (
        advice.type,
        advice.facts["cause"],
        " compaction " in str(advice.commands),
    )


OWN = {each.type: each for facts, _ in test_member.CASES for each in test_member.found(**facts)}
OWN |= {each.type: each for each in of_backup(State(abandoned_history="h", abandoned_revision=9), 0)}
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
    findings += [about_space(kind, *case[:2]) for kind in ("no-space", "quota") for case in SPACES]
    for each in findings:
        name = ".".join(filter(None, (each.type, each.facts.get("cause"))))
        text = texts.get(f"advice.{name}") or texts[f"finding.{name}"]
        assert set(re.findall(r"\{(\w+)\}", text)) <= each.facts.keys(), each
