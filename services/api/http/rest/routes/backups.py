"""/v1/backups: the continuous backup. The backup process of this node does the work."""

import asyncio
import json
from datetime import UTC, datetime
from typing import Any, Final

from pydantic import Field

from quorate.api.http.rest.models import Model
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, RestStore, Writer
from quorate.node.backup_state import BackupState
from quorate.node.places import BACKUP_SOCKET
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import Code

LIST_S: Final = 120.0
WORK_S: Final = 6 * 3600.0
TIME: Final = "RFC 3339, in UTC."

router = api_router("Cluster")


class BackupMoment(Model):
    """A state that can be restored."""

    time: str = Field(description=TIME, examples=["2026-03-01T14:05:00.120Z"])
    revision: int = Field(description="The revision at this time.")


class BackupSpan(Model):
    """A period in which every moment can be restored."""

    first: BackupMoment = Field(description="Its beginning.")
    last: BackupMoment = Field(description="Its end.")


class FullBackup(BackupMoment):
    """A file in etcd's format."""

    file: str = Field(description="Its name below the target.")
    size_bytes: int | None = Field(default=None, description="Its size.")


class BackupHistory(Model):
    """The backup of one cluster. A restored cluster begins a new history."""

    id: str = Field(description="For `quorateutl restore --history`.", examples=["cdf818194e3a8c32-5f3a91c0"])
    cluster_id: str = Field(description="Hexadecimal.")
    spans: list[BackupSpan] = Field(description="The oldest first.")
    full_backups: list[FullBackup] = Field(description="The oldest first.")
    faults: list[str] = Field(description="A sentence for each missing file. Only a verification finds all damage.")


class Backups(Model):
    """The periods that can be restored."""

    target: str = Field(description="The value of `--backup-to`.")
    history: str | None = Field(default=None, description="The history of this cluster, once it has one.")
    shipper: str | None = Field(default=None, description="Name of the member that wrote its newest changes.")
    age_s: float = Field(description="Seconds of changes that the backup may lack.")
    verified: str | None = Field(default=None, description=f"Time of the last verification. {TIME}")
    verification_problem: str | None = Field(default=None, description="Why it failed.")
    histories: list[BackupHistory] = Field(description="All histories at the target, the oldest first.")


class Verification(Model):
    """The result of a trial restore."""

    history: str = Field(description="The history of this cluster.")
    problems: list[str] = Field(description="A sentence for each fault; empty if the backup is sound.")
    files: int = Field(0, description="Number of files whose checksum was checked.")
    time: str | None = Field(default=None, description=f"Time of the restored state. {TIME}")
    revision: int | None = Field(default=None, description="The restored revision.")
    hash: int | None = Field(
        default=None,
        description="HashKV of both the member and the restored data; missing if the member has compacted it.",
    )


@router.get("/backups", summary="List the moments that can be restored", response_model_exclude_none=True)
async def list_backups(store: Reader) -> Backups:
    """Needs `--backup-to`. If auth is enabled, only root may use the routes of backups."""
    config = await _permitted(store)
    listed = await _request(config, "list", LIST_S)
    state = await asyncio.to_thread(BackupState.load, config.run_path)
    verified = datetime.fromtimestamp(state.verified_at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    return Backups(
        target=config.backup_to,
        history=state.history or None,
        shipper=state.shipper or None,
        age_s=round(state.age_s(config.run_path), 1),
        verified=verified if state.verified_at else None,
        verification_problem=state.verification_problem or None,
        histories=listed["histories"],
    )


@router.post("/backups", summary="Make a full backup now", status_code=201, response_model_exclude_none=True)
async def make_backup(store: Writer) -> FullBackup:
    """Answers when the file is stored. This member ships the changes from then on."""
    return FullBackup(**await _request(await _permitted(store), "now", WORK_S))


@router.post("/backups/verify", summary="Restore the backup on trial", response_model_exclude_none=True)
async def verify_backup(store: Writer) -> Verification:
    """Restores the newest state into a temporary file, compares it with this member, and checks all other files."""
    return Verification(**await _request(await _permitted(store), "verify", WORK_S))


async def _permitted(store: RestStore) -> Config:
    await store.call("Auth/UserList", rpc.AuthUserListRequest(), rpc.AuthUserListResponse)  # only root may list users
    config = store.services.config
    if config is None or not config.backup_to:
        detail = "this member has no continuous backup: start it with --backup-to, or use `snapshot save`"
        raise RestError(404, "no-backup", detail, Code.NOT_FOUND)
    return config


async def _request(config: Config, command: str, within_s: float) -> dict[str, Any]:
    try:
        async with asyncio.timeout(within_s):
            reader, writer = await asyncio.open_unix_connection(config.run_path / BACKUP_SOCKET)
            try:
                writer.write(f"{command}\n".encode())
                answer: dict[str, Any] = json.loads(await reader.read(-1))
            finally:
                writer.close()
    except (OSError, ValueError):
        answer = {"error": "the backup process does not answer: it is starting, or waits for the target; see the log"}
    if "error" in answer:
        raise RestError(503, "backup-failed", answer["error"], Code.UNAVAILABLE)
    return answer
