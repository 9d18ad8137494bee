"""All rules about the continuous backup.

A member's own finding is a `yield` in `of_backup`, and gets its commands from a row of CURES. Findings that compare
members are made in `compare`, with their commands.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from quorate.doctor.findings import Facts, Finding
from quorate.doctor.shell import quote, remarked, unknown
from quorate.doctor.survey import Case, Cure, MemberAnswers, Survey
from quorate.node.backup_state import BackupState

LAG_S: Final = 28.0  # beyond the interval between two pieces; a takeover needs up to eight
OF_ALL: Final = ("backup-damaged", "backup-lost", "backup-abandoned")  # all members know these from the target
HIDDEN_REASON: Final = "only root sees the reason"
HIDDEN_HISTORY: Final = "BACKUP_HISTORY"  # the variable for it in a command


def without_names(state: BackupState) -> BackupState:
    """The state for a caller who may not manage the cluster. Errors name paths, buckets and hosts."""
    return replace(
        state,
        problem="this member lacks a key of the backup" if state.is_locked else state.problem and HIDDEN_REASON,
        verification_problem=state.verification_problem and HIDDEN_REASON,
        verification_obstacle=state.verification_obstacle and HIDDEN_REASON,
        retention_problem=state.retention_problem and HIDDEN_REASON,
        abandoned_history=state.abandoned_history and HIDDEN_HISTORY,
    )


def of_backup(state: BackupState, age_s: float) -> Iterator[Finding]:
    """The faults of the continuous backup."""
    reason = state.problem or "the target or the backup process is slow or does not answer"
    if state.is_locked:
        yield Finding("warning", "backup-key", f"{reason}; all members need the same keys", {"error": reason})
    elif age_s > state.interval_s + LAG_S:
        lack = f"the backup lacks the last {age_s:,.0f} s" if state.revision else "there is no backup to restore"
        facts: Facts = {"seconds": round(age_s), "error": reason}
        yield Finding("warning", "backup-old", f"{lack}: {reason}", facts)
    elif state.problem:
        yield Finding("warning", "backup-fails", f"the backup fails: {reason}", {"error": reason})
    if error := state.verification_problem:
        text = f"the backup failed its last verification: {error}. This lasts until retention has deleted the file"
        yield Finding("warning", "backup-damaged", text, {"error": error})
    if error := state.verification_obstacle:
        yield Finding("warning", "backup-unverified", f"the backup cannot be verified: {error}", {"error": error})
    if error := state.retention_problem:
        yield Finding("warning", "backup-retention", f"old backups cannot be deleted: {error}", {"error": error})
    if state.has_lost_files:
        text = "the earlier files of the backup have disappeared, and it was begun again: is the volume mounted?"
        yield Finding("warning", "backup-lost", text)
    if history := state.abandoned_history:
        text = (
            f"this cluster began without data, but its backup has revision {state.abandoned_revision} in the history "
            f"{history}: stop all members, move their data away and restore it. If the new cluster is intended, move "
            "that history's folder below v1/ away"
        )
        yield Finding("bad", "backup-abandoned", text, {"history": history, "revision": state.abandoned_revision})


def _now(remark: str) -> Cure:
    return lambda case: [remarked(case.survey.ctl("backup", "now", at=case.report), remark)]


def _restore_abandoned(case: Case) -> list[str]:
    history = str(case.facts["history"])
    has_several = " " in history
    command = restore(case.report, "${MEMBER_FLAGS:?}", history=HIDDEN_HISTORY if has_several else history)
    remark = "for each member. MEMBER_FLAGS gives --name, --data-dir and its --initial- flags"
    return [*[restore(case.report, "--list")] * has_several, remarked(command, remark)]


CURES: Final[Mapping[str, Cure]] = {
    "backup-old": _now("when the target works again"),
    "backup-fails": _now("when the target works again"),
    "backup-retention": _now("when the target allows deletions"),
    "backup-lost": _now("only if the files are lost for good"),
    "backup-damaged": lambda case: [case.survey.ctl("backup", "now"), case.survey.ctl("backup", "verify")],
    "backup-unverified": lambda case: [case.survey.ctl("backup", "verify", at=case.report)],
    "backup-abandoned": _restore_abandoned,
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
    shown = [report for report in survey.reports if report.setting("backup_to")]
    plain = [report for report in shown if not report.setting("backup_key_file") and not report.has("backup-key")]
    if plain and any(report.setting("backup_key_file") for report in shown):
        text = f"{survey.names(plain)} would ship without encryption: set --backup-key-file on all members"
        yield Finding("warning", "backup-plain", text, {"member": survey.names(plain)})
    if len({report.setting("backup_history") for report in shown} - {""}) > 1:
        text = "the members keep separate backups: unless that is intended, give all the same shared --backup-to"
        yield Finding("note", "backup-separate", text)


def newest(survey: Survey) -> tuple[MemberAnswers, int] | None:
    """The member that knows the newest revision of the backup, and that revision; 0 if it is unknown."""
    reports = [report for report in survey.reports if "backup_age_s" in report.status]
    pairs = [(report, int(report.status.get("backup_revision", 0))) for report in reports]
    return max(pairs, key=lambda pair: pair[1], default=None)


def restore(report: MemberAnswers, *flags: str, history: str = "") -> str:
    """The command that reads the backup of this member. `flags` are quoted."""
    history = history or report.setting("backup_history")
    named = {"--history": history, "--backup-key-file": report.setting("backup_key_file")}
    given = [
        f"{flag}={unknown(value)}" if value == HIDDEN_HISTORY else quote(f"{flag}={value}")
        for flag, value in named.items()
        if value
    ]
    return " ".join(["quorateutl restore", report.word("backup_to"), *given, *flags])
