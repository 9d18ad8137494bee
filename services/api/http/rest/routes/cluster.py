"""/v1/members, status and activity: the members of the cluster, their state, and what an operator has to do.

Diagnosis reads this member's own state only, so it needs no majority. Signing in does need one. So while there is no
leader, a caller without a login gets the status and the members too, limited to the facts that /metrics shows to all.
"""

import asyncio
import re
import time
from collections.abc import Awaitable, Sequence
from typing import Annotated, Final, TypeVar

from fastapi import Path
from pydantic import Field

from quorate.api.http.rest import findings, peers
from quorate.api.http.rest.findings import Finding, Member, Samples
from quorate.api.http.rest.models import REVISION, Body, Model
from quorate.api.http.rest.problems import Problem
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, Store, Writer
from quorate.api.metrics import activity
from quorate.node.backup_state import State
from quorate.node.settings.config import Config
from quorate.proto import explore_pb2 as explore
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code

A = TypeVar("A")
DETAIL_S: Final = 2.0  # for a part of the diagnosis that may be missing
TAG: Final = "Cluster"
BEHIND: Final = "quorate_member_entries_behind"

router = api_router(TAG)

Id = Annotated[
    str, Path(pattern="^[0-9a-f]{1,16}$", description="The member, hexadecimal.", examples=["8e9e05c52164694d"])
]


class Members(Model):
    """The members of the cluster."""

    members: list[Member] = Field(description="All members by name.")
    leader: str | None = Field(default=None, description="Id of the leader, which reports `entries_behind`.")


class NewMember(Body):
    """A member to add. Add it before you start it."""

    peer_urls: list[str] = Field(
        min_length=1, examples=[["http://10.0.0.4:2380"]], description="URLs for other members."
    )
    learner: bool = Field(
        default=True, description="Add it as a learner, which catches up before it votes. This is the safe way."
    )


class Status(Model):
    """The state of this member and its cluster."""

    member: str = Field(description="Id of this member.")
    name: str = Field(description="Name of this member.")
    version: str = Field(description="Release of etcd whose API the member serves.")
    revision: int = Field(description=REVISION)
    compact_revision: int = Field(description="The oldest revision that can be read.")
    keys: int | None = Field(default=None, description="Number of keys that the caller may read.")
    leader: str | None = Field(default=None, description="Id of the leader; missing if there is none.")
    term: int = Field(description="The Raft term.")
    db_bytes: int = Field(description="Size of the database file.")
    db_bytes_in_use: int = Field(description="The same without free pages.")
    quota_bytes: int = Field(description="Size at which writes are rejected; 0: no limit.")
    may_lose: int | None = Field(
        default=None, description="Further members that may fail; negative if this member reaches no majority."
    )
    backup_age_s: float | None = Field(
        default=None, description="Seconds of changes that the backup may lack; missing without `--backup-to`."
    )
    findings: list[Finding] = Field(description="Faults and notes. The first is the verdict.")
    figures: dict[str, float] = Field(description="Counters and averages since the processes started.")


class Interval(Model):
    """The activity of this member during ten seconds."""

    time: int = Field(description="Unix time of the end.", examples=[1797600000])
    reads_per_s: float = Field(description="Read requests, including those of the console and of health checks.")
    writes_per_s: float = Field(description="Requests that went through the log.")
    latency_ms: float | None = Field(default=None, description="Mean time until api had the answer to a request.")
    slowest_ms: float | None = Field(default=None, description="The longest of these times.")
    sync_ms: float | None = Field(default=None, description="Mean duration of a sync of the log.")

    @classmethod
    def of(cls, ended_at: int, sample: activity.Sample) -> "Interval":
        requests = sample.reads + sample.writes
        return cls(
            time=ended_at,
            reads_per_s=sample.reads / activity.INTERVAL_S,
            writes_per_s=sample.writes / activity.INTERVAL_S,
            latency_ms=round(1000 * sample.waited_s / requests, 3) if requests else None,
            slowest_ms=round(1000 * sample.slowest_s, 3) if requests else None,
            sync_ms=round(1000 * sample.sync_s / sample.syncs, 3) if sample.syncs else None,
        )


@router.get("/members", summary="List the members and their state", response_model_exclude_none=True)
async def list_members(store: Reader) -> Members:
    status, listed = await _state(store)
    members = _members(status, listed, await _samples(store))
    await asyncio.gather(*(_add_report(store, member) for member in members.members))
    return members


@router.post("/members", summary="Add a member", status_code=201, response_model_exclude_none=True)
async def add_member(store: Writer, wanted: NewMember) -> Members:
    """Then start the member with `--initial-cluster-state existing`."""
    request = rpc.MemberAddRequest(peerURLs=wanted.peer_urls, isLearner=wanted.learner)
    await store.call("Cluster/MemberAdd", request, rpc.MemberAddResponse)
    return await list_members(store)


@router.delete("/members/{member}", summary="Remove a member", status_code=204)
async def remove_member(store: Writer, member: Id) -> None:
    await store.call("Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=int(member, 16)), rpc.MemberRemoveResponse)


@router.post("/members/{member}/promote", summary="Promote a learner to a voter", status_code=204)
async def promote_member(store: Writer, member: Id) -> None:
    request = rpc.MemberPromoteRequest(ID=int(member, 16))
    await store.call("Cluster/MemberPromote", request, rpc.MemberPromoteResponse)


@router.post("/members/{member}/lead", summary="Transfer leadership to a member", status_code=204)
async def move_leader(store: Writer, member: Id) -> None:
    """Only the leader accepts this request."""
    try:
        request = rpc.MoveLeaderRequest(targetID=int(member, 16))
        await store.call("Maintenance/MoveLeader", request, rpc.MoveLeaderResponse)
    except CallFailed as failed:
        if failed.error.text != errors.NOT_LEADER.text:
            raise
        raise Problem(409, "not-leader", "only the leader hands leadership over: ask it", Code.ABORTED) from None


@router.get("/status", summary="Read the state of this member, with advice", response_model_exclude_none=True)
async def read_status(store: Reader) -> Status:
    status, listed = await _state(store)
    v2_is_open = store.services.v2_is_open
    samples, rights, tree, is_open = await asyncio.gather(
        _samples(store),
        if_available(store.explore("local", rights=explore.Rights())),
        if_available(store.explore("local", tree=explore.Tree(limit=1))),
        if_available(v2_is_open()) if v2_is_open else asyncio.sleep(0),
    )
    members = _members(status, listed, samples)
    users_checked = rights is None or rights.grants.enabled
    backup_age_s, of_backup = await asyncio.to_thread(_backup, store.services.config)
    return Status(
        member=f"{status.header.member_id:x}",
        name=next((member.name for member in members.members if member.this), ""),
        version=status.version,
        revision=status.header.revision,
        compact_revision=max(1, rights.compact_revision if rights else 1),
        keys=tree.total if tree else None,
        leader=members.leader,
        term=status.raftTerm,
        db_bytes=status.dbSize,
        db_bytes_in_use=status.dbSizeInUse,
        quota_bytes=status.dbSizeQuota,
        may_lose=findings.may_lose(members.members),
        findings=findings.diagnose(status, members.members, samples, users_checked, bool(is_open and tree), of_backup),
        backup_age_s=backup_age_s,
        figures=findings.figures(samples),
    )


@router.get("/activity", summary="Read the requests and syncs of the last 15 minutes", response_model_exclude_none=True)
async def read_activity(store: Reader) -> list[Interval]:
    await _state(store)  # needs the same permission
    run_path = store.services.run_path
    samples = await asyncio.to_thread(activity.recent, run_path, time.time()) if run_path else {}
    return [Interval.of(ended_at, sample) for ended_at, sample in samples.items()]


def has_leader(store: Store) -> bool:
    """Whether this member knows a leader."""
    return store.services.node.raft_state().get("lead", "0") != "0"


async def _state(store: Store) -> tuple[rpc.StatusResponse, Sequence[rpc.Member]]:
    """The status and the members. Without a leader, a caller that cannot be identified gets them without names."""
    node = store.services.node
    asking = store.call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
    status = await (asking if has_leader(store) else if_available(asking))
    listed = await if_available(node.members()) or []  # none while consensus hangs
    if status is not None:
        return status, listed
    return await node.status(), [rpc.Member(ID=each.ID, isLearner=each.isLearner) for each in listed]


async def if_available(asking: Awaitable[A]) -> A | None:
    """None if a process hangs or is too old, or if the caller lacks the permission."""
    try:
        return await asyncio.wait_for(asking, DETAIL_S)
    except (CallFailed, TimeoutError):
        return None


async def _add_report(store: Store, member: Member) -> None:
    config = store.services.config
    if config and member.connected and member.peer_urls:
        report = await peers.report(config, member.id, member.peer_urls[0])
        if report is not None:
            member.version, member.db_bytes = report.version, report.db_bytes


def _backup(config: Config | None) -> tuple[float | None, list[Finding]]:
    if config is None or not config.backup_to:
        return None, []
    state = State.load(config.run_path)
    age_s = state.age_s(config.run_path)
    return round(age_s, 1), list(findings.of_backup(state, age_s))


async def _samples(store: Store) -> Samples:
    return findings.read(await store.services.node.statistics())


def _members(status: rpc.StatusResponse, listed: Sequence[rpc.Member], samples: Samples) -> Members:
    active = {
        _label(name, "Remote"): value for name, value in samples.items() if name.startswith("etcd_network_active")
    }
    behind = {_label(name, "To"): value for name, value in samples.items() if name.startswith(BEHIND)}
    members = []
    for each in sorted(listed, key=lambda member: member.name):
        number = f"{each.ID:x}"
        is_this = status.header.member_id == each.ID
        members.append(
            Member(
                id=number,
                name=each.name,
                peer_urls=list(each.peerURLs),
                client_urls=list(each.clientURLs),
                learner=each.isLearner,
                leader=status.leader == each.ID,
                this=is_this,
                connected=True if is_this else bool(active[number]) if number in active else None,
                entries_behind=int(behind[number]) if number in behind else None,
            )
        )
    return Members(members=members, leader=f"{status.leader:x}" if status.leader else None)


def _label(sample: str, name: str) -> str:
    found = re.search(rf'{name}="([^"]*)"', sample)
    return found[1] if found else ""
