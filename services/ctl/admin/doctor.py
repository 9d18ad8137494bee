"""`doctor`: asks all members for their state, and prints the faults with the next commands."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path
from typing import Final

from quorate.ctl.commands import command, exactly
from quorate.ctl.failures import BAD_CONNECTION, Failure
from quorate.ctl.keys.explore import show
from quorate.ctl.output.printers import line
from quorate.ctl.output.visible import sentence
from quorate.ctl.rest_calls import NOT_THERE, RestClient, check_format
from quorate.ctl.settings import Settings, credentials
from quorate.doctor import space
from quorate.doctor.cluster import diagnose
from quorate.doctor.findings import Answer, has_fault
from quorate.doctor.shell import FILES, REMARK, ROOT, Shell, quote, variable_of
from quorate.doctor.survey import Foreign, MemberAnswers, Survey, read_report

USAGE_S: Final = 30.0  # the limit of /v1/usage
OPENSSL_PLACE: Final = re.compile(r" ?\(_ssl\.c:\d+\)|_ssl\.c:\d+: ")
CLOSED: Final = re.compile("closed connection without response|Connection reset|Broken pipe|EOF occurred")
GRPC_ONLY: Final = "; if this URL serves only gRPC, give one of --listen-client-http-urls"


@command("", takes=exactly(0, "doctor takes no arguments: --endpoints names the cluster"))
def doctor(settings: Settings, words: tuple[str, ...]) -> None:
    """Examine all members, also without a leader, and print each fault with the next command. Changes nothing.

    The exit status is 1 if there is a fault or a warning, and 2 if no member gives a report.
    """
    check_format(settings)
    found = diagnose(_survey(settings))
    if settings.write_out == "simple":
        for each in found:
            line(f"{each.level:8} {sentence(each.text)}")
            for text in each.commands:
                line(f"{'':8}   $ {sentence(text)}")
    else:
        rows = [[each.level, sentence(each.text), sentence("; ".join(_bare(each.commands)))] for each in found]
        show(settings, {"findings": [asdict(each) for each in found]}, ["level", "finding", "next"], rows)
    if has_fault(found):
        raise Failure("")


def _bare(commands: Iterable[str]) -> list[str]:
    return [text.partition(REMARK)[0] for text in commands]


def _survey(settings: Settings) -> Survey:
    """Query the endpoints, then the members that they list."""
    user, _ = credentials(settings.user, settings.password, settings.prompt)  # prompts before the threads start
    reports: dict[tuple[str, ...], MemberAnswers] = {}  # by server
    failures: dict[str, str] = {}
    refusing: set[str] = set()

    def query(endpoints: list[str]) -> None:
        with ThreadPoolExecutor(len(endpoints) or 1) as threads:
            for endpoint, answer in zip(endpoints, threads.map(partial(_report, settings), endpoints), strict=True):
                if isinstance(answer, Failure):
                    failures[endpoint] = OPENSSL_PLACE.sub("", answer.text.removeprefix("no endpoint answers: "))
                    is_closed = CLOSED.search(answer.text) is not None
                    failures[endpoint] += GRPC_ONLY * is_closed
                    if is_closed or answer.status != BAD_CONNECTION:
                        refusing.add(endpoint)
                else:
                    reports.setdefault(answer.server, answer)

    query(list(settings.all_endpoints()))
    if not reports:
        reasons = "; ".join(f"{endpoint}: {reason}" for endpoint, reason in failures.items())
        raise Failure(f"no member gave a report ({reasons})", BAD_CONNECTION)
    answered = {report.id for report in reports.values()}
    others = (member for report in reports.values() for member in report.members if member["id"] not in answered)
    query(sorted({url for member in others for url in member["client_urls"]} - failures.keys()))
    etcds = {endpoint for endpoint, reason in failures.items() if NOT_THERE in reason}
    survey = Survey(list(reports.values()), failures, _shell(settings, user), refusing, etcds=etcds)
    survey = replace(survey, reports=[*survey.reports, *_relayed(settings, survey)])
    return replace(survey, usage=_usage(settings, survey.best)) if space.needs_usage(survey.reports) else survey


def _relayed(settings: Settings, survey: Survey) -> list[MemberAnswers]:
    """The reports of members that refuse the doctor, as another member gets them over its streams.

    A learner accepts no login, and a client URL may serve only gRPC.
    """
    refused = (each for each in survey.best.members if not survey.refusing.isdisjoint(each["client_urls"]))
    wanted = {each["id"] for each in refused if each.get("connected") and survey.report_of(each) is None}
    if wanted:
        with suppress(Failure):
            answer = RestClient(_only(settings, survey.best.endpoint), USAGE_S).get("/doctor", reports=True)
            reports = (
                MemberAnswers(each["endpoint"], each["status"], each["members"]) for each in answer.get("reports", ())
            )
            return [report for report in reports if report.id in wanted]
    return []


def _only(settings: Settings, endpoint: str) -> Settings:
    return replace(settings, endpoints=(endpoint,), discovery_srv="")


def _shell(settings: Settings, user: str | None) -> Shell:
    given = {name: str(Path(path).absolute()) for name in FILES if (path := getattr(settings, name))}
    if settings.insecure_skip_tls_verify:
        given["insecure-skip-tls-verify"] = "true"
    if not settings.insecure_transport:
        given["insecure-transport"] = "false"
    if user or (settings.auth_jwt_token and variable_of("auth-jwt-token") not in os.environ):  # a token is not printed
        given["user"] = user or ROOT
    exported = {name for name in ("endpoints", *given) if variable_of(name) in os.environ}
    return Shell({name: quote(value) for name, value in given.items()}, exported, exported - {"endpoints"})


def _usage(settings: Settings, report: MemberAnswers) -> Answer | None:
    with suppress(Failure):
        return RestClient(_only(settings, report.endpoint), USAGE_S).get("/usage")
    return None


def _report(settings: Settings, endpoint: str) -> MemberAnswers | Failure:
    """A login needs a leader. A member without a leader therefore reports to callers without a login too."""
    settings = _only(settings, endpoint)
    try:
        return _read(RestClient(settings), endpoint)
    except Failure as failure:
        if settings.user and failure.status != BAD_CONNECTION:
            with suppress(Failure):
                return _read(RestClient(replace(settings, user="", password="")), endpoint)
        return failure


def _read(rest: RestClient, endpoint: str) -> MemberAnswers:
    try:
        return read_report(rest, endpoint)
    except Foreign as error:
        raise Failure(str(error)) from None
