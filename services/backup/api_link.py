"""The two Unix sockets between the backup process and the api workers. A connection carries one request."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from socket import socket
from typing import Any, Final

from quorate.backup.jobs import in_background
from quorate.backup.shipping.shipper import BackupRefused
from quorate.backup.targets import sentence
from quorate.node import logs
from quorate.node.places import BACKUP_SOCKET, MEMBER_SOCKET
from quorate.proto import rpc_pb2
from quorate.wire import system

CONFIRM_S: Final = 2.0
REQUESTS_MAX: Final = 8  # at once

Commands = Mapping[str, Callable[[], dict[str, Any]]]


def confirm(run_path: Path) -> tuple[rpc_pb2.StatusResponse, rpc_pb2.MemberListResponse] | None:
    """Implements `observer.Confirm`; `api/backups.py` answers."""
    with suppress(OSError, ValueError), system.sockets.socket(system.sockets.AF_UNIX) as link:
        link.settimeout(CONFIRM_S)
        link.connect(str(run_path / MEMBER_SOCKET))
        with link.makefile("rb") as answer:
            status, members = map(bytes.fromhex, json.load(answer))
        return rpc_pb2.StatusResponse.FromString(status), rpc_pb2.MemberListResponse.FromString(members)
    return None


def serve(run_path: Path, commands: Commands) -> None:
    """Answer a line with a command's name by its result as JSON, or by an object with `error`. Never returns."""
    places = system.threads.Semaphore(REQUESTS_MAX)

    def answer(link: socket) -> None:
        with link, suppress(OSError):
            try:
                command = link.makefile("r").readline().strip()
                link.sendall(json.dumps(_result(commands[command])).encode())
            except (KeyError, ValueError, TypeError) as error:
                logs.named("backup").panic("a request failed", error)
            finally:
                places.release()

    (run_path / BACKUP_SOCKET).unlink(missing_ok=True)
    with system.sockets.socket(system.sockets.AF_UNIX) as listener:
        listener.bind(str(run_path / BACKUP_SOCKET))
        listener.listen()
        while True:
            link, _ = listener.accept()
            if places.acquire(blocking=False):
                in_background(partial(answer, link))
            else:
                link.close()


def _result(command: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    try:
        return command()
    except BackupRefused as refusal:
        return {"error": str(refusal)}
    except OSError as error:
        return {"error": sentence(error)}
