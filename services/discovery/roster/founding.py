"""Position 0 founds the cluster alone: empty, or with `--restore-from-backup` from the backup. The others then join."""

from __future__ import annotations

import hashlib
import secrets
import sqlite3
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from quorate.backup import relatives
from quorate.backup.archive import Archive, BadBackupFile
from quorate.backup.catalog import HistoryCatalog, Point, time_text
from quorate.backup.relatives import Relative
from quorate.backup.restore import directory
from quorate.backup.restore.choice import POINT_FLAGS, Restoration, Unreachable
from quorate.backup.restore.replay import Mismatch
from quorate.backup.targets import sentence
from quorate.consensus.start import new_cluster
from quorate.discovery import restoring
from quorate.discovery.registry import DiscoveryFailed
from quorate.discovery.roster import volume
from quorate.node import logs, times
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings import roster
from quorate.node.settings.config import Config
from quorate.storage.db.schema import DamagedDatabase
from quorate.wire import system

log = logs.named("roster")

CODE_DIGITS: Final = 8  # of the code that confirms --restore-at
FAULTS: Final = (OperatorError, DamagedDatabase, Mismatch, sqlite3.DatabaseError, ValueError)


class Founding:
    """Prepares the founder's data. Nothing is final before `complete`."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._piece = ""  # the end of the backup at the last look
        self._seen_at = 0.0  # the first look with this result
        self._draft: Restoration | None = None
        self.is_ready = not config.restore_from_backup

    def advance(self) -> str:
        """Take a step towards `is_ready`, and return the reason for waiting. Raises DiscoveryFailed."""
        try:
            return self._advance(Archive.of(self._config))
        except OSError as error:
            return f"the backup's target fails: {sentence(error)}"
        except FAULTS as error:
            raise DiscoveryFailed(f"--restore-from-backup: {error}") from error

    def complete(self) -> dict[str, Any]:
        """Make this member the founder, and return the settings of its start. Raises DiscoveryFailed."""
        settings: dict[str, Any] = {"initial_cluster_state": "new", "initial_cluster_token": secrets.token_hex(16)}
        volume.mark(self._config, volume.FOUNDER)
        if self._draft is None:
            log.warn("no member has data, and nothing is restored; founding a new cluster")
            return settings
        options = directory.RestoreOptions(bump_revision=restoring.BUMP, mark_compacted=True)
        try:
            directory.install_draft(self._config, options, new_cluster.beginning(replace(self._config, **settings)))
        except FAULTS as error:
            raise DiscoveryFailed(f"--restore-from-backup: {error}") from error
        restoring.log_restored(self._draft)
        return settings

    def _advance(self, archive: Archive) -> str:
        piece, now = last_piece(archive, self._config), system.clock.monotonic()
        if piece == restoring.NOTHING:
            self.is_ready = True
            return "the place has no backup"
        if piece != self._piece:
            self._piece, self._seen_at = piece, now
        if now - self._seen_at < (quiet_s := restoring.quiet_s(self._config)):
            return f"the backup has to stay unchanged for {quiet_s:g} s, or a member with data still writes it"
        draft = choose(archive, self._config, piece)
        directory.clear_draft(self._config)
        draft.write_database(directory.draft_database(self._config))
        self._draft, self.is_ready = draft, True
        return "the backup is read"


def last_piece(archive: Archive, config: Config) -> str:
    """The end of this roster's backup, or NOTHING. It may be damaged if `--restore-at` names a time. OperatorError."""
    related = _related(archive, config)
    current = relatives.current(archive, related)
    faults = [str(each.head) for each in current if isinstance(each.head, BadBackupFile)]
    if len(current) > 1:
        names = " and ".join(each.name for each in current)
        raise OperatorError("; ".join([f"the histories {names} may both be the newest: {restoring.BY_HAND}", *faults]))
    if not current:
        if len(related) < len(list(filter(archive.end, archive.histories()))):
            cure = "use the peer URLs of that cluster, or give a new cluster another --backup-to"
            raise OperatorError(f"the place has backups, but none with a member of --roster: {cure}")
        if config.restore_at:
            raise OperatorError("the place has no backup: correct --backup-to, or drop --restore-at")
        return restoring.NOTHING
    if config.restore_at:
        return current[0].end
    if faults:
        raise OperatorError(f"{faults[0]}; check --backup-key-file, or name an earlier time in --restore-at")
    return Restoration(archive, Point(), current[0].name).choose()[1].last.name


def _related(archive: Archive, config: Config) -> list[Relative]:
    """The histories with a member on the roster, and the unreadable ones: an older one must not win by default."""
    found = relatives.relatives(archive, 0, set(roster.urls(config)))
    for name in sorted(set(archive.histories()) - {each.name for each in found}):
        try:
            archive.head(name)
        except BadBackupFile as error:
            found.append(Relative(name, archive.end(name), error))
    return found


def choose(archive: Archive, config: Config, piece: str) -> Restoration:
    """The restore of the newest state, which ends in `piece`, or of `--restore-at`. OperatorError.

    A value may stay in the flags, used or not, and must not undo the writes after that at the next loss. So a time
    counts only together with the code of `piece`, which each further piece of the backup changes.
    """
    if not config.restore_at:
        return Restoration(archive, Point(), piece=piece)
    time, given = roster.restore_point(config.restore_at)
    point = Point(time_ms=times.last_ms(time, datetime.now(UTC)))
    having = [
        each.name for each in _related(archive, config) if HistoryCatalog(archive, each.name, {}).segment_for(point)
    ]
    newest = piece.partition("/")[0]
    if newest not in having and len(having) > 1:
        assert point.time_ms is not None
        raise OperatorError(f"{' and '.join(having)} both have {time_text(point.time_ms)}: {restoring.BY_HAND}")
    restoration = Restoration(archive, point, having[0] if len(having) == 1 else newest)
    try:
        restoration.choose()
    except Unreachable as error:
        raise Unreachable(str(error).replace(POINT_FLAGS, "--restore-at").replace(", or --revision", "")) from None
    if given != (code := hashlib.sha256(piece.encode()).hexdigest()[:CODE_DIGITS]):
        raise OperatorError(
            f"--restore-at {config.restore_at} is not confirmed for the present backup: drop it to get the newest "
            f"state, or write {time}@{code} to give up all writes since then"
        )
    return restoration
