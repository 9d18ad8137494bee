"""Each finding of `doctor`, with the reports that cause it."""

import inspect
import re
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Any

import click
import pytest

from quorate.ctl import quoratectl
from quorate.doctor import cluster as diagnosis
from quorate.doctor.cluster import Advice, Report, Survey, diagnose

ROOT = Path(__file__).parents[2]
KINDS = sorted(set(re.findall(r'type="([\w-]+)"', (ROOT / "services/api/http/rest/findings.py").read_text())))


def report(number: int, third: dict[str, Any] | None = None, **facts: Any) -> Report:
    """The report of one of three members. A fact that is None is missing."""
    members = [
        {"id": f"a{n}", "name": f"m{n}", "peer_urls": [f"http://m{n}:2"], "client_urls": [f"http://m{n}:1"]}
        | {"learner": False, "connected": True, "version": "1.0"}
        for n in (1, 2, 3)
    ]
    members[2] |= third or {}
    status = {"member": f"a{number}", "name": f"m{number}", "leader": "a1", "term": 2, "revision": 9}
    status |= {"findings": [], "backup_age_s": 1, **facts}
    return Report(f"m{number}:1", {name: fact for name, fact in status.items() if fact is not None}, members)


def found(*reports: Report, **failures: str) -> list[Advice]:
    return diagnose(Survey(reports, failures))


DOWN = {"connected": False}
TWO = report(1), report(2)
CERTIFICATE = 'quorate_certificate_days_left{file="/certs/m3.pem",side="peer"} %s\n'
CASES = [
    ([*TWO, report(3)], ["good well"]),
    (TWO, ["warning unexamined"]),
    ([report(1, DOWN), report(2)], ["warning silent"]),
    ([report(1, DOWN | {"name": ""}), report(2)], ["warning unstarted"]),
    ([report(3, leader=None), report(1, DOWN), report(2)], ["bad cut-off", "warning unreached"]),
    ([report(n, DOWN, leader=None) for n in (1, 2)], ["bad no-leader", "warning silent"]),
    ([*TWO, report(3), report(4)], ["bad stranger"]),
    ([*TWO, report(3, backup_age_s=None)], ["warning backup-partial"]),
    ([report(n, backup_age_s=None) for n in (1, 2, 3)], ["good well", "note no-backup"]),
    ([report(n, {"version": "0.9"}) for n in (1, 2, 3)], ["warning versions"]),
    ([*TWO, replace(report(3), metrics=CERTIFICATE % 14.5)], ["good well"]),
    ([*TWO, replace(report(3), metrics=CERTIFICATE % 13.5)], ["warning certificate"]),
    ([*TWO, replace(report(3), metrics=CERTIFICATE % -0.1)], ["bad certificate"]),
]


@pytest.mark.parametrize(("reports", "kinds"), CASES)
def test_reports_have_their_findings(reports: list[Report], kinds: list[str]) -> None:
    assert kinds == [f"{each.level} {each.type}" for each in found(*reports)]


@pytest.mark.parametrize(("bounds", "kind"), [((3, 4), "clock"), ((-4, -3), "clock"), ((-9, 9), "well")])
def test_a_slow_answer_is_no_wrong_clock(bounds: tuple[float, float], kind: str) -> None:
    assert kind == found(replace(report(1), clock_s=(-0.5, 0.5)), report(2), replace(report(3), clock_s=bounds))[0].type


def test_only_a_lost_majority_leads_to_recover() -> None:
    alone = report(2, DOWN, leader=None)
    assert "no-leader" == found(alone)[0].type  # m1 is connected, although it gave no report
    alone.members[0] |= DOWN
    (first, *_) = found(alone)
    assert "1 of 3 voters answer" in first.text
    assert first.commands[0].startswith("quorateutl recover ")


def test_a_name_stays_one_word_of_a_command() -> None:
    (advice,) = found(report(1, DOWN | {"name": "a b;c"}), report(2))
    assert "--replace=a b;c" in shlex.split(advice.commands[0], comments=True)


@pytest.mark.parametrize("kind", sorted(set(KINDS) - diagnosis.JUDGED_HERE))
def test_a_finding_of_the_members_appears_with_commands_that_exist(kind: str) -> None:
    finding = {"level": "bad", "type": kind, "text": "text", "facts": {"member": "m3"}}
    advice = found(report(1, findings=[finding]), report(2, findings=[finding]), report(3))
    assert [kind] * (2 if kind in diagnosis.OF_ONE_MEMBER else 1) == [each.type for each in advice]
    for program, *words in (shlex.split(text, comments=True) for text in advice[0].commands):
        if program == "quoratectl":
            command = quoratectl.cli.get_command(click.Context(quoratectl.cli), words[2])
            assert words[3] in command.commands if isinstance(command, click.Group) else command


def test_a_full_cluster_is_compacted_once() -> None:
    findings = [{"level": "bad", "type": kind, "text": "", "facts": {}} for kind in ("no-space", "quota")]
    assert ["no-space"] == [each.type for each in found(*(report(n, findings=findings) for n in (1, 2, 3)))]


def test_the_rules_name_findings_that_exist() -> None:
    cases = re.findall(r'(?:case|\|) "([\w-]+)"', inspect.getsource(diagnosis))
    assert set(KINDS) >= {*cases, *diagnosis.JUDGED_HERE, *diagnosis.OF_ONE_MEMBER}


def test_the_console_translates_each_finding_with_its_facts() -> None:
    texts = dict(re.findall(r'"advice\.([\w-]+)": "([^"]*)"', (ROOT / "services/console/texts-zh.js").read_text()))
    kinds = set(re.findall(r'Advice\(\s*(?:"\w+"|level),\s*"([\w-]+)"', inspect.getsource(diagnosis)))
    assert kinds - {"endpoint"} == texts.keys()  # only quoratectl has endpoints that are no members
    for each in (advice for reports, _ in CASES for advice in found(*reports)):
        assert set(re.findall(r"\{(\w+)\}", texts[each.type])) <= each.facts.keys(), each


def test_certificates_have_the_limit_of_the_alert() -> None:
    assert f"days_left < {diagnosis.CERTIFICATE_DAYS}\n" in (ROOT / "deploy/prometheus-rules.yml").read_text()
