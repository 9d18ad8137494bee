"""The commands for the findings that members make themselves, and for the replacement of a member."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address
from pathlib import PurePosixPath
from typing import Final
from urllib.parse import urlsplit

from quorate.doctor import backup
from quorate.doctor.findings import Answer, name_of
from quorate.doctor.shell import quote, remarked
from quorate.doctor.survey import Case, Cure, Survey

UNFIT: Final = ("slow-disk", "unfit", "disk-full", "disk-low", "hang", "down", "healing", "stalled", "no-leader")
TLS_FLAGS: Final = "${TLS_FLAGS:?}"  # several words


def replacement(survey: Survey, member: Answer) -> str:
    """The start of a successor at the addresses of a lost member. The old id names its new data directory."""
    flags = [f"--name={name_of(member)}", f"--data-dir={member['id']}.etcd"]
    for listening, advertised, urls in (
        ("listen-client-urls", "advertise-client-urls", member["client_urls"]),
        ("listen-peer-urls", "initial-advertise-peer-urls", member["peer_urls"]),
    ):
        if urls:
            flags += [
                f"--{listening}={','.join(dict.fromkeys(map(_bindable, urls)))}",
                f"--{advertised}={','.join(urls)}",
            ]
    has_tls = any(url.startswith("https://") for url in (*member["client_urls"], *member["peer_urls"]))
    command = survey.join(*map(quote, flags), *[TLS_FLAGS] * has_tls, quote(f"--replace={name_of(member)}"))
    return remarked(command, "on its machine, with its other flags" + ", TLS_FLAGS names its certificates" * has_tls)


def _bindable(url: str) -> str:
    """A member listens only at an IP address."""
    parts = urlsplit(url)
    try:
        ip_address(parts.hostname or "")
    except ValueError:
        if parts.scheme in ("http", "https") and parts.hostname != "localhost":
            return f"{parts.scheme}://0.0.0.0:{parts.netloc.rpartition(':')[2]}"
    return url


def supervisorctl(name: str, process: str, *action: str) -> str:
    """An action on a process of the member with this name, or of the only node of the machine."""
    program = f"api-more:{process}" if process.startswith("api-") else process
    return " ".join(map(quote, ["quorate", "supervisorctl", *([f"--name={name}"] if name else []), *action, program]))


def _control(case: Case, *action: str, remark: str = "") -> list[str]:
    if "process" not in case.facts:  # an older release
        return []
    name = case.report.status["name"] or (case.survey.member_of(case.report) or {}).get("name", "")
    command = supervisorctl(name, str(case.facts["process"]), *action)
    return [remarked(command, f"on {case.survey.name(case.report)}{remark}")]


def _hand_over(case: Case) -> list[str]:
    survey = case.survey
    voters = (survey.report_of(member) for member in survey.best.members if not member["learner"])
    fit = [report.id for report in voters if report and not report.has(*UNFIT)]
    return [survey.ctl("move-leader", fit[0], at=case.report)] if fit and case.report.leads else []


def _free_disk(case: Case) -> list[str]:
    paths = [case.report.word("data_dir"), *([case.report.word("wal_dir")] if case.report.setting("wal_dir") else [])]
    return [
        remarked(
            f"df -h {' '.join(paths)}", f"on {case.survey.name(case.report)}: delete other files there, or grow it"
        )
    ]


def _promote(case: Case) -> list[str]:
    learners = (each for each in case.survey.best.members if each["learner"] and name_of(each) == case.facts["member"])
    return [case.survey.ctl("member", "promote", each["id"]) for each in learners]


def _renew(case: Case) -> list[str]:
    path = PurePosixPath(str(case.facts["file"]))
    command = f"quorateutl cert renew {quote(str(path.parent))} {quote(path.stem)}"
    return [remarked(command, "where the key of the CA is. For the CA itself see rotation.md")]


def _grow(case: Case) -> list[str]:
    return [
        remarked(case.survey.join("${MEMBER_FLAGS:?}"), "on two more machines, MEMBER_FLAGS gives name, URLs and TLS")
    ]


CURES: Final[Mapping[str, Cure]] = {
    "alone": _grow,
    "certificate": _renew,
    "corrupt": lambda case: [case.survey.ctl("alarm", "list"), case.survey.ctl("endpoint", "hashkv", "--cluster")],
    "descriptors": lambda case: [case.survey.ctl("clients", at=case.report)],
    "disk-full": _free_disk,
    "disk-low": _free_disk,
    "diverged": lambda case: [case.survey.ctl("endpoint", "hashkv", "--cluster")],
    "down": lambda case: _control(case, "start"),
    "free-space": lambda case: [case.survey.ctl("defrag", at=case.report)],
    "hang": lambda case: _control(case, "signal", "KILL", remark=", unless it is busy. It starts again"),
    "learner": _promote,
    "slow-disk": _hand_over,
    "unfit": _hand_over,
    **backup.CURES,
}
