"""/v1/doctor: the diagnosis of `quoratectl doctor`. This member asks the others in the caller's name."""

import asyncio
from dataclasses import asdict
from typing import Any

from fastapi import Request
from prometheus_client import generate_latest
from pydantic import Field

from quorate.api.http.rest import peers
from quorate.api.http.rest.findings import Finding
from quorate.api.http.rest.models import Model
from quorate.api.http.rest.routes import cluster
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, Store
from quorate.doctor import cluster as diagnosis
from quorate.doctor.cluster import Report, Survey
from quorate.node.settings.config import Config
from quorate.node.tls import policy
from quorate.node.tls.expiry import Expiry
from quorate.proto import explore_pb2 as explore

router = api_router(cluster.TAG)


class Advice(Finding):
    """A finding about the whole cluster."""

    commands: list[str] = Field(description="Shell commands in their order. A remark follows a `#`.")


class Diagnosis(Model):
    """The state of all members."""

    findings: list[Advice] = Field(description="The worst first.")


@router.get("/doctor", summary="Examine all members, and name the next commands")
async def examine_members(request: Request, store: Reader) -> Diagnosis:
    """Needs no majority and changes nothing. The other members get the caller's token, but no certificate."""
    status = await cluster.read_status(store)
    async with store.alone(store.services.examining):
        own = await _own_report(store, status, request.url.netloc)
        reports, failures = await _other_reports(store.services.config, own, request)
    rights = await cluster.if_available(store.explore("local", rights=explore.Rights()))
    flags = [f"--user={rights.grants.user}"] if rights and rights.grants.enabled and rights.grants.user else []
    found = diagnosis.diagnose(Survey([own, *reports], failures, flags))
    return Diagnosis(findings=[Advice(**asdict(each)) for each in found])


async def _own_report(store: Store, status: cluster.Status, address: str) -> Report:
    members = (await cluster.list_members(store)).members
    metrics = await store.services.node.statistics()
    if config := store.services.config:
        metrics = [*metrics, await asyncio.to_thread(_client_certificates, config)]
    endpoint = next((url for member in members if member.this for url in member.client_urls), address)
    return Report(endpoint, _as_sent(status), [_as_sent(member) for member in members], "\n".join(metrics), (0.0, 0.0))


async def _other_reports(config: Config | None, own: Report, request: Request) -> tuple[list[Report], dict[str, str]]:
    """One report of each member that gives one, and the reason of each URL that gave none."""
    if config is None:
        return [], {}
    urls = sorted({url for member in own.members if not member["this"] for url in member["client_urls"]})
    token, is_secure = request.headers.get("authorization", ""), request.url.scheme == "https"
    answers = await asyncio.gather(*(peers.examine(config, url, token, is_secure) for url in urls))
    failures = {url: answer for url, answer in zip(urls, answers, strict=True) if isinstance(answer, str)}
    reports = {answer.status["member"]: answer for answer in answers if isinstance(answer, Report)}
    reports.pop(own.status["member"], None)  # all members may advertise localhost
    return list(reports.values()), failures


def _client_certificates(config: Config) -> str:
    return generate_latest(Expiry("client", policy.client_side(config))).decode()


def _as_sent(model: Model) -> dict[str, Any]:
    return model.model_dump(exclude_none=True)
