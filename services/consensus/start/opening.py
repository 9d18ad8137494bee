"""Opens the log at a start, and decides whether `--force-new-cluster` acts. The flag may be left over in a unit file.

| the start finds | the flag |
|---|---|
| the mark of the last start, and other members in the log | is ignored |
| another voter that runs | is refused and spent, unless this member's original runs too: the data is a copy then |
| a log that is damaged, gone, or not yet filled by a healing | is refused: this member has no data to continue with |
| no log, and no member that knows this one | is ignored, as in etcd |
| anything else | acts |
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Final

from quorate.consensus.log.segments import DirectoryInUse, write_durably
from quorate.consensus.log.wal import NoSpace, Wal
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.loop import rivals
from quorate.consensus.members.membership import Member
from quorate.consensus.recovery import lost_log
from quorate.consensus.recovery.lost_log import Hooks
from quorate.consensus.start import bootstrap
from quorate.consensus.start.bootstrap import BOOTSTRAPPED_TIMEOUT_S, Start
from quorate.consensus.start.member_list import FetchMembers, Patience, ReportedMembers
from quorate.consensus.start.new_cluster import Survivor, force_new_cluster, inspect
from quorate.node import logs
from quorate.node.disk.directories import sync_directory
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config

log = logs.named("bootstrap")

FORCED: Final = "forced"  # in the member's directory: the last start had --force-new-cluster


def open_log(
    config: Config,
    fetch: FetchMembers,
    segment_bytes: int,
    hooks: Hooks,
    terms: int,
    patience: Patience = Patience(),  # noqa: B008 - it is frozen
) -> Start:
    """As `bootstrap.start`. A member that continues alone skips `terms` terms."""
    rivals.check_mark(config.wal_path)
    survivor = _survivor(config, segment_bytes) if config.force_new_cluster else None
    in_force = replace(config, force_new_cluster=False) if _is_spent(config, survivor) else config
    if in_force.force_new_cluster:
        _refuse_while_healing(config)
        if survivor is not None and (running := _running_voters(survivor, fetch)):
            _record_flag(config)  # a service manager repeats the start until the others happen to be away
            raise OperatorError(
                f"other members run ({', '.join(running)}), so --force-new-cluster would begin a second history: drop "
                "the flag; to continue alone, stop all members and run `quorateutl recover`"
            )
    start = bootstrap.start(in_force, fetch, segment_bytes, hooks, patience)
    if in_force.force_new_cluster and not start.is_new:
        force_new_cluster(start, terms)
    _record_flag(config)
    return start


def _survivor(config: Config, segment_bytes: int) -> Survivor | None:
    with suppress(DamagedLog, DirectoryInUse, NoSpace, OSError):  # the start reports these
        return inspect(config.wal_path, segment_bytes) if Wal.exists(config.wal_path) else None
    return None


def _is_spent(config: Config, survivor: Survivor | None) -> bool:
    """Whether the last start had the flag too, and the member is not known to be alone."""
    if not (config.force_new_cluster and (config.member_path / FORCED).exists() and Wal.exists(config.wal_path)):
        return False
    if survivor is not None and len(survivor.membership.members) == 1:
        return False
    log.warn(
        "ignoring --force-new-cluster: it was set at the last start too, and would remove the members added since; "
        "drop the flag. To continue alone again, stop this member and run `quorateutl recover`"
    )
    return True


def _refuse_while_healing(config: Config) -> None:
    if lost_log.is_unfinished(config.wal_path) or (config.wal_path / lost_log.MARK).exists():
        raise OperatorError(
            "this member has not recovered from the loss of its log yet, so --force-new-cluster would continue with a "
            "part of the data: drop the flag; if the others are lost for good, run `quorateutl recover`"
        )


def _running_voters(survivor: Survivor, fetch: FetchMembers) -> list[str]:
    """The names of the other voters that answer. None if this member's own peer URL answers: its data was then copied
    to clone the cluster, and no member will dial the copy.
    """
    membership = survivor.membership

    def runs(member: Member) -> bool:
        known = _answer(member.peer_urls, fetch)
        return known is not None and known.cluster_id == membership.cluster_id

    others = (each for each in membership.ordered() if each.id != survivor.member_id)
    running = [
        each.name or f"{each.id:x}" for each in others if not (each.is_learner or each.is_joining) and runs(each)
    ]
    own = membership.members.get(survivor.member_id)
    return [] if running and own is not None and runs(own) else running


def _answer(urls: Iterable[str], fetch: FetchMembers) -> ReportedMembers | None:
    for url in urls:
        with suppress(OSError, ValueError):
            return fetch(url, BOOTSTRAPPED_TIMEOUT_S)
    return None


def _record_flag(config: Config) -> None:
    """Record whether this start has `--force-new-cluster`; durable on return, unless a warning is logged."""
    mark = config.member_path / FORCED
    if mark.exists() == config.force_new_cluster:
        return
    try:
        if config.force_new_cluster:
            write_durably(mark, b"")
        else:
            mark.unlink()
            sync_directory(mark.parent)
    except OSError as error:
        log.warn("cannot record the use of --force-new-cluster; drop the flag before adding members", error=str(error))
