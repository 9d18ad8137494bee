"""The api's side of continuous backup: the metrics of the backup process, and the answer to its one question."""

from __future__ import annotations

import asyncio
import json
from contextlib import closing, suppress
from pathlib import Path

from quorate.api.calls.node_view import NodeView
from quorate.doctor.backup import of_backup
from quorate.node.backup_state import BackupState
from quorate.node.places import MEMBER_SOCKET
from quorate.proto import rpc_pb2
from quorate.wire.errors import CallFailed

_servers: list[object] = []  # the loop keeps only weak references


def serve_confirmations(run_path: Path, node: NodeView) -> None:
    """Answer each connection with the status and the members after a linearizable read, or with nothing. Serves
    until the loop ends.
    """

    async def answer(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(CallFailed):
            await node.read(serializable=False)
            messages = await node.status(), rpc_pb2.MemberListResponse(members=await node.members())
            if not writer.is_closing():
                writer.write(json.dumps([message.SerializeToString().hex() for message in messages]).encode())

    _servers.append(asyncio.ensure_future(asyncio.start_unix_server(answer, run_path / MEMBER_SOCKET)))


def metrics(run_path: Path) -> str:
    """The state of the backup as Prometheus text. The age grows also while the backup process is silent."""
    state = BackupState.load(run_path)
    age_s = state.age_s(run_path)
    gauges = (
        ("age_seconds", "Seconds of changes that the backup may lack.", round(age_s, 1)),
        ("revision", "The newest revision that can be restored.", state.revision),
        ("shipping", "1 if this member writes the backup.", int(state.is_shipping)),
        ("verified_timestamp_seconds", "Unix time of the last verification.", int(state.verified_at)),
        ("verification_failed", "Whether the last verification found a fault.", int(bool(state.verification_problem))),
        ("findings", "Faults of the backup that `quoratectl doctor` names.", len(list(of_backup(state, age_s)))),
    )
    return "".join(
        f"# HELP quorate_backup_{name} {text}\n# TYPE quorate_backup_{name} gauge\nquorate_backup_{name} {value}\n"
        for name, text, value in gauges
    )
