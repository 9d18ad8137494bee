"""/v1/doctor: the diagnosis of `quoratectl doctor`.

This member asks the others over the streams between the members, which need no client certificate. Each of them would
give the caller the same answer, as all have the same users. A member that does not answer there is asked at its client
port, with the caller's token and without a certificate. A caller without a login gets only this member's view.
"""

import asyncio
from contextlib import suppress
from dataclasses import asdict
from typing import Annotated, Any, Final

from fastapi import Query, Request
from pydantic import Field

from quorate.api.checkup import Viewer, if_available
from quorate.api.http.rest import peers
from quorate.api.http.rest.models import Model
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.routes import cluster
from quorate.api.http.rest.routes.cluster import Finding, Member
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, RestStore
from quorate.doctor import space
from quorate.doctor.cluster import diagnose
from quorate.doctor.findings import Answer
from quorate.doctor.shell import Shell
from quorate.doctor.survey import MemberAnswers, Survey
from quorate.proto import explore_pb2 as explore
from quorate.wire.errors import CallFailed

USAGE_MS: Final = 15_000

router = api_router(cluster.TAG)


class Advice(Finding):
    """A finding about the whole cluster."""

    commands: list[str] = Field(description="Shell commands in their order. A remark follows a `#`.")


class MemberReport(Model):
    """The answers of one member."""

    endpoint: str = Field(description="Its client URL.")
    status: dict[str, Any] = Field(description="As its /v1/status.")
    members: list[dict[str, Any]] = Field(description="As in its /v1/members.")


class Diagnosis(Model):
    """The state of all members."""

    findings: list[Advice] = Field(description="The worst first.")
    reports: list[MemberReport] | None = Field(default=None, description="Only with the parameter `reports`.")


@router.get("/doctor", summary="Examine all members, and name the next commands", response_model_exclude_none=True)
async def examine_members(
    request: Request,
    store: Reader,
    with_reports: Annotated[bool, Query(alias="reports", description="Add the report of each member.")] = False,
) -> Diagnosis:
    """Needs no majority and changes nothing."""
    status, members, viewer = await cluster.examine(store)
    async with store.alone(store.services.examining):
        others = [member for member in members if not member.this and viewer.is_known]
        asking = asyncio.gather(*(_ask(store, request, member, viewer) for member in others))
        answers, _ = await asyncio.gather(asking, cluster.add_reports(store, members))
    address = f"{request.url.scheme}://{request.url.netloc}"
    endpoint = next((url for member in members if member.this for url in member.client_urls), address)
    own = MemberAnswers(endpoint, _as_sent(status), [_as_sent(member) for member in members], clock_s=(0.0, 0.0))
    reports = [own, *(answer for answer in answers if isinstance(answer, MemberAnswers))]
    failed = {url: failure for answer in answers if isinstance(answer, dict) for url, failure in answer.items()}
    survey = Survey(
        reports,
        {url: failure.reason for url, failure in failed.items()},
        await _shell(store, request, endpoint),
        {url for url, failure in failed.items() if failure.has_answered},
        await _usage(store) if viewer.is_known and space.needs_usage(reports) else None,
    )
    sent = [MemberReport(endpoint=each.endpoint, status=each.status, members=each.members) for each in reports]
    findings = [Advice(**asdict(each)) for each in diagnose(survey)]
    return Diagnosis(findings=findings, reports=sent if with_reports else None)


async def _ask(
    store: RestStore, request: Request, member: Member, viewer: Viewer
) -> MemberAnswers | dict[str, peers.PeerFailure]:
    """The report of another member, or the failures of its client URLs.

    A URL at which another member answers has no failure, as this member was not asked: all may advertise localhost.
    """
    config, control = store.services.config, store.services.control
    if control and member.connected and (found := await control.examine(int(member.id, 16), viewer.may_manage)):
        return MemberAnswers(next(iter(member.client_urls), ""), found.status, found.members, clock_s=found.clock_s)
    failures = {}
    token, is_secure = request.headers.get("authorization", ""), request.url.scheme == "https"
    for url in member.client_urls if config else ():
        assert config is not None
        answer = await peers.examine(config, url, token, is_secure)
        if isinstance(answer, peers.PeerFailure):
            failures[url] = answer
        elif answer.id in ("", member.id) or answer.has("healing"):
            return answer
    return failures


async def _shell(store: RestStore, request: Request, endpoint: str) -> Shell:
    """The commands reach the cluster as the caller does: by a certificate, or by a login."""
    config = store.services.config
    has_tls = endpoint.startswith("https://")
    has_certificate = has_tls and config is not None and (config.client_cert_auth or bool(config.trusted_ca_file))
    has_token = "authorization" in request.headers
    rights = await if_available(store.explore("local", rights=explore.Rights())) if has_token else None
    user = rights.grants.user if rights and rights.grants.enabled else ""
    is_self_made = has_tls and config is not None and config.auto_tls and not config.cert_file
    return Shell.unseen(has_ca=has_tls, has_certificate=has_certificate, is_self_made=is_self_made, user=user)


async def _usage(store: RestStore) -> Answer | None:
    with suppress(CallFailed, RestError):
        found = await store.explore("heavy", usage=explore.Usage(delimiter=b"/", time_ms=USAGE_MS))
        sums = {"bytes": found.bytes, "history_bytes": found.history_bytes}
        return {"partial": found.partial, "complete": not found.interrupted, **sums}
    return None


def _as_sent(model: Model) -> dict[str, Any]:
    return model.model_dump(exclude_none=True)
