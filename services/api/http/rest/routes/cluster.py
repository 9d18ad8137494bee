"""/v1/members, status and activity: the members of the cluster, their state, and what an operator has to do.

Diagnosis reads this member's own state only, so it needs no majority. Signing in does need one. So while nobody can be
identified, for lack of a leader or of a process, a caller without a login gets the status and the members too, limited
to the facts that /metrics shows to all.
"""

import asyncio
import time
from typing import Annotated, Final, Literal

from fastapi import Path
from pydantic import Field

from quorate.api import checkup
from quorate.api.checkup import Basis, Viewer, if_available
from quorate.api.http.rest import peers
from quorate.api.http.rest.models import REVISION, Body, Model
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, RestStore, Writer
from quorate.api.metrics import activity
from quorate.doctor import samples
from quorate.node.process import scoreboard
from quorate.proto import explore_pb2 as explore
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code

TAG: Final = "Cluster"

router = api_router(TAG)

Id = Annotated[
    str, Path(pattern="^[0-9a-f]{1,16}$", description="The member, hexadecimal.", examples=["8e9e05c52164694d"])
]


class Member(Model):
    """A member as this one sees it."""

    id: str = Field(description="Hexadecimal.", examples=["8e9e05c52164694d"])
    name: str = Field(description="Empty until the first start of the member.")
    peer_urls: list[str] = Field(description="URLs for other members.")
    client_urls: list[str] = Field(description="URLs for clients.")
    learner: bool = Field(description="Whether the member is a learner, which does not vote.")
    leader: bool = Field(description="Whether the member is the leader.")
    this: bool = Field(description="Whether this member sent the answer.")
    connected: bool | None = Field(default=None, description="Whether the answering member is connected to it.")
    unreachable: bool | None = Field(
        default=None, description="True if it connects to the answering member, but cannot be dialled at its peer URL."
    )
    entries_behind: int | None = Field(
        default=None, description="Log entries that it lacks. Only the leader reports them."
    )
    version: str | None = Field(default=None, description="Its release of Quorate, if it reports one.")
    db_bytes: int | None = Field(default=None, description="Size of its database file, if it reports one.")


class Finding(Model):
    """One sentence, with its kind and values for translations."""

    level: Literal["bad", "warning", "note", "good"] = Field(
        description="`bad`: act now; `warning`: soon; `note`: good to know; `good`."
    )
    type: str = Field(description="The kind of the finding.", examples=["slow-disk"])
    text: str = Field(description="The sentence.", examples=["the disk needs 38 ms for an fsync; below 10 is good"])
    facts: dict[str, str | int | float] = Field(default={}, description="The names and figures in the sentence.")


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
    instance: str | None = Field(
        default=None, description="Differs between two servers with one id, and after each start of the node."
    )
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
    backup_revision: int | None = Field(default=None, description="Newest revision of the backup; 0 if it is unknown.")
    may_manage: bool | None = Field(default=None, description="Whether the caller has the rights of root.")
    settings: dict[str, str] | None = Field(
        default=None, description="Paths and addresses for the doctor's commands; only with the rights of root."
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
    known, _ = await _state(store)
    figures = samples.read(await store.services.node.statistics())
    members = [Member(**each) for each in checkup.members_of(known, figures)]
    await add_reports(store, members)
    return Members(members=members, leader=f"{known.status.leader:x}" if known.status.leader else None)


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
        raise RestError(409, "not-leader", "only the leader hands leadership over: ask it", Code.ABORTED) from None


@router.get("/status", summary="Read the state of this member, with advice", response_model_exclude_none=True)
async def read_status(store: Reader) -> Status:
    return (await examine(store))[0]


async def examine(store: RestStore) -> tuple[Status, list[Member], Viewer]:
    """The state of this member as the caller may see it."""
    services = store.services
    known, is_known = await _state(store)
    rights = tree = is_open = None
    if is_known or not _lacks_storage():
        rights, tree, is_open = await asyncio.gather(
            if_available(store.explore("local", rights=explore.Rights())),
            if_available(store.explore("local", tree=explore.Tree(limit=1))),
            if_available(services.v2_is_open()) if services.v2_is_open else asyncio.sleep(0),
        )
    may_manage = (not rights.grants.enabled or rights.grants.root) if rights and is_known else None
    viewer = Viewer(is_known, may_manage, rights is None or rights.grants.enabled, bool(is_open and tree))
    status, members = await checkup.examine(services.node, services.config, known, viewer)
    if rights:
        status["compact_revision"] = max(1, rights.compact_revision)
    return Status(**status, keys=tree.total if tree else None), [Member(**each) for each in members], viewer


@router.get("/activity", summary="Read the requests and syncs of the last 15 minutes", response_model_exclude_none=True)
async def read_activity(store: Reader) -> list[Interval]:
    await _state(store)  # needs the same permission
    run_path = store.services.run_path
    samples = await asyncio.to_thread(activity.recent, run_path, time.time()) if run_path else {}
    return [Interval.of(ended_at, sample) for ended_at, sample in samples.items()]


def has_leader(store: RestStore) -> bool:
    """Whether this member knows a leader."""
    return store.services.node.raft_state().get("lead", "0") != "0"


def _lacks_storage() -> bool:
    """Only storage can check a permission."""
    return "storage" in (*scoreboard.hung(), *scoreboard.down())


async def _state(store: RestStore) -> tuple[Basis, bool]:
    """The status and the members, and whether the caller was identified. Otherwise the members have no names."""
    node = store.services.node
    if not checkup.cannot_answer():
        asking = store.call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
        status = await (asking if has_leader(store) and not _lacks_storage() else if_available(asking))
        if status is not None:
            return Basis(status, await if_available(node.members()) or []), True  # none while consensus hangs
    known = await checkup.basis(node)
    return known._replace(listed=[rpc.Member(ID=each.ID, isLearner=each.isLearner) for each in known.listed]), False


async def add_reports(store: RestStore, members: list[Member]) -> None:
    """Add the release and the size that each connected member reports on its peer port."""

    async def add(member: Member) -> None:
        config = store.services.config
        if config and member.connected and member.peer_urls:
            report = await peers.report(config, member.id, member.peer_urls[0])
            if report is not None:
                member.version, member.db_bytes = report.version, report.db_bytes

    await asyncio.gather(*map(add, members))
