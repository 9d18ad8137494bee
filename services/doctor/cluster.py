"""Merges the reports of all members into one list of findings, each with its next commands. Pure, apart from
`read_report`. `quoratectl doctor` and /v1/doctor both use it.

A member judges its own state (`api/http/rest/findings.py`). The rules here need a view from outside: silent members,
the majority, clocks, versions, and the certificates of all processes.
"""

from __future__ import annotations

import re
import shlex
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Any, Final, Protocol

Answer = dict[str, Any]

LEVELS: Final = ("bad", "warning", "good", "note")
FAULTS: Final = LEVELS[:2]
CLOCK_APART_S: Final = 2.0  # the Date header has whole seconds
CERTIFICATE_DAYS: Final = 14  # as the alert in deploy/prometheus-rules.yml
OF_ONE_MEMBER: Final = frozenset({"slow-disk", "free-space", "hang", "v2-open"})
JUDGED_HERE: Final = frozenset({"well", "unchecked", "no-leader", "unreached"})
_CERTIFICATE: Final = re.compile(r'^quorate_certificate_days_left\{.*file="((?:[^"\\]|\\.)*)".*\} (\S+)$', re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Report:
    """The answers of one member."""

    endpoint: str
    status: Answer  # of /v1/status
    members: list[Answer]  # of /v1/members
    metrics: str = ""
    clock_s: tuple[float, float] | None = None  # bounds of its clock minus ours

    @property
    def name(self) -> str:
        return str(self.status["name"] or self.status["member"])


@dataclass(frozen=True, slots=True)
class Advice:
    """A finding, and the commands for it in their order. A remark follows a `#`."""

    level: str
    type: str
    text: str
    commands: list[str] = field(default_factory=list)
    facts: dict[str, str | int | float] = field(default_factory=dict)  # the names and figures, for translations


@dataclass(frozen=True, slots=True)
class Survey:
    """The reports of at least one member, and the reason of each endpoint that gave none."""

    reports: Sequence[Report]
    failures: dict[str, str]
    flags: Sequence[str] = ()  # that further calls of quoratectl need

    @property
    def best(self) -> Report:
        """The report with the newest view of the cluster: the leader's, if there is one."""

        def rank(report: Report) -> tuple[bool, bool, int, int]:
            status = report.status
            return "leader" in status, status.get("leader") == status["member"], status["term"], status["revision"]

        return max(self.reports, key=rank)

    def report_of(self, member: Answer) -> Report | None:
        return next((report for report in self.reports if report.status["member"] == member["id"]), None)

    def ctl(self, *words: str, at: Report | None = None) -> str:
        return shlex.join(["quoratectl", "--endpoints", (at or self.best).endpoint, *self.flags, *words])


class Source(Protocol):
    """The client port of one member."""

    def get(self, path: str) -> Answer:
        """The answer of a route below /v1."""

    def metrics(self, endpoint: str) -> tuple[str, float | None]:
        """The text of /metrics and the Unix time of its Date header; empty and None if the request fails."""


class Foreign(Exception):
    """Another program answers at an endpoint."""


def read_report(source: Source, endpoint: str) -> Report:
    """Ask one member. Raises Foreign, and the errors of the source."""
    status, members = source.get("/status"), source.get("/members").get("members")
    if members is None or "findings" not in status:
        raise Foreign("the answer is not one of Quorate")
    before = time.time()
    metrics, date = source.metrics(endpoint)
    clock_s = None if date is None else (date - time.time(), date + 1 - before)
    return Report(endpoint, status, members, metrics, clock_s)


def diagnose(survey: Survey) -> list[Advice]:
    """All findings, the worst first."""
    found = [*_quorum(survey), *_absent(survey), *_reported(survey), *_clocks(survey), *_certificates(survey)]
    found += [*_versions(survey), *_backup(survey)]
    if not any(each.level in FAULTS for each in found):
        names = _names(survey.reports)
        found.append(Advice("good", "well", f"all is well: {names} answered", facts={"members": names}))
    return sorted(found, key=lambda each: LEVELS.index(each.level))


def _quorum(survey: Survey) -> Iterator[Advice]:
    if "leader" in survey.best.status:
        for report in survey.reports:
            if "leader" not in report.status:
                text = f"{report.name} knows no leader, but the others have one: check its peer port and its log"
                yield Advice("bad", "cut-off", text, facts={"member": report.name})
        return
    voters = [member for member in survey.best.members if not member["learner"]]
    running = sum(survey.report_of(member) is not None or bool(member.get("connected")) for member in voters)
    needed = len(voters) // 2 + 1
    text = f"there is no leader, so nothing can be written: {running} of {len(voters)} voters answer"
    facts: dict[str, str | int | float] = {"running": running, "voters": len(voters)}
    if running >= needed or not voters:
        yield Advice("bad", "no-leader", f"{text}; check the peer ports and the logs", [survey.ctl("doctor")], facts)
        return
    newest = max(survey.reports, key=lambda report: int(report.status["revision"]))
    text += (
        f", and {needed} are needed. Start the others. Only if they are lost for good, stop all survivors and "
        f"recover; {newest.name} has the highest revision, {newest.status['revision']}"
    )
    facts |= {"needed": needed, "newest": newest.name, "revision": newest.status["revision"]}
    yield Advice("bad", "no-majority", text, ["quorateutl recover DATA_DIR  # on each survivor; only compares"], facts)


def _absent(survey: Survey) -> Iterator[Advice]:
    best = survey.best
    for member in best.members:
        name, is_reached = _name(member), member.get("connected")
        facts: dict[str, str | int | float] = {"member": name, "by": best.name, "urls": ",".join(member["peer_urls"])}
        if survey.report_of(member) is not None:
            if is_reached is False:
                text = f"{name} runs, but {best.name} does not reach it at {','.join(member['peer_urls'])}"
                yield Advice("warning", "unreached", f"{text}: check the firewall and the peer certificates", [], facts)
            continue
        reason = next((f" ({survey.failures[url]})" for url in member["client_urls"] if url in survey.failures), "")
        facts["reason"] = reason
        if is_reached:
            text = f"{name} is connected to {best.name}, but was not examined{reason}"
            yield Advice("warning", "unexamined", f"{text}: give its address to `quoratectl doctor`", [], facts)
        elif "leader" not in best.status:
            yield Advice("warning", "silent", f"{name} does not answer{reason}: start it", [], facts)
        elif not member["name"]:
            text = f"{name} was added at {','.join(member['peer_urls'])} and never started: start it, or remove it"
            yield Advice("warning", "unstarted", text, [survey.ctl("member", "remove", member["id"])], facts)
        else:
            words = ["quorate", f"--name={name}", _join(best), f"--replace={name}"]
            command = f"{shlex.join(words)} …  # with its URLs and an empty data directory"
            text = f"{name} does not answer{reason}: start it, or replace it if it is lost for good"
            yield Advice("warning", "silent", text, [command], facts)
    listed = {url.partition("://")[2] for member in best.members for url in member["client_urls"]}
    for endpoint, reason in survey.failures.items():
        if endpoint.rpartition("://")[2] not in listed:
            yield Advice("warning", "endpoint", f"the endpoint {endpoint} gave no report ({reason})")
    known = {member["id"] for member in best.members}
    for report in survey.reports:
        if known and report.status["member"] not in known:
            text = f"{report.name} at {report.endpoint} is no member of the cluster of {best.name}"
            facts = {"member": report.name, "endpoint": report.endpoint, "by": best.name}
            yield Advice("bad", "stranger", f"{text}: stop it, or correct --endpoints", [], facts)


def _reported(survey: Survey) -> Iterator[Advice]:
    """The members' own findings. One about the cluster appears once."""
    seen: set[tuple[str, str | None, str]] = set()
    for report in (survey.best, *survey.reports):
        for finding in report.status["findings"]:
            kind, is_own = finding["type"], finding["type"] in OF_ONE_MEMBER
            subject = kind, finding["facts"].get("member"), report.endpoint if is_own else ""
            if kind not in JUDGED_HERE and subject not in seen:
                seen.add(subject)
                if kind == "no-space":  # its commands cure the lesser finding too
                    seen.add(("quota", None, ""))
                text = f"{report.name}: {finding['text']}" if is_own else finding["text"]
                facts = finding["facts"] | ({"at": report.name} if is_own else {})
                yield Advice(finding["level"], kind, text, _commands(survey, report, finding), facts)


def _commands(survey: Survey, report: Report, finding: Answer) -> list[str]:
    compaction = f"{survey.ctl('compaction', str(report.status['revision']))}  # drops all history"
    match finding["type"]:
        case "no-space":
            return [compaction, survey.ctl("defrag", "--cluster"), survey.ctl("alarm", "disarm")]
        case "quota":
            return [compaction, survey.ctl("defrag", "--cluster")]
        case "free-space":
            return [survey.ctl("defrag", at=report)]
        case "corrupt":
            return [survey.ctl("alarm", "list"), survey.ctl("endpoint", "hashkv", "--cluster")]
        case "slow-disk" if report.status.get("leader") == report.status["member"]:
            return [survey.ctl("move-leader", other, at=report) for other in _fast_voters(survey)[:1]]
        case "learner":
            learners = (each for each in report.members if _name(each) == finding["facts"]["member"])
            return [survey.ctl("member", "promote", each["id"]) for each in learners]
        case "backup-old" | "backup-fails":
            return [f"{survey.ctl('backup', 'now')}  # when the target works again"]
        case "backup-damaged":
            return [survey.ctl("backup", "now"), survey.ctl("backup", "verify")]
        case "alone":
            return [f"quorate {shlex.quote(_join(report))} …  # on two more machines"]
        case _:
            return []


def _fast_voters(survey: Survey) -> list[str]:
    return [
        member["id"]
        for member in survey.best.members
        if not member["learner"]
        and (report := survey.report_of(member))
        and all(finding["type"] != "slow-disk" for finding in report.status["findings"])
    ]


def _clocks(survey: Survey) -> Iterator[Advice]:
    clocks = [(report.clock_s, report.name) for report in survey.reports if report.clock_s]
    if not clocks:
        return
    ahead_s, fast = max((bounds[0], name) for bounds, name in clocks)
    behind_s, slow = min((bounds[1], name) for bounds, name in clocks)
    if ahead_s - behind_s >= CLOCK_APART_S:
        text = f"the clock of {fast} is at least {ahead_s - behind_s:,.0f} s ahead of the clock of {slow}"
        command = f"timedatectl set-ntp true  # on {fast} and {slow}"
        yield Advice(
            "warning", "clock", text, [command], {"member": fast, "slow": slow, "seconds": round(ahead_s - behind_s)}
        )


def _certificates(survey: Survey) -> Iterator[Advice]:
    for report in survey.reports:
        for file, text in dict(_CERTIFICATE.findall(report.metrics)).items():
            if (days := float(text)) < CERTIFICATE_DAYS:
                level, end = ("bad", "has expired") if days <= 0 else ("warning", f"expires in {days:.1f} days")
                path = PurePosixPath(file)
                words = ["quorateutl", "cert", "renew", str(path.parent), path.stem]
                command = f"{shlex.join(words)}  # where the key of the CA is; for the CA itself see rotation.md"
                yield Advice(
                    level,
                    "certificate",
                    f"{report.name}: the certificate {file} {end}",
                    [command],
                    {"member": report.name, "file": file, "days": round(days, 1)},
                )


def _versions(survey: Survey) -> Iterator[Advice]:
    versions = {_name(each): each["version"] for one in survey.reports for each in one.members if "version" in each}
    if len(set(versions.values())) > 1:
        listed = ", ".join(f"{name} has {version}" for name, version in sorted(versions.items()))
        yield Advice(
            "warning",
            "versions",
            f"the releases differ ({listed}): upgrade the older ones, one at a time",
            [],
            {"listed": listed},
        )


def _backup(survey: Survey) -> Iterator[Advice]:
    without = [report for report in survey.reports if "backup_age_s" not in report.status]
    if len(without) == len(survey.reports):
        text = "there is no continuous backup: set --backup-to on all members, or save backups yourself"
        yield Advice("note", "no-backup", text, [survey.ctl("snapshot", "save", "backup.db")])
    elif without:
        text = f"{_names(without)} cannot take over the continuous backup: set --backup-to on all members"
        yield Advice("warning", "backup-partial", text, [], {"member": _names(without)})


def _join(report: Report) -> str:
    """The flag for a new member. The advertised URL has a scheme, and other machines reach it."""
    urls = (url for each in report.members if each["id"] == report.status["member"] for url in each["client_urls"])
    return f"--join={next(urls, report.endpoint)}"


def _name(member: Answer) -> str:
    return str(member["name"] or member["id"])


def _names(reports: Sequence[Report]) -> str:
    return ", ".join(sorted(report.name for report in reports))
