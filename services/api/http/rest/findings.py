"""Explains metrics in sentences. Pure, so that tests can give each sentence the figures that cause it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, Literal

from pydantic import Field

from quorate.api.http.rest.models import Model
from quorate.doctor.cluster import FAULTS, LEVELS
from quorate.node.backup_state import State
from quorate.node.process import board
from quorate.proto import rpc_pb2 as rpc

Samples = dict[str, float]  # by Prometheus name with labels
Level = Literal["bad", "warning", "note", "good"]

SLOW_SYNC_MS: Final = 10.0  # etcd's recommended limit for the 99th percentile
FAR_BEHIND: Final = 1000  # entries
QUOTA_SHARE: Final = 0.8
FREE_SHARE: Final = 0.5
FREE_BYTES: Final = 100 * 1024 * 1024  # less is not worth reporting
BACKUP_AGE_S: Final = 30.0  # a takeover needs up to ten
_FIGURES: Final = {
    "puts": "etcd_mvcc_put_total",
    "deletes": "etcd_mvcc_delete_total",
    "ranges": "etcd_mvcc_range_total",
    "transactions": "etcd_mvcc_txn_total",
    "leader_changes": "etcd_server_leader_changes_seen_total",
    "pending": "etcd_server_proposals_pending",
    "slow_applies": "etcd_server_slow_apply_total",
}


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
    entries_behind: int | None = Field(
        default=None, description="Log entries that it lacks. Only the leader reports them."
    )
    version: str | None = Field(default=None, description="Its release of Quorate, if it reports one.")
    db_bytes: int | None = Field(default=None, description="Size of its database file, if it reports one.")


class Finding(Model):
    """One sentence, with its kind and values for translations."""

    level: Level = Field(description="`bad`: act now; `warning`: soon; `note`: good to know; `good`.")
    type: str = Field(description="The kind of the finding.", examples=["slow-disk"])
    text: str = Field(description="The sentence.", examples=["the disk needs 38 ms for an fsync; below 10 is good"])
    facts: dict[str, str | int | float] = Field(default={}, description="The names and figures in the sentence.")


def read(texts: Iterable[str]) -> Samples:
    """The samples of some texts in Prometheus' format."""
    samples: Samples = {}
    for text in texts:
        for line in text.splitlines():
            name, _, value = line.rpartition(" ")
            if name and not line.startswith("#"):
                samples[name] = samples.get(name, 0.0) + float(value)
    return samples


def figures(samples: Samples) -> dict[str, float]:
    """The figures for pages and scripts, by short names."""
    found = {name: samples[sample] for name, sample in _FIGURES.items() if sample in samples}
    found["fsync_p99_ms"] = round(percentile(samples, "etcd_disk_wal_fsync_duration_seconds", 0.99) * 1000, 2)
    found["commit_p99_ms"] = round(percentile(samples, "etcd_disk_backend_commit_duration_seconds", 0.99) * 1000, 2)
    return found


def percentile(samples: Samples, histogram: str, share: float) -> float:
    """The upper bound of the bucket that contains this percentile of a histogram; 0 if the histogram is empty."""
    start = f'{histogram}_bucket{{le="'
    buckets = sorted((float(name[len(start) : -2]), count) for name, count in samples.items() if name.startswith(start))
    if not buckets or not buckets[-1][1]:
        return 0.0
    below = 0.0
    for bound, count in buckets:
        if count >= share * buckets[-1][1]:
            return bound if bound != float("inf") else below
        below = bound
    return below


def diagnose(
    status: rpc.StatusResponse,
    members: Sequence[Member],
    samples: Samples,
    users_checked: bool,
    v2_is_open: bool = False,
    further: Iterable[Finding] = (),
) -> list[Finding]:
    """All findings. The first is the verdict: the worst fault, or that there is none."""
    found = [*_cluster(status, members), *_alarms(status), *_disk(status, samples), *further]
    if users_checked and v2_is_open:
        text = (
            "/v2 accepts writes without a login, and they can fill the quota: restrict its guests or drop --enable-v2"
        )
        found.append(Finding(level="warning", type="v2-open", text=text))
    if not any(each.level in FAULTS for each in found):
        if not members or any(
            each.connected is None for each in members
        ):  # consensus did not report its figures in time
            text = "no fault is known, but the connections between the members could not be checked just now"
            found.insert(0, Finding(level="note", type="unchecked", text=text))
        else:
            text = f"all is well: {_members(len(members))}, and every one is reached"
            found.append(Finding(level="good", type="well", text=text, facts={"members": len(members)}))
    if len(members) == 1:
        text = "there is one member only: what its disk loses is lost"
        found.append(Finding(level="note", type="alone", text=text))
    if not users_checked:
        text = "users are not checked: everybody who reaches this port may read and write everything"
        found.append(Finding(level="note", type="open", text=text))
    return sorted(found, key=lambda each: LEVELS.index(each.level))


def of_backup(state: State, age_s: float) -> Iterable[Finding]:
    """The faults of the continuous backup."""
    reason = state.problem or "the target or the backup process is slow or does not answer"
    if age_s > BACKUP_AGE_S:
        lack = f"the backup lacks the last {age_s:,.0f} s" if state.covered_at else "there is no backup yet"
        facts: dict[str, str | int | float] = {"seconds": round(age_s), "error": reason}
        yield Finding(level="warning", type="backup-old", text=f"{lack}: {reason}", facts=facts)
    elif state.problem:
        yield Finding(level="warning", type="backup-fails", text=f"the backup fails: {reason}", facts={"error": reason})
    if error := state.verification_problem:
        text = f"the backup failed its last verification: {error}"
        yield Finding(level="warning", type="backup-damaged", text=text, facts={"error": error})


def may_lose(members: Sequence[Member]) -> int | None:
    """The number of further voters that may fail without the loss of the majority. Negative if the majority is lost,
    None while a connection is unknown.
    """
    voters = [member for member in members if not member.learner]
    if not voters or any(member.connected is None for member in voters):
        return None
    return sum(bool(member.connected) for member in voters) - (len(voters) // 2 + 1)


def _cluster(status: rpc.StatusResponse, members: Sequence[Member]) -> Iterable[Finding]:
    if not status.leader:
        text = "there is no leader, so nothing can be written: are more than half of the members running?"
        yield Finding(level="bad", type="no-leader", text=text)
    for member in members:
        name = member.name or member.id
        if member.connected is False:
            text = f"{name} is not reached: is it running, and is its peer port open?"
            yield Finding(level="warning", type="unreached", text=text, facts={"member": name})
        elif (member.entries_behind or 0) > FAR_BEHIND:
            text = f"{name} is {member.entries_behind:,} entries behind; it catches up unless its disk is too slow"
            facts: dict[str, str | int | float] = {"member": name, "entries": member.entries_behind or 0}
            yield Finding(level="warning", type="behind", text=text, facts=facts)
        if member.learner:
            text = f"{name} does not vote yet: promote it when it has caught up"
            yield Finding(level="note", type="learner", text=text, facts={"member": name})


def _alarms(status: rpc.StatusResponse) -> Iterable[Finding]:
    for error in status.errors:
        if "alarm:NOSPACE" in error:
            text = "the quota is used up and writes are refused: compact, defragment, then end the alarm"
            yield Finding(level="bad", type="no-space", text=text)
        elif "alarm:CORRUPT" in error:
            text = "a member has other data than the rest: see its log, and let it rebuild its database"
            yield Finding(level="bad", type="corrupt", text=text)
        elif error.endswith(board.HANGS):
            text = f"{error.removeprefix('quorate: ')}: the node restarts it unless it is busy; see the log"
            yield Finding(level="bad", type="hang", text=text, facts={"error": error})


def _disk(status: rpc.StatusResponse, samples: Samples) -> Iterable[Finding]:
    sync_ms = percentile(samples, "etcd_disk_wal_fsync_duration_seconds", 0.99) * 1000
    if sync_ms > SLOW_SYNC_MS:
        text = f"the disk needs up to {sync_ms:.0f} ms for an fsync; below {SLOW_SYNC_MS:.0f} is good"
        level: Level = "warning" if sync_ms > 10 * SLOW_SYNC_MS else "note"
        yield Finding(level=level, type="slow-disk", text=text, facts={"ms": round(sync_ms)})
    if status.dbSizeQuota and status.dbSize > QUOTA_SHARE * status.dbSizeQuota:
        percent = round(100 * status.dbSize / status.dbSizeQuota)
        text = f"{percent} % of the quota is used; writes are refused at 100: compact and defragment, or raise it"
        yield Finding(level="warning", type="quota", text=text, facts={"percent": percent})
    free = status.dbSize - status.dbSizeInUse
    if free > FREE_BYTES and free > FREE_SHARE * status.dbSize:
        text = f"{free // 2**20:,} MiB of the database are free: defragment gives them back"
        yield Finding(level="note", type="free-space", text=text, facts={"mib": free // 2**20})


def _members(count: int) -> str:
    return "1 member" if count == 1 else f"{count} members"
