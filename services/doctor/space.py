"""Advice for a quota that is used up, or nearly. It drops history only if that makes enough room."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from quorate.doctor.findings import Answer, Facts, Finding
from quorate.doctor.member import QUOTA_SHARE
from quorate.doctor.shell import remarked, unknown
from quorate.doctor.survey import MemberAnswers, Survey

TYPES: Final = ("no-space", "quota")
WRITABLE_SHARE: Final = 0.9  # of the quota: with less room the alarm returns at once
FILE_BYTES_MAX: Final = 3  # for a byte of a record: small records have overhead, and large ones leave gaps in pages


def needs_usage(reports: Sequence[MemberAnswers]) -> bool:
    """Whether the advice depends on /v1/usage, which reads the whole database."""
    return any(report.has(*TYPES) for report in reports)


def advise(survey: Survey) -> Iterator[Finding]:
    """One finding for all members, judged by the member with the least room."""
    if not needs_usage(survey.reports):
        return
    is_full = any(report.has("no-space") for report in survey.reports)
    status = max((report.status for report in survey.reports), key=lambda each: _share(each, "db_bytes_in_use"))
    percent = round(100 * max(_share(report.status, "db_bytes") for report in survey.reports))
    cause = _cause(status, WRITABLE_SHARE if is_full else QUOTA_SHARE, survey.usage)
    larger = 2 * max(status["quota_bytes"], status["db_bytes"])
    facts: Facts = {"percent": percent, "cause": cause, "larger": str(larger)}
    otherwise = f"delete keys, or restart each member with --quota-backend-bytes={larger}; then run doctor again"
    is_corrupt = any(report.has("corrupt") for report in survey.reports)
    freeing = [survey.ctl("defrag", "--cluster"), *[survey.ctl("alarm", "disarm")] * (is_full and not is_corrupt)]
    match cause:
        case "free":
            advice, commands = "the data fits, so no history has to go: defragment", freeing
        case "history":
            newest = survey.best.status
            dropped = f"drops all history: {newest['revision'] - newest['compact_revision']:,} revisions"
            advice = "history holds the space: compact and defragment"
            commands = [remarked(survey.ctl("compaction", str(newest["revision"])), dropped), *freeing]
        case "keys":
            advice = f"current keys hold the space, so a compaction does not help: {otherwise}"
            deletion = f"{survey.ctl('del', '--prefix', '--')} {unknown('UNWANTED_PREFIX')}"
            commands = [survey.ctl("usage"), remarked(deletion, "deletes all keys with this prefix")]
        case _:
            advice = (
                f"the share of history could not be measured. Compact only if history holds the space; else {otherwise}"
            )
            commands = [survey.ctl("usage")]
    if is_full:
        advice += ". Repair the corrupt member before you end the alarm: that also ends CORRUPT" * is_corrupt
        yield Finding("bad", "no-space", f"the alarm NOSPACE refuses writes, and {advice}", facts, commands)
    else:
        yield Finding("warning", "quota", f"{percent} % of the quota is used, and {advice}", facts, commands)


def _share(status: Answer, size: str) -> float:
    return float(status[size] / status["quota_bytes"]) if status["quota_bytes"] else 0.0


def _cause(status: Answer, share_max: float, usage: Answer | None) -> str:
    """The least that has to go: `free` pages, `history` or `keys`; else `unknown`."""
    if _share(status, "db_bytes_in_use") <= share_max:
        return "free"
    if usage is None or not usage.get("bytes", 0) + usage.get("history_bytes", 0):  # older releases have no sums
        return "unknown"
    in_use, history = status["db_bytes_in_use"], usage["history_bytes"]
    is_whole = usage["complete"] and not usage["partial"]
    freed = min(FILE_BYTES_MAX * history, in_use * history / (history + usage["bytes"])) if is_whole else history
    if in_use - freed <= share_max * status["quota_bytes"]:
        return "history"
    return "keys" if is_whole else "unknown"
