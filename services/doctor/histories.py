"""Finds servers that do not form one cluster. No rule chooses a side: an emptied member can lead too."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations
from typing import Final

from quorate.doctor.findings import Facts, Finding
from quorate.doctor.survey import MemberAnswers, Survey

CHANGES_IN_FLIGHT_MAX: Final = 1  # Raft changes one member at a time
COMPARE: Final = "Correct the endpoints, or compare the data of both before you stop or empty either"


def compare(survey: Survey) -> Iterator[Finding]:
    """The first two servers with different histories, or else each server that the best report does not list."""
    reports = [report for report in survey.reports if report.id and not report.has("healing")]
    for one, other in combinations(reports, 2):
        if one.id == other.id:
            yield _about(survey, "same-id", one, other, "are two servers with one member id")
            return
    with_leader = [report for report in reports if "leader" in report.status and not _is_led(survey, report)]
    for one, other in combinations(with_leader, 2):
        if _disagree(one, other):
            yield _about(survey, "two-clusters", one, other, "each have a leader, but are not in one cluster")
            return
    for report in reports:
        if survey.best.members and survey.member_of(report) is None:
            yield _about(survey, "stranger", report, survey.best, "are not in one cluster, or the first was removed")


def _is_led(survey: Survey, report: MemberAnswers) -> bool:
    """Whether the leader of a follower confirms it. The follower's list may then lag by any number of changes."""
    leaders = (each for each in survey.reports if each.leads and each.id == report.status["leader"] != report.id)
    return any(member["id"] == report.id and member.get("connected") for each in leaders for member in each.members)


def _disagree(one: MemberAnswers, other: MemberAnswers) -> bool:
    """The term is 0 and the list is empty while a process of the member is down."""
    if one.status["term"] == other.status["term"] != 0 and one.status["leader"] != other.status["leader"]:
        return True
    ours, theirs = ({member["id"] for member in report.members} for report in (one, other))
    return bool(ours and theirs) and len(ours ^ theirs) > CHANGES_IN_FLIGHT_MAX


def _about(survey: Survey, kind: str, one: MemberAnswers, other: MemberAnswers, relation: str) -> Finding:
    facts: Facts = {"member": survey.name(one), "endpoint": one.endpoint, "revision": one.status["revision"]}
    facts |= {"by": survey.name(other), "by_endpoint": other.endpoint, "by_revision": other.status["revision"]}
    both = "{member} at {endpoint} (revision {revision}) and {by} at {by_endpoint} (revision {by_revision})"
    return Finding("bad", kind, f"{both.format(**facts)} {relation}. {COMPARE}", facts)
