"""Gathers what this node knows about itself, and lets `doctor.member` judge it. Needs no majority.

The result has the form of /v1/status and /v1/members. The caller's permission is checked before, on this member or on
the one that asks for it.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import shutil
import time
from collections.abc import Awaitable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from math import inf
from typing import Final, NamedTuple, TypeVar

from quorate.api.calls.node_view import NodeView
from quorate.doctor import backup, member, samples
from quorate.doctor.findings import Answer, Finding
from quorate.doctor.samples import Samples
from quorate.node.backup_state import BackupState
from quorate.node.disk import quarantine
from quorate.node.metrics import render
from quorate.node.places import RENDERED_FILE
from quorate.node.process import scoreboard
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import CallFailed

A = TypeVar("A")
DETAIL_S: Final = 2.0  # for a part of the diagnosis that may be missing
READ_S: Final = 3.0  # for a linearizable read; an election is shorter
ANSWERING: Final = frozenset({"consensus", "storage"})  # the programs behind a status


class Viewer(NamedTuple):
    """The caller, and the state of authentication."""

    is_known: bool
    may_manage: bool | None  # root, or anybody without authentication; None if storage did not tell
    users_checked: bool
    v2_is_open: bool

    @property
    def sees_names(self) -> bool:
        """Whether the caller may see the errors and names of the backup's target."""
        return not self.users_checked if self.may_manage is None else self.may_manage


class Basis(NamedTuple):
    """The status and the members, as far as the caller may see them."""

    status: rpc.StatusResponse
    listed: Sequence[rpc.Member]


@dataclass(slots=True)
class Machine:
    """The facts that need the disk."""

    instance: str | None = None
    free_bytes: int | None = None
    has_quarantine: bool = False
    certificates: str = ""  # metrics of the client port
    backup_state: BackupState | None = None
    backup_age_s: float = 0.0


async def if_available(asking: Awaitable[A]) -> A | None:
    """None if a process hangs or is too old, or if the caller lacks the permission."""
    try:
        return await asyncio.wait_for(asking, DETAIL_S)
    except (CallFailed, TimeoutError):
        return None


def cannot_answer() -> bool:
    """Whether a process that a status needs has ended."""
    return not ANSWERING.isdisjoint(scoreboard.down())


async def basis(node: NodeView) -> Basis:
    """With the node's own rights. While a process is down, the status has only what this worker knows."""
    has_consensus = "consensus" not in scoreboard.down()
    listed = (await if_available(node.members()) if has_consensus else None) or []  # none while consensus hangs
    if not cannot_answer():
        return Basis(await node.status(), listed)
    role = node.raft_state()
    status = rpc.StatusResponse(leader=int(str(role.get("lead", 0)), 16) if has_consensus else 0)
    status.header.member_id = int(str(role.get("id", 0)), 16)
    return Basis(status, listed)


def members_of(known: Basis, figures: Samples) -> list[Answer]:
    """The entries of /v1/members, by name. Facts that are unknown are missing."""
    active = samples.by_label(figures, "etcd_network_active_peers", "Remote")
    behind = samples.by_label(figures, "quorate_member_entries_behind", "To")
    unreachable = samples.by_label(figures, "quorate_peer_url_unreachable", "To")
    members = []
    for each in sorted(known.listed, key=lambda one: one.name):
        number, is_this = f"{each.ID:x}", known.status.header.member_id == each.ID
        entry = {
            "id": number,
            "name": each.name,
            "peer_urls": list(each.peerURLs),
            "client_urls": list(each.clientURLs),
            "learner": each.isLearner,
            "leader": known.status.leader == each.ID,
            "this": is_this,
            "connected": True if is_this else bool(active[number]) if number in active else None,
            "unreachable": True if unreachable.get(number) else None,
            "entries_behind": int(behind[number]) if number in behind else None,
        }
        members.append(_without_none(entry))
    return members


async def examine(node: NodeView, config: Config | None, known: Basis, viewer: Viewer) -> tuple[Answer, list[Answer]]:
    """The answer of /v1/status without `keys`, and the members."""
    status = known.status
    texts, read_s, machine = await asyncio.gather(
        node.statistics(), _timed_read(node, status), asyncio.to_thread(_machine, config)
    )
    figures = samples.read(texts) | samples.read([machine.certificates])  # other workers have the same files
    members = members_of(known, figures)
    condition = member.MemberCondition(
        status,
        members,
        figures,
        users_checked=viewer.users_checked,
        v2_is_open=viewer.v2_is_open,
        is_anonymous=not viewer.is_known,
        has_joined=node.has_joined(),
        read_s=read_s,
        down=scoreboard.down(),
        restarts=scoreboard.restarts(),
        descriptor_share=max(map(_descriptor_share, [*texts, _own_descriptors()])),
        disk_free_bytes=machine.free_bytes,
        has_quarantine=machine.has_quarantine,
    )
    state = machine.backup_state
    further: list[Finding] = []
    if state is not None and (viewer.is_known or not status.leader):
        further += backup.of_backup(state if viewer.sees_names else backup.without_names(state), machine.backup_age_s)
    answer = {
        "member": f"{status.header.member_id:x}",
        "name": next((each["name"] for each in members if each["this"]), ""),
        "instance": machine.instance,
        "version": status.version,
        "revision": status.header.revision,
        "compact_revision": max(1, int(figures.get("etcd_debugging_mvcc_compact_revision", 1))),
        "leader": f"{status.leader:x}" if status.leader else None,
        "term": status.raftTerm,
        "db_bytes": status.dbSize,
        "db_bytes_in_use": status.dbSizeInUse,
        "quota_bytes": status.dbSizeQuota,
        "may_lose": member.may_lose(members),
        "may_manage": viewer.may_manage,
        "backup_age_s": round(machine.backup_age_s, 1) if state else None,
        "backup_revision": state.revision if state else None,
        "settings": _settings(config, state) if config and viewer.may_manage else None,
        "findings": [_without_none(asdict(each) | {"commands": None}) for each in member.examine(condition, further)],
        "figures": samples.figures(figures),
    }
    return _without_none(answer), members


async def _timed_read(node: NodeView, status: rpc.StatusResponse) -> float | None:
    """No read is tried if its failure has a known cause."""
    is_refused = status.isLearner or any("alarm:CORRUPT" in error for error in status.errors)
    if not status.leader or is_refused or cannot_answer() or not ANSWERING.isdisjoint(scoreboard.hung()):
        return None
    began = time.monotonic()
    try:
        await asyncio.wait_for(node.read(serializable=False), READ_S)
    except (CallFailed, TimeoutError):
        return inf
    return time.monotonic() - began


def _machine(config: Config | None) -> Machine:
    machine = Machine()
    if config is None:
        return machine
    with suppress(OSError):
        written = (config.run_path / RENDERED_FILE).stat()  # once at each start of the node
        machine.instance = hashlib.sha256(f"{written.st_ino} {written.st_mtime_ns}".encode()).hexdigest()[:16]
    directories = config.database_path.parent, config.wal_path
    with suppress(OSError):
        disks = [shutil.disk_usage(directory) for directory in directories]
        machine.free_bytes = min((disk.free for disk in disks if disk.total), default=None)  # some report no size
        machine.has_quarantine = any(any((directory / quarantine.NAME).glob("*/*")) for directory in directories)
    if config.cert_file or config.auto_tls:
        from quorate.node.tls import expiry, policy

        machine.certificates = render(expiry.Expiry("client", policy.client_side(config)).collect())
    if config.backup_to:
        machine.backup_state = BackupState.load(config.run_path)
        machine.backup_age_s = machine.backup_state.age_s(config.run_path)
    return machine


def _own_descriptors() -> str:
    with suppress(OSError):
        count = len(os.listdir("/proc/self/fd"))  # noqa: PTH208 - only the number counts
        return f"process_open_fds {count}\nprocess_max_fds {os.sysconf('SC_OPEN_MAX')}"
    return ""


def _descriptor_share(text: str) -> float:
    figures = samples.read(line for line in text.splitlines() if line.startswith("process_"))
    return figures.get("process_open_fds", 0) / (figures.get("process_max_fds") or inf)


def _settings(config: Config, state: BackupState | None) -> dict[str, str]:
    """The settings that commands for this member need. Paths are absolute."""
    paths = {name: getattr(config, name) for name in ("data_dir", "wal_dir", "backup_to", "backup_key_file")}
    found = {name: path if "://" in path else os.path.abspath(path) for name, path in paths.items() if path}  # noqa: PTH100 - no lookup on the disk
    found["listen_peer_urls"] = ",".join(config.listen_peer_urls)
    return found | ({"backup_history": state.history} if state and state.history else {})


def _without_none(fields: Answer) -> Answer:
    return {name: value for name, value in fields.items() if value is not None}
