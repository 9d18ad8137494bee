"""Merges the reports of all members into one list of findings, each with its next commands.

A member judges its own state (`member.py`), and each of its findings appears here. The further rules need a view from
outside: silent members, links, the majority, clocks and versions.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict
from typing import Final
from urllib.parse import urlsplit

from quorate.doctor import backup, cures, histories, samples, space
from quorate.doctor.findings import Answer, Facts, Finding, has_fault, name_of, worst_first
from quorate.doctor.member import certificates
from quorate.doctor.shell import quote, remarked, unknown
from quorate.doctor.survey import Case, MemberAnswers, Survey, address

CLOCK_APART_S: Final = 2.0  # the Date header has whole seconds
JUDGED_HERE: Final = frozenset({"well", "no-leader", "unreached", "peer-url", *space.TYPES})
OF_ALL: Final = frozenset({"corrupt", "behind", "learner", "too-old", "alone", "open", *backup.OF_ALL})  # appear once
EXPLAINS_NO_LEADER: Final = ("down", "hang", "healing")
GIVE_ALL: Final = "give all members to `quoratectl doctor --endpoints`"


def diagnose(survey: Survey) -> list[Finding]:
    """All findings, the worst first. Two histories get no other advice, because it would choose a side."""
    if apart := list(histories.compare(survey)):
        return apart
    found = [*_quorum(survey), *_members(survey), *_endpoints(survey), *space.advise(survey), *_reported(survey)]
    found += [*_clocks(survey), *_versions(survey), *backup.compare(survey)]
    if not has_fault(found) and not any(report.has("unchecked") for report in survey.reports):
        names = survey.names(survey.reports)
        found.append(Finding("good", "well", f"all is well: {names} answered", {"members": names}))
    return worst_first(found)


def _quorum(survey: Survey) -> Iterator[Finding]:
    if "leader" in survey.best.status:
        for report in survey.reports:
            if "leader" not in report.status and not report.has(*EXPLAINS_NO_LEADER):
                text = (
                    f"{survey.name(report)} knows no leader, but the others have one: check its peer port and its log"
                )
                yield Finding("bad", "cut-off", text, {"member": survey.name(report)})
        return
    if survey.best.has("swap"):
        yield from _of_etcd(survey)
        return
    if not survey.best.members:
        name = survey.names(survey.reports)
        text = f"{name} has no list of the members, so the others could not be asked: {GIVE_ALL}"
        yield Finding("warning", "unasked", text, {"member": name, "cause": "list"})
        return
    voters = [member for member in survey.best.members if not member["learner"]]
    running = sum(_may_vote(survey, member) for member in voters)
    needed = len(voters) // 2 + 1
    text = f"there is no leader, so nothing can be written: {running} of {len(voters)} voters answer"
    facts: Facts = {"running": running, "voters": len(voters)}
    if running >= needed:
        yield Finding("bad", "no-leader", f"{text}; check the peer ports and the logs", facts, [survey.ctl("doctor")])
    elif any(member in voters and not _may_vote(survey, member) for member in survey.unasked):
        name = survey.names(survey.reports)
        text = (
            f"{name} knows no leader and reaches only {running} of {len(voters)} voters. The others could not be asked "
            f"and may still serve: {GIVE_ALL}"
        )
        yield Finding("bad", "no-majority", text, facts | {"member": name, "needed": needed, "cause": "unasked"})
    else:
        text += f", and {needed} are needed. Start the others. Only if they are lost for good, stop all survivors and"
        yield _without_majority(survey, text, facts | {"needed": needed})


def _of_etcd(survey: Survey) -> Iterator[Finding]:
    """The members of Quorate wait, so only etcd can serve."""
    voters = [member for member in survey.best.members if not member["learner"]]
    others = [member for member in voters if not survey.report_of(member)]
    running = sum(each in survey.unasked or not survey.refusing.isdisjoint(each["client_urls"]) for each in others)
    if 2 * running <= len(voters):
        text = (
            f"nothing can be written: at most {running} of {len(voters)} voters run etcd, and too few run Quorate. "
            "Start the missing members, with Quorate if you are swapping them"
        )
        yield Finding("bad", "mixed", text, {"running": running, "voters": len(voters)})


def _may_vote(survey: Survey, member: Answer) -> bool:
    if (report := survey.report_of(member)) is not None:
        return "log" not in _losses(report)
    return bool(member.get("connected")) or not survey.refusing.isdisjoint(member["client_urls"])


def _losses(report: MemberAnswers) -> set[str]:
    """The files that a healing member has lost: "log" or "database"."""
    return {finding["facts"].get("lost") for finding in report.status["findings"] if finding["type"] == "healing"}


def _without_majority(survey: Survey, text: str, facts: Facts) -> Finding:
    """The way that loses least: the newest survivor, or the backup if it is newer.

    The database of a healing member may be the newest state or another cluster's. Its revision cannot tell.
    """
    newest = max(survey.reports, key=lambda report: (not _losses(report), int(report.status["revision"])))
    name, revision = survey.name(newest), newest.status["revision"]
    source, saved = backup.newest(survey) or (None, 0)
    facts |= {"newest": name, "revision": revision, "backup_revision": saved}
    commands = [_recover(survey, report) for report in survey.reports]
    highest = max(survey.reports, key=lambda report: int(report.status["revision"]))
    if highest.status["revision"] > max(revision, saved):
        facts |= {"cause": "database", "healing": survey.name(highest), "healing_revision": highest.status["revision"]}
        text += (
            f" compare them: {facts['healing']} is healing, but its database has revision {facts['healing_revision']} "
            f"and {name} only {revision}. It may be an earlier cluster's; if not, `recover` says how to keep it"
        )
        return Finding("bad", "no-majority", text, facts, commands)
    if source is not None and saved > revision:
        text += (
            f" restore the backup: it has revision {saved} and {name} only {revision}, so `recover` would lose "
            f"{saved - revision:,} more. Writes after the backup's revision are lost either way"
        )
        remark = f"on {name}. Start it with this --data-dir and --initial-cluster, then the others empty with --join"
        command = remarked(backup.restore(source, *_founder(survey, newest)), remark)
        return Finding("bad", "no-majority", text, facts | {"cause": "restore", "lost": saved - revision}, [command])
    text += f" recover; {name} has the highest revision, {revision}, and later writes are lost"
    if source is not None and saved:
        text += f". The backup is not newer: it has revision {saved}"
    elif source is not None:
        text += ". The backup may be newer: list it first, and restore it if it is"
        facts["cause"] = "compare"
        commands.insert(0, backup.restore(source, "--list"))
    return Finding("bad", "no-majority", text, facts, commands)


def _founder(survey: Survey, report: MemberAnswers) -> list[str]:
    """The flags that make this member the only one of a restored cluster."""
    member = survey.member_of(report)
    if member is None or not member["name"]:
        return ["${MEMBER_FLAGS:?}"]
    name, urls = member["name"], member["peer_urls"]
    flags = {
        "name": name,
        "data-dir": f"{report.setting('data_dir') or member['id']}.restored",
        "initial-cluster": ",".join(f"{name}={url}" for url in urls),
        "initial-advertise-peer-urls": ",".join(urls),
    }
    return [quote(f"--{flag}={value}") for flag, value in flags.items()]


def _recover(survey: Survey, report: MemberAnswers) -> str:
    log = f" --wal-dir {report.word('wal_dir')}" if report.setting("wal_dir") else ""
    return remarked(f"quorateutl recover {report.word('data_dir')}{log}", f"on {survey.name(report)}, only compares")


def _members(survey: Survey) -> Iterator[Finding]:
    for member in survey.best.members:
        if (report := survey.report_of(member)) is None:
            yield _absent(survey, member)
        elif not report.has(*EXPLAINS_NO_LEADER) or "leader" in report.status:
            yield from _links(survey, member, report)


def _views(survey: Survey, member: Answer) -> list[tuple[MemberAnswers, Answer]]:
    """The entry of a member in the list of each other one."""
    others = (report for report in survey.reports if report.id != member["id"])
    return [(report, each) for report in others for each in report.members if each["id"] == member["id"]]


def _links(survey: Survey, member: Answer, report: MemberAnswers) -> Iterator[Finding]:
    name, urls, views = name_of(member), ",".join(member["peer_urls"]), _views(survey, member)
    facts: Facts = {"member": name, "urls": urls}
    if by := survey.names([other for other, view in views if view.get("connected") is False]):
        text = f"{name} runs, but is not reached by {by} at {urls}: check the firewall and the peer certificates"
        yield Finding("warning", "unreached", text, facts | {"by": by})
    if by := survey.names([other for other, view in views if view.get("unreachable")]):
        text = (
            f"{name} is not reached at its peer URL {urls} by {by}. It depends on its own connections, "
            "and cannot get a snapshot: open the port, or correct the URL here and in its flags"
        )
        listening = _reachable(report, member)
        update = f"{survey.ctl('member', 'update', member['id'])} --peer-urls="
        is_wrong = listening != urls and not any(
            view.get("connected") and not view.get("unreachable") for _, view in views
        )
        commands = [update + (quote(listening) if listening else unknown("PEER_URL"))] if is_wrong else []
        yield Finding("warning", "peer-url", text, facts | {"by": by}, commands)


def _reachable(report: MemberAnswers, member: Answer) -> str:
    """The URL at which a member listens for peers, with the host of its client URL. Empty if that is uncertain."""
    listening = report.setting("listen_peer_urls")
    if not listening or "," in listening or not member["client_urls"]:
        return ""
    peer, client = urlsplit(listening), urlsplit(member["client_urls"][0])
    if peer.hostname == client.hostname:
        return listening
    is_everywhere = peer.hostname in ("0.0.0.0", "::")  # noqa: S104 - compared, not bound
    if is_everywhere and client.hostname not in ("localhost", "127.0.0.1", "::1", peer.hostname):
        return f"{peer.scheme}://{client.netloc.rpartition(':')[0]}:{peer.netloc.rpartition(':')[2]}"
    return ""


def _absent(survey: Survey, member: Answer) -> Finding:
    best, name, urls = survey.best, name_of(member), ",".join(member["peer_urls"])
    reason = next((f" ({survey.failures[url]})" for url in member["client_urls"] if url in survey.failures), "")
    connected = [report for report, view in _views(survey, member) if view.get("connected")]
    by = survey.names(connected or [best])
    facts: Facts = {"member": name, "by": by, "urls": urls, "reason": reason}
    if connected:
        return _unexamined(survey, member, facts)
    if survey.runs_etcd(member):
        return Finding("warning", "etcd", f"{name} still runs etcd: swap it", {"member": name})
    if not survey.refusing.isdisjoint(member["client_urls"]):
        text = (
            f"{name} runs, but is not reached by {by} at {urls}: check its log, the firewall and the peer certificates"
        )
        return Finding("warning", "unreached", text, facts, [survey.shell.ctl(member["client_urls"][0], "doctor")])
    if member in survey.unasked:
        text = f"{name} is not connected to {by} and could not be asked: start it, or {GIVE_ALL}"
        return Finding("warning", "unasked", text, facts)
    if "leader" not in best.status or not urls:  # a caller without a login sees no addresses
        return Finding("warning", "silent", f"{name} does not answer{reason}: start it", facts)
    if not member["name"]:
        text = f"{name} was added at {urls} and never started: start it, or remove it"
        return Finding("warning", "unstarted", text, facts, [survey.ctl("member", "remove", member["id"])])
    text = f"{name} does not answer{reason}: start it, or replace it if it is lost for good"
    return Finding("warning", "silent", text, facts, [cures.replacement(survey, member)])


def _unexamined(survey: Survey, member: Answer, facts: Facts) -> Finding:
    name, urls = name_of(member), member["client_urls"]
    text = f"{name} is connected to {facts['by']}, but gave no report{facts['reason']}"
    if not urls or not survey.refusing.isdisjoint(urls):
        commands = [survey.shell.ctl(url, "doctor") for url in urls[:1]]
        return Finding("warning", "unexamined", f"{text}: give its address to `quoratectl doctor`", facts, commands)
    command = remarked(cures.supervisorctl(name, "api", "restart"), f"on {name}, if its api is down or hangs")
    return Finding("warning", "unexamined", f"{text}: check its api process and its client URL", facts, [command])


def _endpoints(survey: Survey) -> Iterator[Finding]:
    best = survey.best
    listed = {address(url) for member in best.members for url in member["client_urls"]}
    for endpoint, reason in survey.failures.items():
        if address(endpoint) not in listed:
            text = f"the endpoint {endpoint} gave no report ({reason})"
            yield Finding("warning", "endpoint", text, {"endpoint": endpoint, "reason": reason})


def _reported(survey: Survey) -> Iterator[Finding]:
    """The members' own findings. One about the cluster appears once."""
    seen: set[tuple[object, ...]] = set()
    for report in (survey.best, *survey.reports):
        name, findings = survey.name(report), report.status["findings"]
        if not report.has("certificate"):  # older releases show their certificates only as metrics
            findings = [*findings, *map(asdict, certificates(samples.read([report.metrics])))]
        for finding in findings:
            kind, text, facts = finding["type"], finding["text"], finding["facts"]
            subject = (kind, facts.get("member")) if kind in OF_ALL else (kind, text, report.endpoint)
            if kind in JUDGED_HERE or subject in seen or (kind == "learner" and not _may_be_promoted(survey, facts)):
                continue
            seen.add(subject)
            commands = cures.CURES[kind](Case(survey, report, facts)) if kind in cures.CURES else []
            if kind not in OF_ALL:
                text, facts = (
                    f"{name}: {text}",
                    {**({"member": name} if kind == "certificate" else {}), **facts, "at": name},
                )
            yield Finding(finding["level"], kind, text, facts, commands)


def _may_be_promoted(survey: Survey, facts: Facts) -> bool:
    """Whether a learner runs, is reached by all, and does not heal: a member that heals gets its vote by itself."""
    member = next((each for each in survey.best.members if name_of(each) == facts["member"]), None)
    if member is None or (report := survey.report_of(member)) is None or report.has(*EXPLAINS_NO_LEADER):
        return False
    return not any(view.get("unreachable") or view.get("connected") is False for _, view in _views(survey, member))


def _clocks(survey: Survey) -> Iterator[Finding]:
    clocks = [(report.clock_s, survey.name(report)) for report in survey.reports if report.clock_s]
    if not clocks:
        return
    ahead_s, fast = max((bounds[0], name) for bounds, name in clocks)
    behind_s, slow = min((bounds[1], name) for bounds, name in clocks)
    if ahead_s - behind_s >= CLOCK_APART_S:
        text = f"the clock of {fast} is at least {ahead_s - behind_s:,.0f} s ahead of the clock of {slow}"
        facts: Facts = {"member": fast, "slow": slow, "seconds": round(ahead_s - behind_s)}
        yield Finding("warning", "clock", text, facts, [remarked("timedatectl set-ntp true", f"on {fast} and {slow}")])


def _versions(survey: Survey) -> Iterator[Finding]:
    versions = {name_of(each): each["version"] for one in survey.reports for each in one.members if "version" in each}
    if len(set(versions.values())) > 1:
        listed = ", ".join(f"{name} has {version}" for name, version in sorted(versions.items()))
        text = f"the releases differ ({listed}): upgrade the older ones, one at a time"
        yield Finding("warning", "versions", text, {"listed": listed})
