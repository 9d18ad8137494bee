"""The rules by which a member judges itself. Each error of its status is a finding, also one that no rule knows."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

from quorate.doctor.findings import Answer, Facts, Finding, has_fault, name_of, worst_first
from quorate.doctor.samples import SYNCS, Samples, by_label, percentile
from quorate.node.process import scoreboard
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors

MIB: Final = 1024 * 1024
SLOW_SYNC_MS: Final = 10.0  # etcd's recommended limit for the 99th percentile
SLOW_READ_S: Final = 0.25  # a quarter of the default election timeout
FAR_BEHIND: Final = 1000  # entries
QUOTA_SHARE: Final = 0.8
FREE_SHARE: Final = 0.5
FREE_BYTES: Final = 100 * MIB  # less is not worth reporting
DISK_LOW_BYTES: Final = 64 * MIB  # one segment of the log
DISK_FULL_BYTES: Final = MIB  # less than one large request
LOST_CONNECTIONS: Final = 3  # fewer are explained by restarts
# As the alerts in deploy/prometheus-rules.yml.
CERTIFICATE_DAYS: Final = 14
CERTIFICATE_LIFE_SHARE: Final = 1 / 3  # a short-lived certificate is due in the last part of its life
RESTARTS_WITHIN_S: Final = 900
DESCRIPTOR_SHARE: Final = 0.9


@dataclass(frozen=True, slots=True)
class MemberCondition:
    """Everything that a node knows about itself."""

    status: rpc.StatusResponse
    members: Sequence[Answer]  # as in /v1/members
    samples: Samples = field(default_factory=dict)
    users_checked: bool = True
    v2_is_open: bool = False
    is_anonymous: bool = False  # the caller could not be identified, and gets no texts with names
    has_joined: bool = True
    read_s: float | None = None  # duration of a linearizable read: inf if it failed, None if none was tried
    down: Sequence[str] = ()  # programs
    restarts: Mapping[str, Sequence[int]] = field(default_factory=dict)  # as `scoreboard.restarts`
    descriptor_share: float = 0.0  # of the process that is nearest to its limit
    disk_free_bytes: int | None = None  # the lesser of the database's disk and the log's
    has_quarantine: bool = False


class Rule(NamedTuple):
    """The finding for status errors that match. The named groups of the pattern are its facts."""

    pattern: str
    level: str
    type: str
    text: str


DISK_FULL: Final = "the disk is full, and this member refuses writes: free space on it; the member then catches up"
DOWN: Final = "the {process} process is not running: start it unless it returns by itself; see the log"
ERRORS: Final = (
    Rule("alarm:NOSPACE", "bad", "no-space", "the quota was used up, and the alarm NOSPACE refuses writes"),
    Rule(
        "alarm:CORRUPT",
        "bad",
        "corrupt",
        "a member has other data than the rest: see its log, and let it rebuild its database",
    ),
    Rule(
        rf"^quorate: the (?P<process>[\w-]+) process {scoreboard.HANGS}$",
        "bad",
        "hang",
        "the {process} process does not respond: the node restarts it unless it is busy; see the log",
    ),
    Rule(rf"^quorate: the (?P<process>[\w-]+) process {scoreboard.IS_DOWN}$", "bad", "down", DOWN),
    Rule(
        "^quorate: the disk of this member is full|not fit to lead: the log's disk is full",
        "bad",
        "disk-full",
        DISK_FULL,
    ),
    Rule(
        r"^quorate: (?P<count>\d+) of (?P<voters>\d+) members runs? Quorate",
        "warning",
        "swap",
        "{count} of {voters} members are swapped to Quorate, which serves once they are a majority: swap another",
    ),
    Rule("not fit to lead: (?P<reason>.*)", "warning", "unfit", "this member is not fit to lead: {reason}"),
    Rule(
        "^quorate: this member lost its (?P<lost>log|database)",
        "warning",
        "healing",
        "this member lost its {lost} and gets it back from the others, which have to run; check its disk",
    ),
    Rule(
        "^quorate: this member and its leader have different histories",
        "bad",
        "diverged",
        "this member and its leader have different histories: decide which data is valid, and empty the other disks",
    ),
    Rule(
        "^quorate: member (?P<member>.*) is too old for this cluster.*upgrade it to (?P<release>.*) or newer",
        "bad",
        "too-old",
        "{member} is too old for this cluster and gets no new data: upgrade it to {release} or newer",
    ),
)


def examine(condition: MemberCondition, further: Iterable[Finding] = ()) -> list[Finding]:
    """All findings. The first is the verdict: the worst fault, or that there is none."""
    members = condition.members
    found = [*_processes(condition), *_errors(condition), *_service(condition), *_peers(condition), *_disk(condition)]
    found += [*certificates(condition.samples), *further]
    if condition.users_checked and condition.v2_is_open:
        text = (
            "/v2 accepts writes without a login, and they can fill the quota: restrict its guests or drop --enable-v2"
        )
        found.append(Finding("warning", "v2-open", text))
    if not has_fault(found):
        if not members or any("connected" not in each for each in members):  # consensus did not report in time
            text = "no fault is known, but the connections between the members could not be checked just now"
            found.insert(0, Finding("note", "unchecked", text))
        else:
            count = "1 member" if len(members) == 1 else f"{len(members)} members"
            text = f"all is well at this member: {count}, and every one is reached"
            found.append(Finding("good", "well", text, {"members": len(members)}))
    if len(members) == 1:
        found.append(Finding("note", "alone", "there is one member only: what its disk loses is lost"))
    if not condition.users_checked:
        text = "users are not checked: everybody who reaches this port may read and write everything"
        found.append(Finding("note", "open", text))
    return worst_first({(each.type, each.text): each for each in found}.values())


def may_lose(members: Sequence[Answer]) -> int | None:
    """The number of further voters that may fail without the loss of the majority. Negative if the majority is lost,
    None while a connection is unknown.
    """
    voters = [member for member in members if not member["learner"]]
    if not voters or any("connected" not in member for member in voters):
        return None
    return sum(bool(member["connected"]) for member in voters) - (len(voters) // 2 + 1)


def certificates(samples: Samples) -> Iterator[Finding]:
    """The certificates in use that are due for renewal."""
    for name, days in samples.items():
        for file in by_label({name: days}, "quorate_certificate_days_left", "file"):
            life_days = samples.get(name.replace("days_left", "days_valid", 1), inf)
            if days < CERTIFICATE_DAYS and days <= life_days * CERTIFICATE_LIFE_SHARE:
                level, end = ("bad", "has expired") if days <= 0 else ("warning", f"expires in {days:.1f} days")
                yield Finding(
                    level, "certificate", f"the certificate {file} {end}", {"file": file, "days": round(days, 1)}
                )


def _errors(condition: MemberCondition) -> Iterator[Finding]:
    for error in condition.status.errors:
        if error == errors.NO_LEADER.text and not condition.status.leader:
            continue  # `_service` reports it
        rule, match = next(
            ((rule, found) for rule in ERRORS if (found := re.search(rule.pattern, error))), (None, None)
        )
        if rule is None or match is None or (condition.is_anonymous and "member" in match.groupdict()):
            shown = "its status has an error that needs a login" if condition.is_anonymous else error
            yield Finding("bad", "error", shown.removeprefix("quorate: "), {"error": shown})
        else:
            facts: Facts = {**match.groupdict(), **({"error": error} if rule.type == "hang" else {})}
            yield Finding(rule.level, rule.type, rule.text.format(**facts), facts)


def _processes(condition: MemberCondition) -> Iterator[Finding]:
    for program in condition.down:
        level = "warning" if program in scoreboard.OPTIONAL else "bad"
        yield Finding(level, "down", DOWN.format(process=program), {"process": program})
    for program, ages_s in condition.restarts.items():
        recent = [age_s for age_s in ages_s if age_s < RESTARTS_WITHIN_S]
        if len(recent) >= scoreboard.RESTARTS_KEPT:
            text = f"the {program} process was restarted {len(recent)} times in the last {recent[-1]:,} s: see the log"
            yield Finding(
                "warning", "restarts", text, {"process": program, "times": len(recent), "seconds": recent[-1]}
            )
        elif recent:
            text = f"the {program} process was restarted {recent[0]:,} s ago"
            yield Finding("note", "restarted", text, {"process": program, "seconds": recent[0]})
    if condition.descriptor_share > DESCRIPTOR_SHARE:
        percent = round(100 * condition.descriptor_share)
        text = f"a process has {percent} % of its file descriptors open: raise LimitNOFILE, or disconnect clients"
        yield Finding("warning", "descriptors", text, {"percent": percent})


def _service(condition: MemberCondition) -> Iterator[Finding]:
    read_s = condition.read_s
    if not condition.status.leader:
        text = "there is no leader, so nothing can be written: are more than half of the members running?"
        yield Finding("bad", "no-leader", text)
    elif read_s == inf:
        text = "this member knows a leader, but completes no linearizable read: check its links, its load and its log"
        yield Finding("bad", "stalled", text)
    elif not condition.has_joined:
        yield Finding("warning", "starting", "this member has not joined its cluster yet, and serves no gRPC")
    elif read_s is not None and read_s > SLOW_READ_S:
        text = f"a linearizable read took {1000 * read_s:,.0f} ms: the links are slow, or this member is busy"
        yield Finding("note", "slow-reads", text, {"ms": round(1000 * read_s)})


def _peers(condition: MemberCondition) -> Iterator[Finding]:
    lost = by_label(condition.samples, "etcd_network_disconnected_peers_total", "Remote")
    for member in condition.members:
        name, behind = name_of(member), member.get("entries_behind", 0)
        if member.get("connected") is False:
            text = f"{name} is not reached: is it running, and is its peer port open?"
            yield Finding("warning", "unreached", text, {"member": name})
        elif member.get("unreachable"):
            text = f"{name} connects to this member, but is not reached at its own peer URL"
            yield Finding("warning", "peer-url", text, {"member": name})
        elif behind > FAR_BEHIND:
            text = f"{name} is {behind:,} entries behind; it catches up unless its disk is too slow"
            yield Finding("warning", "behind", text, {"member": name, "entries": behind})
        elif member["learner"]:
            yield Finding(
                "note", "learner", f"{name} does not vote yet: promote it when it has caught up", {"member": name}
            )
        if (times := int(lost.get(member["id"], 0))) >= LOST_CONNECTIONS:
            text = f"the connection to {name} was lost {times:,} times: check the network, unless it restarted"
            yield Finding("note", "reconnects", text, {"member": name, "times": times})


def _disk(condition: MemberCondition) -> Iterator[Finding]:
    status, disk_free = condition.status, condition.disk_free_bytes
    if disk_free is not None and disk_free < DISK_FULL_BYTES:
        yield Finding("bad", "disk-full", DISK_FULL)
    elif disk_free is not None and disk_free < DISK_LOW_BYTES:
        text = f"the disk has only {disk_free // MIB} MiB left: free space on it"
        yield Finding("warning", "disk-low", text, {"mib": disk_free // MIB})
    if condition.has_quarantine:
        text = "damaged files are in a folder `quarantine`: check the disk. Delete it when the member has healed"
        yield Finding("note", "damaged", text)
    sync_ms = percentile(condition.samples, SYNCS, 0.99) * 1000
    if sync_ms > SLOW_SYNC_MS:
        text = f"the disk needs up to {sync_ms:.0f} ms for an fsync; below {SLOW_SYNC_MS:.0f} is good"
        yield Finding("warning" if sync_ms > 10 * SLOW_SYNC_MS else "note", "slow-disk", text, {"ms": round(sync_ms)})
    if status.dbSizeQuota and status.dbSize > QUOTA_SHARE * status.dbSizeQuota:
        percent = round(100 * status.dbSize / status.dbSizeQuota)
        yield Finding(
            "warning", "quota", f"{percent} % of the quota is used; writes are refused at 100", {"percent": percent}
        )
    free = status.dbSize - status.dbSizeInUse
    if free > FREE_BYTES and free > FREE_SHARE * status.dbSize:
        text = f"{free // MIB:,} MiB of the database are free: defragment gives them back"
        yield Finding("note", "free-space", text, {"mib": free // MIB})
