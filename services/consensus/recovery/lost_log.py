"""Recovery of a member whose log or membership is damaged: set the files aside and rejoin without a vote.

The votes and acknowledgements of the member are lost with its log, so its old id is abandoned. The leader replaces it
by a new id without a vote (`raft.confchange.replacement`). The member starts an empty log under the new id, receives
all entries from the others, and becomes a voter again after it has caught up (`Rejoining`). The database stays, because
the new log has the same history.

Every step is durable before the next one. After a crash, all steps after the grant are repeated:

1. the leader's grant is stored in `meta.new`;
2. the old files are in quarantine, the mark `recovering` exists, and the new membership and log are written;
3. `meta.new` is deleted: from here on this is a joining member;
4. `recovering` is deleted when the member votes.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from quorate.consensus.cluster.calls import ClusterCalls
from quorate.consensus.log import loss_mark
from quorate.consensus.log.segments import segment_paths, write_durably
from quorate.consensus.log.wal import Wal
from quorate.consensus.log.wal_format import DamagedLog, SegmentHeader
from quorate.consensus.loop.replica import Replica
from quorate.consensus.loop.storage_stream import StorageStream
from quorate.consensus.members.membership import Member, Membership, Meta, pack_meta, unpack_meta
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.raft.messages import NOBODY, ConfState
from quorate.consensus.recovery.replacement import Grant, NotGranted, ReplacementClaim, SendClaim
from quorate.node import logs
from quorate.node.disk import quarantine
from quorate.node.disk.directories import sync_directory
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.advice import RESTORE_BACKUP
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import system
from quorate.wire.messages import ClusterOp

log = logs.named("healing")

GRANT: Final = "meta.new"
MARK: Final = "recovering"
RETRY_S: Final = 0.5
COMPLAIN_S: Final = 10.0  # between two log lines about the same wait
PROBLEM: Final = "quorate: this member lost its log and is recovering from the others"


class StopRequested(Exception):
    """The node was asked to stop while it waited for the other members."""


@dataclass(frozen=True, slots=True)
class Hooks:
    """Callbacks of the recovery: ask a member, check for a stop, and report that the wait begins."""

    send_claim: SendClaim
    is_stopping: Callable[[], bool] = lambda: False
    on_wait: Callable[[ReplacementClaim], None] = lambda _claim: None


def is_unfinished(directory: Path) -> bool:
    """True if the leader granted a new id that is not in use yet."""
    return (directory / GRANT).exists()


def heal(config: Config, damage: DamagedLog, hooks: Hooks, segment_bytes: int) -> None:
    """Get a new id from the leader and start an empty log. Waits for the other members without a limit.

    Raises OperatorError if no other members are known; nothing is changed then.
    """
    directory = config.wal_path
    claim, urls = _remains(config)
    if not urls:
        raise OperatorError(
            f"{damage}; this member knows no others to recover from: if there are others, name them in "
            f"--initial-cluster; otherwise {RESTORE_BACKUP} into another --data-dir"
        )
    log.error("the log is damaged; this member recovers from the others", damage=str(damage), file=damage.file)
    hooks.on_wait(claim)
    grant = _wait_for_grant(claim, urls, hooks)
    meta = Meta(
        grant.member_id, Membership(grant.cluster_id, 0, ConfState(), {member.id: member for member in grant.members})
    )
    votes = grant.votes or (directory / MARK).exists()
    write_durably(directory / MARK, json.dumps({"damage": str(damage), "votes": votes}).encode())
    write_durably(directory / GRANT, pack_meta(1, meta))
    begin_anew(config, segment_bytes)


def begin_anew(config: Config, segment_bytes: int) -> None:
    """Start an empty log under the granted id, and move the damaged files into quarantine."""
    directory = config.wal_path
    try:
        _, meta = unpack_meta((directory / GRANT).read_bytes())
    except ValueError:
        (directory / GRANT).unlink()
        raise DamagedLog(str(directory / GRANT), 0, "what the leader granted is unreadable") from None
    files = MetaFiles(directory)
    old = [*segment_paths(directory), *files.paths(), directory / loss_mark.MARK]
    place = quarantine.move_aside(directory, old)
    files.write(meta)
    fsync = not config.unsafe_no_fsync
    Wal.create(directory, meta.membership.cluster_id, meta.member_id, segment_bytes, fsync=fsync).close()
    (directory / GRANT).unlink()
    sync_directory(directory)
    log.warn("began an empty log under a new id", member_id=f"{meta.member_id:x}", quarantine=str(place))


# --- asking ---


def _remains(config: Config) -> tuple[ReplacementClaim, list[str]]:
    """The identity of this member, as far as it is still readable, and the urls of the others."""
    directory = config.wal_path
    cluster = own = NOBODY
    others: list[str] = []
    try:
        meta = MetaFiles(directory).read()
    except DamagedLog:
        meta = None
    if meta is not None:
        cluster, own = meta.membership.cluster_id, meta.member_id
        others = [url for member in meta.membership.members.values() if member.id != own for url in member.peer_urls]
    else:
        cluster, own = _ids_in_segments(directory)
    for name, urls in config.initial_members.items():
        if name != config.name:
            others += [url for url in urls if url not in others]
    return ReplacementClaim(cluster, own, tuple(config.initial_advertise_peer_urls)), others


def _ids_in_segments(directory: Path) -> tuple[int, int]:
    for path in reversed(segment_paths(directory)):
        try:
            header = SegmentHeader.unpack(str(path), path.read_bytes())
        except (DamagedLog, OSError):
            continue
        return header.cluster_id, header.member_id
    return NOBODY, NOBODY


def _wait_for_grant(claim: ReplacementClaim, urls: list[str], hooks: Hooks) -> Grant:
    """Ask the other members in turn until one grants a new id.

    Also ask the leader that they name. It may have joined after the last readable membership file was written.
    """
    complained_at = -COMPLAIN_S
    while True:
        failures: list[str] = []
        for url in urls:  # the loop appends to it
            if hooks.is_stopping():
                raise StopRequested
            try:
                return hooks.send_claim(url, claim)
            except NotGranted as error:
                failures.append(str(error))
                urls += [leader_url for leader_url in error.leader_urls if leader_url not in urls]
            except (OSError, ValueError, KeyError) as error:
                failures.append(str(error) or type(error).__name__)
        if system.clock.monotonic() - complained_at > COMPLAIN_S:
            complained_at = system.clock.monotonic()
            log.warn("waiting for the others to take this member back", failures=failures)
        system.clock.sleep(RETRY_S)


# --- coming back ---


class Rejoining:
    """Requests the vote again after the member has caught up, once a second, until the member has it.

    The member has caught up when storage has applied the commit index of a previous tick. Under writes it never reaches
    the current commit index, because storage reports its position only from time to time.
    """

    def __init__(self, replica: Replica, stream: StorageStream, calls: ClusterCalls, directory: Path) -> None:
        self.recoveries = 0  # since the start of this process
        self._replica = replica
        self._stream = stream
        self._calls = calls
        self._mark = directory / MARK
        self._next_try = 0.0
        self._goal = 0  # an earlier commit index that storage must reach; 0 if not set
        self.is_recovering = self._mark.exists()
        self._wants_vote = self.is_recovering and _wants_vote(self._mark)

    def advance(self, now: float) -> None:
        """Check the progress once a tick."""
        replica = self._replica
        if not self.is_recovering or replica.core.leader_id == NOBODY:
            return
        own = replica.own
        if own is None or not self._has_caught_up():
            return
        committed = replica.core.conf_state_at(replica.core.commit_index)  # a new leader may not know of later changes
        if own.id in (committed.voters if self._wants_vote else committed.members()) and not committed.is_joint:
            self._end(own)
        elif own.is_learner and now >= self._next_try:
            self._next_try = now + 1.0
            request = rpc.MemberPromoteRequest(ID=own.id).SerializeToString()
            self._calls.perform(ClusterOp.MEMBER_PROMOTE, request, lambda _outcome: None)

    def _has_caught_up(self) -> bool:
        goal = self._goal
        if goal and not self._stream.has(goal):
            return False
        self._goal = self._replica.core.commit_index
        return goal > 0

    def _end(self, own: Member) -> None:
        self.is_recovering = False
        self.recoveries += 1
        self._mark.unlink(missing_ok=True)
        sync_directory(self._mark.parent)
        log.warn("recovered from the others", member_id=f"{own.id:x}", votes=not own.is_learner)


def _wants_vote(mark: Path) -> bool:
    """True if the member was a voter. An unreadable mark counts as a voter's, as most members are voters."""
    try:
        return bool(json.loads(mark.read_bytes())["votes"])
    except (ValueError, KeyError, TypeError):
        return True
