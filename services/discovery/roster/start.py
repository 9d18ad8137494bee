"""The start of a member of a roster: takes the steps of `rules` until the services may run. No wait has a limit."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from typing import Any, Final

from quorate.client.errors import EtcdError
from quorate.consensus.start.member_list import ReportedMembers
from quorate.discovery import joining
from quorate.discovery.reasons import Reasons
from quorate.discovery.registry import DiscoveryFailed
from quorate.discovery.roster import leaving, rules, size, volume
from quorate.discovery.roster.census import RosterPeers
from quorate.discovery.roster.rules import Action, Census, Identity, Step
from quorate.discovery.waiting import WaitingPort
from quorate.node import logs
from quorate.node.settings.config import Config
from quorate.wire import system

log = logs.named("roster")

ROUND_S: Final = 1.0
PATIENCE_S: Final = 20.0  # of a member with data, for the lower positions: the time of a pod's restart


def settings(config: Config) -> dict[str, Any]:
    """The settings to change before the services start. Raises DiscoveryFailed and OSError."""
    peers, waits = RosterPeers(config), Reasons(log, "waiting before the start")
    if volume.has_log(config) and not volume.has_mark(config, volume.REMOVED):
        if (changed := _with_data(config, peers, waits)) is not None:
            return changed
        volume.mark_removed(config)
    if volume.has_mark(config, volume.REMOVED):
        volume.set_aside(config)
        log.warn("this member was removed, so it begins without data", old_files=volume.ASIDE)
    while True:
        if isinstance(found := _without_data(config, peers, waits), dict):
            return found
        join = client_urls(found, but=peers.urls[peers.position])
        try:
            return joining.settings(replace(config, join=join)) | {"join": join}
        except DiscoveryFailed as error:
            waits.note(str(error))
            system.clock.sleep(ROUND_S)


def client_urls(lists: Iterable[ReportedMembers], but: str) -> list[str]:
    """The client URLs of all voters except the one with this peer URL."""
    others = (one for known in lists for one in known.members if but not in one.peer_urls and not one.is_learner)
    return sorted({url for member in others for url in member.client_urls})


def _with_data(config: Config, peers: RosterPeers, waits: Reasons) -> dict[str, Any] | None:
    """The settings for a start from the data; None if the member was removed."""
    own, patient_until = volume.identity(config), system.clock.monotonic() + PATIENCE_S
    if config.restore_at:
        log.warn("this member has data, so --restore-at has no effect; drop it, or it stops the next restore")
    while True:
        census = peers.census()
        if own is None:
            return _restart(config, peers, census.led)
        step = rules.with_data(peers.position, own, census, system.clock.monotonic() < patient_until)
        if any(known.cluster_id == own.cluster_id for known in census.led):
            volume.unmark(config, volume.STRANGER)
        elif step.action is Action.STAY_OUT and not volume.has_mark(config, volume.STRANGER):
            volume.mark(config, volume.STRANGER, step.reason)
        ours = [known for known in census.running.values() if known.cluster_id == own.cluster_id]
        if volume.has_mark(config, volume.STRANGER):
            waits.note(_stranger_text(config))
        elif step.action is Action.WAIT:
            waits.note(step.reason)
        elif step.action is Action.CONFIRM_REMOVAL and _is_removed(config, peers, own, ours):
            return None
        else:
            return _restart(config, peers, ours)
        system.clock.sleep(ROUND_S)


def _stranger_text(config: Config) -> str:
    path, evidence = config.member_path / volume.STRANGER, "another cluster was seen"
    with suppress(OSError):  # the operator may delete it at any moment
        evidence = path.read_text(errors="replace")
    return (
        f"{evidence}: empty this data directory to join that one; if this data is the right one, empty those of the "
        f"other cluster and delete {path}"
    )


def _is_removed(config: Config, peers: RosterPeers, own: Identity, ours: list[ReportedMembers]) -> bool:
    """False without an answer. A removed member then ends when it meets the others, and asks again."""
    with suppress(EtcdError, DiscoveryFailed):
        return asyncio.run(leaving.is_out(config, client_urls(ours, but=peers.urls[peers.position]), own))
    return False


def _restart(config: Config, peers: RosterPeers, ours: list[ReportedMembers]) -> dict[str, Any]:
    """Name the running members: a damaged log heals from them, and a learner asks them for its vote."""
    own_url = peers.urls[peers.position]
    others = {url for known in ours for member in known.members for url in member.peer_urls} - {own_url}
    listed = [f"{config.name}={own_url}", *(f"{config.name}-peer-{at}={url}" for at, url in enumerate(sorted(others)))]
    join = client_urls(ours, but=own_url)
    return {"initial_cluster_state": "existing", "initial_cluster": ",".join(listed), "join": join}


def _without_data(config: Config, peers: RosterPeers, waits: Reasons) -> dict[str, Any] | list[ReportedMembers]:
    """The settings of a founder, or the lists of the cluster to join."""
    from quorate.backup.restore.directory import clear_draft  # storage is slow to import
    from quorate.discovery.roster.founding import Founding

    is_empty, founding = clear_draft(config), Founding(config)
    with ExitStack() as stack:
        if is_empty:  # a database without its log is data, so its member stays silent
            stack.enter_context(closing(WaitingPort(config, peers.urls[peers.position])))
        while True:
            step, census = _next_step(config, peers)
            if step.action is Action.JOIN:
                clear_draft(config)
                return census.led
            if step.action is Action.WAIT:
                founding = Founding(config)  # the backup may grow meanwhile
                waits.note(step.reason)
            elif not is_empty:
                raise DiscoveryFailed(f"{config.database_path} has no log: put the log back, or empty --data-dir")
            elif founding.is_ready:
                return founding.complete()
            elif (reason := founding.advance()) and not founding.is_ready:
                waits.note(reason)
            system.clock.sleep(ROUND_S)


def _next_step(config: Config, peers: RosterPeers) -> tuple[Step, Census]:
    census = peers.census()
    try:
        wanted = size.read(config)
    except size.UnknownSize as error:
        return Step(Action.WAIT, str(error)), census
    step = rules.without_data(peers.position, wanted, census)
    failures = [f"{peers.urls[at]}: {text}" for at, text in sorted(peers.failures.items()) if at < wanted]
    return step._replace(reason="; ".join([step.reason, *failures])), census
