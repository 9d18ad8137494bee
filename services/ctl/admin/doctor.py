"""`doctor`: asks all members for their state, and prints the faults with the next commands."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import asdict, replace
from functools import partial

from quorate.ctl.commands import command
from quorate.ctl.failures import BAD_CONNECTION, Failure, bad_arguments
from quorate.ctl.keys.explore import show
from quorate.ctl.output.printers import line
from quorate.ctl.output.visible import sentence
from quorate.ctl.rest_calls import Rest, check_format
from quorate.ctl.settings import Settings, credentials
from quorate.doctor.cluster import FAULTS, Foreign, Report, Survey, diagnose, read_report


@command("")
def doctor(settings: Settings, words: tuple[str, ...]) -> None:
    """Examine all members, also without a leader, and print each fault with the next command. Changes nothing.

    The exit status is 1 if there is a fault or a warning, and 2 if no member gives a report.
    """
    if words:
        raise bad_arguments("doctor takes no arguments: --endpoints names the cluster")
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
    if found[0].level in FAULTS:
        raise Failure("")


def _bare(commands: Iterable[str]) -> list[str]:
    return [text.partition("  # ")[0] for text in commands]


def _survey(settings: Settings) -> Survey:
    """Query the endpoints, then the members that they list."""
    user, _ = credentials(settings.user, settings.password, settings.prompt)  # prompts before the threads start
    reports: dict[str, Report] = {}  # by member id
    failures: dict[str, str] = {}

    def query(endpoints: list[str]) -> None:
        with ThreadPoolExecutor(len(endpoints) or 1) as threads:
            for endpoint, answer in zip(endpoints, threads.map(partial(_report, settings), endpoints), strict=True):
                if isinstance(answer, Failure):
                    failures[endpoint] = answer.text.removeprefix("no endpoint answers: ")
                else:
                    reports.setdefault(answer.status["member"], answer)

    query(list(settings.all_endpoints()))
    if not reports:
        reasons = "; ".join(f"{endpoint}: {reason}" for endpoint, reason in failures.items())
        raise Failure(f"no member gave a report ({reasons})", BAD_CONNECTION)
    others = (member for report in reports.values() for member in report.members if member["id"] not in reports)
    query(sorted({url for member in others for url in member["client_urls"]} - failures.keys()))
    given = {"cacert": settings.cacert, "cert": settings.cert, "key": settings.key, "user": user}
    return Survey(list(reports.values()), failures, [f"--{name}={value}" for name, value in given.items() if value])


def _report(settings: Settings, endpoint: str) -> Report | Failure:
    """A login needs a leader. A member without a leader therefore reports to callers without a login too."""
    settings = replace(settings, endpoints=(endpoint,), discovery_srv="")
    try:
        return _read(Rest(settings), endpoint)
    except Failure as failure:
        if settings.user and failure.status != BAD_CONNECTION:
            with suppress(Failure):
                return _read(Rest(replace(settings, user="", password="")), endpoint)
        return failure


def _read(rest: Rest, endpoint: str) -> Report:
    try:
        return read_report(rest, endpoint)
    except Foreign as error:
        raise Failure(str(error)) from None
