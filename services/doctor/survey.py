"""The reports of all members, as the rules across members get them."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from quorate.doctor.findings import Answer, Facts, name_of
from quorate.doctor.shell import Shell, quote, unknown


@dataclass(frozen=True, slots=True)
class MemberAnswers:
    """The answers of one member."""

    endpoint: str
    status: Answer  # of /v1/status
    members: list[Answer]  # of /v1/members
    metrics: str = ""
    clock_s: tuple[float, float] | None = None  # bounds of its clock minus ours

    @property
    def id(self) -> str:
        """Empty if the member does not know its id, without a log or without consensus."""
        return "" if self.status["member"] == "0" else str(self.status["member"])

    @property
    def leads(self) -> bool:
        return bool(self.status.get("leader") == self.id)

    @property
    def server(self) -> tuple[str, ...]:
        """Equal for the reports of one server at several addresses. Older releases differ only in name and URLs."""
        if not self.id:
            return (address(self.endpoint),)
        if "instance" in self.status:
            return self.id, self.status["instance"]
        urls = (url for member in self.members if member["id"] == self.id for url in member["client_urls"])
        return self.id, self.status["name"], *urls

    def has(self, *types: str) -> bool:
        """Whether the member has a finding of one of these types."""
        return any(finding["type"] in types for finding in self.status["findings"])

    def setting(self, name: str) -> str:
        """A setting of the member; empty if it has none, or did not show it to this caller."""
        return str(self.status.get("settings", {}).get(name, ""))

    def word(self, name: str) -> str:
        """The setting for a command, or a variable in its place."""
        return quote(self.setting(name)) if self.setting(name) else unknown(name.upper())


@dataclass(frozen=True, slots=True)
class Survey:
    """The reports of at least one member, and the reason of each endpoint that gave none."""

    reports: Sequence[MemberAnswers]
    failures: Mapping[str, str]
    shell: Shell = field(default_factory=Shell)
    refusing: Set[str] = frozenset()  # endpoints among the failures at which a server answered
    usage: Answer | None = None  # of /v1/usage, if `space.needs_usage` and the caller got it
    etcds: Set[str] = frozenset()  # endpoints among the refusing ones whose server lacks /v1

    @property
    def best(self) -> MemberAnswers:
        """The report with the newest view of the cluster: the leader's, if there is one."""

        def rank(report: MemberAnswers) -> tuple[bool, bool, bool, bool, int, int]:
            status, has_addresses = report.status, any(member["peer_urls"] for member in report.members)
            return (
                "leader" in status,
                has_addresses,
                report.leads,
                bool(report.members),
                status["term"],
                status["revision"],
            )

        return max(self.reports, key=rank)

    @property
    def unasked(self) -> list[Answer]:
        """The members without a report for which no address was tried. Members that never started have none.

        A caller without a login sees no addresses, so as many dead endpoints as there are such members count for them.
        """
        members, failed = self.best.members, set(map(address, self.failures))
        started = (each for each in members if each["client_urls"] or not each["peer_urls"])
        missing = [
            each
            for each in started
            if not self.report_of(each) and failed.isdisjoint(map(address, each["client_urls"]))
        ]
        listed = (url for each in members for url in each["client_urls"])
        dead = failed - {address(url) for url in (*listed, *self.refusing)}
        return missing if len(dead) < len(missing) else []

    def runs_etcd(self, member: Answer) -> bool:
        """Whether a server without /v1 answers for a member that no Quorate is connected to."""
        return not member.get("connected") and not self.etcds.isdisjoint(member["client_urls"])

    def report_of(self, member: Answer) -> MemberAnswers | None:
        return next((report for report in self.reports if _describes(report, member)), None)

    def member_of(self, report: MemberAnswers) -> Answer | None:
        """The entry of a reporting member in the best list."""
        return next((member for member in self.best.members if _describes(report, member)), None)

    def name(self, report: MemberAnswers) -> str:
        member = self.member_of(report)
        return str(report.status["name"] or (name_of(member) if member else report.id or report.endpoint))

    def names(self, reports: Sequence[MemberAnswers]) -> str:
        return ", ".join(sorted(map(self.name, reports)))

    def ctl(self, *words: str, at: MemberAnswers | None = None) -> str:
        return self._shell.ctl((at or self.best).endpoint, *words)

    def join(self, *flags: str) -> str:
        """The start of a new member. The advertised URL has a scheme, and other machines reach it."""
        best = self.best
        url = next(iter((self.member_of(best) or {}).get("client_urls", ())), best.endpoint)
        return self._shell.join(url, list(flags), checks_users=not best.has("open"))

    @property
    def _shell(self) -> Shell:
        return self.shell.as_root() if self.best.status.get("may_manage") is False else self.shell


def _describes(report: MemberAnswers, member: Answer) -> bool:
    if report.id:
        return bool(report.id == member["id"])
    return address(report.endpoint) in map(address, member["client_urls"])


def address(url: str) -> str:
    return url.rpartition("://")[2]


class Case(NamedTuple):
    """A finding of one member, for the function that writes its commands."""

    survey: Survey
    report: MemberAnswers
    facts: Facts


Cure = Callable[[Case], list[str]]


class MemberPort(Protocol):
    """The client port of one member."""

    def get(self, path: str) -> Answer:
        """The answer of a route below /v1."""

    def metrics(self, endpoint: str) -> tuple[str, float | None]:
        """The text of /metrics and the Unix time of its Date header; empty and None if the request fails."""


class Foreign(Exception):
    """Another program answers at an endpoint."""


def read_report(source: MemberPort, endpoint: str) -> MemberAnswers:
    """Ask one member. Raises Foreign, and the errors of the source."""
    status, members = source.get("/status"), source.get("/members").get("members")
    if members is None or "findings" not in status:
        raise Foreign("the answer is not one of Quorate")
    before = time.time()
    metrics, date = source.metrics(endpoint)
    clock_s = None if date is None else (date - time.time(), date + 1 - before)
    return MemberAnswers(endpoint, status, members, metrics, clock_s)
