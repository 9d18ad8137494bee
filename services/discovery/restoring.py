"""`--restore-from-backup`: members that all lack data restore the same newest state before they start.

A member restores only after every other one has said that it has no data either: those of `--initial-cluster`, and
those that the backup lists. A member that is silent may have data, so the others wait for it. Each founder then
restores into a draft and *offers* the name of its last piece. It starts on the draft once all founders offer the same.

A member that finds a running peer restores nothing. It starts as an added member does, which can never be elected on
its empty log, and gets its data from the leader.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from quorate.backup.archive import Archive, BadFile
from quorate.backup.catalog import Point, time_text
from quorate.backup.jobs import in_background
from quorate.backup.restore import directory, newest
from quorate.backup.restore.choice import Restoration
from quorate.backup.restore.replay import Mismatch
from quorate.backup.targets import sentence
from quorate.client.errors import EtcdError
from quorate.consensus.members.membership import Member
from quorate.consensus.start import new_cluster
from quorate.discovery import joining
from quorate.discovery.registry import DiscoveryFailed
from quorate.discovery.waiting import WaitingPort
from quorate.node import logs
from quorate.node.problem_log import ProblemLog
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from quorate.node.tls.failures import explain
from quorate.storage.db.schema import DamagedDatabase
from quorate.wire import system

BUMP: Final = 1_000_000_000  # etcd's advice for Kubernetes: above every revision that the lost cluster has issued
NOTHING: Final = "no backup"  # the offer to found an empty cluster
ROUND_S: Final = 0.3
SEARCH_S: Final = 3.0  # between two looks at the target

Urls = tuple[str, ...]  # of one member

log = logs.named("restore")


@dataclass(frozen=True, slots=True)
class Found:
    """The newest state at the target."""

    offer: str  # the name of its last piece, or NOTHING
    peers: tuple[Urls, ...] = ()


def is_wanted(config: Config) -> bool:
    """Whether a member without a log has no database either. Removes what an interrupted restore has left."""
    return directory.clear_draft(config)


def settings(config: Config) -> dict[str, Any]:
    """Wait for the other members, and restore if none has data. Returns the settings to change. DiscoveryFailed."""
    try:
        meta = new_cluster.beginning(config)
        own = meta.membership.members[meta.member_id].peer_urls
        founders = [member.peer_urls for member in meta.membership.members.values() if member.id != meta.member_id]
        archive = Archive.of(config)
        with closing(WaitingPort(config, own[0])) as port:
            start = _Start(config, archive, port, own, founders)
            running = start.wait(partial(_find, archive, meta.membership.cluster_id))
        if running is not None:
            directory.clear_draft(config)
            return _as_added(config, own, running)
        if (restoration := start.restoration) is not None:
            directory.install_draft(config, directory.RestoreOptions(bump_revision=BUMP, mark_compacted=True), meta)
            time_ms, revision, piece, doubt = restoration.reached
            log.warn("restored the backup", piece=piece, revision=revision, last_change=time_text(time_ms), bump=BUMP)
            if doubt:
                log.warn("leases, users and the v2 API are older than the keys", time=time_text(doubt[0]))
    except (OperatorError, DamagedDatabase, Mismatch, sqlite3.DatabaseError, ValueError) as error:
        directory.clear_draft(config)
        raise DiscoveryFailed(f"--restore-from-backup: {error}") from error
    return {}


def wait_for_founders(config: Config) -> None:
    """For a member with --join: if the backup lists it, say that it has no data until one of the others runs."""
    own = tuple(config.initial_advertise_peer_urls)
    peers: set[Urls] = set()
    with suppress(OSError, ValueError):  # joining needs no backup
        archive = Archive.of(config)
        for name in archive.histories():
            with suppress(BadFile):
                if (head := archive.head(name)) and any(set(own) & set(urls) for urls in head.peers):
                    peers.update(urls for urls in head.peers if not set(own) & set(urls))
    if not peers:
        return
    log.info("waiting until a member of the backup runs", peers=sorted(urls[0] for urls in peers))
    try:
        with closing(WaitingPort(config, own[0])) as port:
            while not (_ask(port, peers)[0] or asyncio.run(_can_join(config))):
                system.clock.sleep(ROUND_S)
    except OperatorError as error:
        raise DiscoveryFailed(str(error)) from error


async def _can_join(config: Config) -> bool:
    """Whether a cluster answers at the URLs of --join. It may have none of the backup's members any more."""
    with suppress(EtcdError, OSError):
        async with asyncio.timeout(SEARCH_S), joining.connect(config, config.join) as connection:
            return bool(await joining.listed(connection))
    return False


class _Start:
    """The wait of one founder."""

    def __init__(self, config: Config, archive: Archive, port: WaitingPort, own: Urls, founders: list[Urls]) -> None:
        self.restoration: Restoration | None = None  # of the draft
        self._config = config
        self._archive = archive
        self._port = port
        self._own = set(own)
        self._founders = founders
        self._waits = ProblemLog(log, "")
        self._reason = ""
        port.offers |= dict.fromkeys((url for urls in founders for url in urls), "")

    def wait(self, find: Callable[[], Found]) -> list[Member] | None:
        """Returns the list of a running peer, or None when this member starts on its offer."""
        search: Future[Found] = in_background(find)
        searched_at, found, failure = system.clock.monotonic(), None, None
        while True:
            if search.done():
                failure = search.exception()
                found = None if failure else search.result()
                if system.clock.monotonic() - searched_at > SEARCH_S:
                    search, searched_at = in_background(find), system.clock.monotonic()
            listed = [urls for urls in found.peers if not self._own & set(urls)] if found else []
            running, silent = _ask(self._port, {*self._founders, *listed})
            if any(map(self._agrees, running)):  # it has started on the same offer
                return None
            if running:
                return next(iter(running.values()))
            if self._port.offer and all(map(self._agrees, self._founders)):
                return None
            if silent:
                self._note(f"a member that does not answer may have data: {'; '.join(silent)}")
            elif isinstance(failure, OSError):
                self._note(f"the target fails: {sentence(failure)}")
            elif failure is not None:
                raise failure
            elif found is not None and found.offer != self._port.offer:
                self._prepare(found.offer)
                continue
            elif others := sorted(set(self._port.offers.values()) - {"", self._port.offer}):
                self._note(f"this member finds {self._port.offer or 'nothing yet'}, and another one {others[0]}")
            system.clock.sleep(ROUND_S)

    def _agrees(self, peer: Urls) -> bool:
        return bool(self._port.offer) and any(self._port.offers.get(url) == self._port.offer for url in peer)

    def _prepare(self, offer: str) -> None:
        self._port.offer, self.restoration = "", None
        directory.clear_draft(self._config)
        if offer != NOTHING:
            log.warn("no member has data; restoring the backup", piece=offer)
            restoration = Restoration(self._archive, Point(), piece=offer)
            try:
                restoration.write_database(directory.draft_database(self._config))
            except OSError as error:
                self._note(f"the restore fails: {sentence(error)}")
                system.clock.sleep(SEARCH_S)
                return
            self.restoration = restoration
        self._port.offer = offer

    def _note(self, reason: str) -> None:
        if reason != self._reason:
            self._reason, self._waits.is_active = reason, False
        cure = "if members are lost for good, use `quorateutl restore`"
        self._waits.report(system.clock.monotonic(), f"waiting before the restore; {cure}", reason=reason)


def _find(archive: Archive, cluster_id: int) -> Found:
    if (head := newest.last_head(archive, cluster_id)) is None:
        return Found(NOTHING)
    _, segment = Restoration(archive, Point(), head.history).choose()
    return Found(segment.last.name, (*head.peers, *segment.last.peers))


def _ask(port: WaitingPort, peers: Iterable[Urls]) -> tuple[dict[Urls, list[Member]], list[str]]:
    """The lists of the running peers, and a reason for each silent one."""
    running: dict[Urls, list[Member]] = {}
    silent: list[str] = []
    for urls in sorted(peers):
        for url in urls:
            try:
                if (members := port.ask(url)) is not None:
                    running[urls] = members
                break
            except (OSError, ValueError) as error:
                reason = f"{url} ({explain(error)})"
        else:
            silent.append(reason)
    return running, silent


def _as_added(config: Config, own: Urls, members: list[Member]) -> dict[str, Any]:
    names = {
        each.id: config.name if set(own) & set(each.peer_urls) else each.name or f"{each.id:x}" for each in members
    }
    if not any(set(own) & set(member.peer_urls) for member in members):
        raise OperatorError(f"the cluster runs, and has no member at {own[0]}: start this one with --join")
    log.info("a member with data runs, so nothing is restored")
    listed = ",".join(f"{names[member.id]}={url}" for member in members for url in member.peer_urls)
    return {"initial_cluster": listed, "initial_cluster_state": "existing"}
