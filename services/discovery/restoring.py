"""`--restore-from-backup`: members that all lack data restore the same newest state before they start.

A member restores only after every other one has said that it has no data either: those of `--initial-cluster`, and
those that the backup lists. A member that is silent may have data, so the others wait for it. They also wait while the
backup grows. Each founder then restores into a draft and *offers* the name of its last piece, with the id of the
cluster that it would found. It starts on the draft once all founders offer the same.

A member whose flags do not describe the backup's cluster had joined it later. It only answers, and joins again.
The founders do without a minority of such members, which had replaced founders. A member that had left the cluster is
no founder either. So two groups never both restore: flags with the backup's cluster id give one group, and every
other group lists all members of the backup, and needs the consent of each founder among them.

A member that finds a running peer restores nothing. It starts as an added member does, which can never be elected on
its empty log, and gets its data from the leader.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Iterable
from concurrent.futures import Future
from contextlib import closing, suppress
from dataclasses import dataclass
from math import inf
from typing import Any, Final

from quorate.backup import relatives
from quorate.backup.archive import Archive, cluster_of
from quorate.backup.catalog import Point, time_text
from quorate.backup.jobs import in_background
from quorate.backup.pieces import Header
from quorate.backup.restore import directory
from quorate.backup.restore.choice import Restoration
from quorate.backup.restore.replay import Mismatch
from quorate.backup.shipping.survey import IDLE_INTERVALS
from quorate.backup.targets import sentence
from quorate.client.errors import EtcdError
from quorate.consensus.members.membership import Member, Meta
from quorate.consensus.start import new_cluster
from quorate.discovery import joining
from quorate.discovery.reasons import Reasons
from quorate.discovery.registry import DiscoveryFailed
from quorate.discovery.waiting import WaitingPort
from quorate.node import logs
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from quorate.node.tls.failures import explain
from quorate.storage.db.schema import DamagedDatabase
from quorate.wire import system

BUMP: Final = 1_000_000_000  # etcd's advice for Kubernetes: above every revision that the lost cluster has issued
NOTHING: Final = "no backup"  # in the place of a piece: the offer to found an empty cluster
JOINS: Final = "to join later"  # the offer of a member whose flags found nothing
ROUND_S: Final = 0.3
SEARCH_S: Final = 2.0  # between two looks at the target
QUIET_S_MAX: Final = 60.0  # in which the backup must not grow; otherwise somewhat more than between two idle pieces
BY_HAND: Final = "restore the right one with `quorateutl restore --history`"
NO_FOUNDER: Final = (
    "no member's flags describe the backup's cluster: start all members once without --join, and with an "
    "--initial-cluster that lists all of them"
)

Urls = tuple[str, ...]  # of one member

log = logs.named("restore")


@dataclass(frozen=True, slots=True)
class NewestState:
    """The newest state at the target."""

    piece: str  # or NOTHING
    peers: tuple[Urls, ...] = ()
    is_founder: bool = True  # this member's flags describe that cluster


def settings(config: Config) -> dict[str, Any]:
    """For a member without a log: wait for the others, and restore if none has data. Returns the settings to change.
    DiscoveryFailed.
    """
    try:
        if not directory.clear_draft(config):
            return {}
        if config.force_new_cluster:
            raise OperatorError("--force-new-cluster would drop the other members after the restore: drop that flag")
        with closing(_Start(config)) as start:
            running = start.wait()
        if running is not None:
            directory.clear_draft(config)
            return {} if config.join else _as_added(config, start.own, running)
        if start.restoration is None or start.meta is None:
            log.warn("the place has no backup, so a new cluster is founded", place=config.backup_to)
            return {}
        directory.install_draft(config, directory.RestoreOptions(bump_revision=BUMP, mark_compacted=True), start.meta)
    except (OperatorError, DamagedDatabase, Mismatch, sqlite3.DatabaseError, ValueError) as error:
        with suppress(OSError, DamagedDatabase, sqlite3.DatabaseError):
            directory.clear_draft(config)
        raise DiscoveryFailed(f"--restore-from-backup: {error}") from error
    log_restored(start.restoration)
    return {}


def log_restored(restoration: Restoration) -> None:
    time_ms, revision, piece, doubt = restoration.reached
    log.warn("restored the backup", piece=piece, revision=revision, last_change=time_text(time_ms), bump=BUMP)
    if doubt:
        log.warn("leases, users and the v2 API are older than the keys", time=time_text(doubt[0]))


def quiet_s(config: Config) -> float:
    """The time in which the backup must not grow before it is restored."""
    return min(QUIET_S_MAX, (IDLE_INTERVALS + 1) * config.backup_interval / 1000)


def find(archive: Archive, config: Config, cluster_id: int) -> NewestState:
    """The state to restore for these flags. OperatorError if that would be a guess; OSError."""
    urls = {*config.initial_advertise_peer_urls, *relatives.urls_of(config.initial_members.values())}
    found = relatives.relatives(archive, cluster_id, urls)
    current = relatives.current(archive, found)
    if len(current) > 1:
        raise OperatorError(f"the histories {' and '.join(each.name for each in current)} both fit: {BY_HAND}")
    if not current:
        if len(found) < len(list(filter(archive.end, archive.histories()))):
            cure = f"{BY_HAND}, or start a new cluster once without the flag"
            raise OperatorError(f"the place has backups, but none of the cluster {cluster_id:x} or its members: {cure}")
        return NewestState(NOTHING)
    if not isinstance(head := current[0].head, Header):
        raise OperatorError(str(head))
    if not head.peers and head.member not in config.initial_members:  # release 0.3.0 lists no members
        raise OperatorError(f"{head.member} wrote the backup and may have data, but is not listed: {BY_HAND}")
    _, segment = Restoration(archive, Point(), head.history).choose()
    has_all = bool(head.peers) and relatives.urls_of(head.peers) <= urls and not config.join
    own = {*config.initial_advertise_peer_urls, *config.initial_members.get(config.name, ())}
    has_left = bool(head.peers) and relatives.urls_of(head.peers).isdisjoint(own)
    is_founder = (cluster_of(head.history) == cluster_id or has_all) and not has_left
    return NewestState(segment.last.name, (*head.peers, *segment.last.peers), is_founder)


class _Start:
    """The wait of one member."""

    def __init__(self, config: Config) -> None:
        self.restoration: Restoration | None = None  # of the draft
        self.meta = _beginning(config)
        listed = self.meta.membership.members if self.meta else {}
        self.own = listed[self.meta.member_id].peer_urls if self.meta else tuple(config.initial_advertise_peer_urls)
        self._config = config
        self._cluster_id = self.meta.membership.cluster_id if self.meta else 0
        self._founders = [member.peer_urls for member in listed.values() if member.peer_urls != self.own]
        self._archive = Archive.of(config)
        self._port = WaitingPort(config, self.own[0])
        self._port.offers |= dict.fromkeys(relatives.urls_of(self._founders), "")
        waits = Reasons(log, "waiting before the restore; if members are lost for good, use `quorateutl restore`")
        self._note = waits.note
        self._search: Future[NewestState] | None = None
        self._searched_at = self._found_at = -inf  # of the last search that ended, and of the first with its result
        self._began_at = -inf  # of the newest search
        self._found: NewestState | BaseException | None = None

    def close(self) -> None:
        self._port.close()

    def wait(self) -> list[Member] | None:
        """Returns None when this member starts on its offer. Otherwise a cluster runs, and this is its list; with
        --join it is empty if the backup gives no reason to wait.
        """
        while True:
            found = self._look()
            peers = found.peers if isinstance(found, NewestState) else ()
            running, silent = _ask(self._port, {*self._founders, *(each for each in peers if not self._is_own(each))})
            if any(map(self._agrees, running)):  # it has started on the same offer
                return None
            if running:
                return next(iter(running.values()))
            if self._config.join and found is not None and (not peers or asyncio.run(_can_join(self._config))):
                return []
            if isinstance(found, OSError):
                self._note(f"the target fails: {sentence(found)}")
            elif self._is_ready(found):
                return None
            elif silent:
                self._note(f"a member that does not answer may have data: {'; '.join(silent)}")
            elif isinstance(found, BaseException):
                raise found
            elif found is not None:
                self._advance(found)
            system.clock.sleep(ROUND_S)

    def _look(self) -> NewestState | BaseException | None:
        """The result of the last search at the target. The next one runs in the background."""
        now = system.clock.monotonic()
        if self._search is not None and self._search.done():
            found = self._search.exception() or self._search.result()
            if found != self._found:
                self._found, self._found_at = found, now
            self._search, self._searched_at = None, self._began_at
        if self._search is None and now - self._began_at > SEARCH_S:
            self._search = in_background(lambda: find(self._archive, self._config, self._cluster_id))
            self._began_at = now
        return self._found

    def _is_ready(self, found: NewestState | BaseException | None) -> bool:
        is_offered = isinstance(found, NewestState) and self._port.offer == self._offer(found)
        others = [urls for urls in self._founders if not self._agrees(urls)]
        is_majority = 2 * len(others) <= len(self._founders)
        return is_offered and is_majority and all(self._port.offers[urls[0]] == JOINS for urls in others)

    def _advance(self, found: NewestState) -> None:
        """Take the next step of a member whose peers all lack data."""
        unchanged_s = quiet_s(self._config)
        if not found.is_founder:
            self._port.offer = JOINS
            if all(self._offers(urls, JOINS) for urls in found.peers if not self._is_own(urls)):
                raise OperatorError(NO_FOUNDER)
            self._note("this member is no founder of the backup's cluster, and waits for those to restore it")
        elif found.piece != NOTHING and self._searched_at - self._found_at < unchanged_s:
            self._note(f"the backup has to stay unchanged for {unchanged_s:g} s, or a member with data still writes it")
        elif self._port.offer != self._offer(found):
            self._prepare(found)
        else:
            others = {self._port.offers[urls[0]] or "nothing yet" for urls in self._founders if not self._agrees(urls)}
            if len({offer.partition("/")[0] for offer in (*others, self._port.offer) if "/" in offer}) > 1:
                raise OperatorError(f"the members see different histories, so --backup-to is not shared: {BY_HAND}")
            self._note(f"this member offers {self._port.offer}, and others offer {', '.join(sorted(others))}")

    def _offer(self, found: NewestState) -> str:
        return f"{found.piece} for the cluster {self._cluster_id:x}"

    def _is_own(self, peer: Urls) -> bool:
        return not set(peer).isdisjoint(self.own)

    def _agrees(self, peer: Urls) -> bool:
        return self._port.offer not in ("", JOINS) and self._offers(peer, self._port.offer)

    def _offers(self, peer: Urls, offer: str) -> bool:
        return any(self._port.offers.get(url) == offer for url in peer)

    def _prepare(self, found: NewestState) -> None:
        self._port.offer, self.restoration = "", None
        directory.clear_draft(self._config)
        if found.piece != NOTHING:
            log.warn("no member has data; restoring the backup", piece=found.piece)
            restoration = Restoration(self._archive, Point(), piece=found.piece)
            try:
                restoration.write_database(directory.draft_database(self._config))
            except OSError as error:
                self._note(f"the restore fails: {sentence(error)}")
                system.clock.sleep(SEARCH_S)
                return
            self.restoration = restoration
        self._port.offer = self._offer(found)


def _beginning(config: Config) -> Meta | None:
    """None for a member with --join whose --initial-cluster founds nothing."""
    try:
        return new_cluster.beginning(config)
    except OperatorError:
        if not config.join:
            raise
    return None


async def _can_join(config: Config) -> bool:
    """Whether a cluster answers at the URLs of --join. It may have none of the backup's members any more."""
    with suppress(EtcdError, OSError):
        async with asyncio.timeout(SEARCH_S), joining.connect(config, config.join) as connection:
            return bool(await joining.listed(connection))
    return False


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
    entry = next((member for member in members if not set(own).isdisjoint(member.peer_urls)), None)
    if entry is None:
        raise OperatorError(f"the cluster runs, and has no member at {own[0]}: start this one with --join")
    log.info("a member with data runs, so nothing is restored")
    names = {member.id: member.name or f"{member.id:x}" for member in members} | {entry.id: config.name}
    listed = ",".join(f"{names[member.id]}={url}" for member in members for url in member.peer_urls)
    return {"initial_cluster": listed, "initial_cluster_state": "existing"}
