"""All rules about the continuous backup.

A member's own finding is a `yield` in `of_backup`, and gets its commands from a row of CURES. A finding with such a row
appears once for all members. Findings that compare members are made in `compare`, with their commands.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from quorate.doctor.findings import Facts, Finding
from quorate.doctor.shell import quote, remarked
from quorate.doctor.survey import Case, Cure, Report, Survey
from quorate.node.backup_state import State

BACKUP_AGE_S: Final = 30.0  # a takeover needs up to ten


def of_backup(state: State, age_s: float) -> Iterator[Finding]:
    """The faults of the continuous backup."""
    reason = state.problem or "the target or the backup process is slow or does not answer"
    if age_s > BACKUP_AGE_S:
        lack = f"the backup lacks the last {age_s:,.0f} s" if state.covered_at else "there is no backup yet"
        facts: Facts = {"seconds": round(age_s), "error": reason}
        yield Finding("warning", "backup-old", f"{lack}: {reason}", facts)
    elif state.problem:
        yield Finding("warning", "backup-fails", f"the backup fails: {reason}", {"error": reason})
    if error := state.verification_problem:
        text = f"the backup failed its last verification: {error}"
        yield Finding("warning", "backup-damaged", text, {"error": error})


def _retry(case: Case) -> list[str]:
    return [remarked(case.survey.ctl("backup", "now"), "when the target works again")]


CURES: Final[Mapping[str, Cure]] = {
    "backup-old": _retry,
    "backup-fails": _retry,
    "backup-damaged": lambda case: [case.survey.ctl("backup", "now"), case.survey.ctl("backup", "verify")],
}


def compare(survey: Survey) -> Iterator[Finding]:
    """The findings that need the reports of all members."""
    without = [report for report in survey.reports if "backup_age_s" not in report.status]
    if len(without) == len(survey.reports):
        text = "there is no continuous backup: set --backup-to on all members, or save backups yourself"
        yield Finding("note", "no-backup", text, {}, [survey.ctl("snapshot", "save", "backup.db")])
    elif without:
        text = f"{survey.names(without)} cannot take over the continuous backup: set --backup-to on all members"
        yield Finding("warning", "backup-partial", text, {"member": survey.names(without)})


def newest(survey: Survey) -> tuple[Report, int] | None:
    """The member that knows the newest revision of the backup, and that revision; 0 if it is unknown."""
    reports = [report for report in survey.reports if "backup_age_s" in report.status]
    pairs = [(report, int(report.status.get("backup_revision", 0))) for report in reports]
    return max(pairs, key=lambda pair: pair[1], default=None)


def restore(report: Report, *flags: str) -> str:
    """The command that reads the backup of this member. `flags` are quoted."""
    named = {"--history": report.setting("backup_history"), "--backup-key-file": report.setting("backup_key_file")}
    given = [quote(f"{flag}={value}") for flag, value in named.items() if value]
    return " ".join(["quorateutl restore", report.word("backup_to"), *given, *flags])
