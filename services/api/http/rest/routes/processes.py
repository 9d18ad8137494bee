"""/v1/processes: resources of each process of this node, and profiles of their running code."""

import asyncio
import json
import re
from collections import Counter
from itertools import dropwhile
from pathlib import Path
from typing import Annotated, Any, Final

from fastapi import Path as PathParameter
from fastapi import Query, Request
from fastapi.responses import PlainTextResponse, Response
from pydantic import Field

from quorate.api.http.rest.models import Model
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader
from quorate.node.process import profiler
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import CallFailed, Code

PARTS: Final = ("api", "consensus", "storage", "watch")
MEASURED_S: Final = 0.2  # interval for the measurement of CPU load
ANSWER_S: Final = 3.0
SUPERVISOR_LOG: Final = "supervisord.log"
_SPAWNED: Final = re.compile(r"spawned: '([a-z]+)(?:-(\d+))?'")
# Frames that only start a process, a thread or an event loop.
_START_UP: Final = re.compile(
    r"<frozen runpy>:|.*:<module>$|.*/lifecycle:|.*/threading:|asyncio/(runners|base_events|events):|uvloop/"
    r"|futures/thread:|.*/__main__:(main|serve)$"
)

router = api_router("Cluster")


class Process(Model):
    """One process of this node."""

    name: str = Field(
        description="`api`, `consensus`, `storage`, `watch` or `backup`; further api workers have a number."
    )
    running: bool = Field(description="Whether the process answers.")
    pid: int | None = Field(default=None, description="Process id.")
    cpu_percent: float | None = Field(default=None, description="Current load, in percent of one processor.")
    resident_bytes: int | None = Field(default=None, description="Resident memory.")
    uptime_s: float | None = Field(default=None, description="Seconds since its start.")
    restarts: int = Field(0, description="Number of restarts since the start of the node.")


@router.get("/processes", summary="List the processes of this node with their load", response_model_exclude_none=True)
async def list_processes(store: Reader) -> list[Process]:
    await store.call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)  # needs this permission
    config = store.services.config
    return await processes(store.services.run_path, ("backup",) if config and config.backup_to else ())


@router.get(
    "/processes/{part}/profile",
    summary="Profile a process",
    response_class=Response,
    responses={
        200: {
            "description": "One line for each stack with its microseconds of processor time, for flame graph tools; "
            "a tree with `Accept: application/json`.",
            "content": {
                "text/plain": {"example": "MainThread;storage/service:StorageService.run 71000\n"},
                "application/json": {},
            },
        }
    },
)
async def profile(
    request: Request,
    store: Reader,
    part: Annotated[
        str, PathParameter(pattern=r"^(api|consensus|storage|watch|backup)(-\d{1,2})?$", examples=["storage"])
    ],
    seconds: Annotated[float, Query(gt=0, le=60, description="Duration in seconds.")] = 5.0,
) -> Response:
    """The process continues to serve. If auth is enabled, only root may profile."""
    await store.call("Auth/UserList", rpc.AuthUserListRequest(), rpc.AuthUserListResponse)  # only root may list users
    name, _, worker = part.partition("-")
    folded = await _query_profiler(store.services.run_path, name, int(worker or 0), f"{seconds}\n", seconds + ANSWER_S)
    if folded is None:
        detail = f"{part} does not answer: it is just being started, or older than this api process"
        raise RestError(503, "no-profiler", detail, Code.UNAVAILABLE)
    if "application/json" in request.headers.get("accept", ""):
        return Response(json.dumps(tree(folded.decode())), media_type="application/json")
    return PlainTextResponse(folded)


async def processes(run_path: Path | None, optional: tuple[str, ...] = ()) -> list[Process]:
    """All processes with their load, which takes a moment to measure."""
    if run_path is None:
        raise CallFailed.of(Code.UNAVAILABLE, "this api process runs without a node")
    names = [(part, 0) for part in (*PARTS, *optional)]
    names += await asyncio.to_thread(_more_workers, run_path)
    first = await asyncio.gather(*(_load(run_path, *name) for name in names))
    await asyncio.sleep(MEASURED_S)
    second = await asyncio.gather(*(_load(run_path, *name) for name in names))
    starts = await asyncio.to_thread(_starts, run_path)
    found = []
    for (part, worker), before, after in zip(names, first, second, strict=True):
        name = f"{part}-{worker}" if worker else part
        process = Process(name=name, running=after is not None, restarts=max(0, starts[part, worker] - 1))
        if after is not None:
            process.pid, process.resident_bytes = after["pid"], after["resident_bytes"]
            process.uptime_s = round(after["uptime_s"], 1)
            if before is not None and before["pid"] == after["pid"]:
                used = (after["cpu_s"] - before["cpu_s"]) / max(after["uptime_s"] - before["uptime_s"], 0.01)
                process.cpu_percent = round(100 * used, 1)
        found.append(process)
    return found


def tree(folded: str) -> dict[str, Any]:
    """Folded stack lines as nested {name, us, children}, the largest child first, without start-up frames."""
    root: dict[str, Any] = {"name": "all", "us": 0, "children": {}}
    for line in folded.splitlines():
        stack, _, used = line.rpartition(" ")
        here = root
        here["us"] += int(used)
        thread, *frames = stack.split(";")
        for name in (thread, *dropwhile(_START_UP.match, frames)):
            here = here["children"].setdefault(name, {"name": name, "us": 0, "children": {}})
            here["us"] += int(used)
    return _listed(root)


def _listed(node: dict[str, Any]) -> dict[str, Any]:
    children = sorted(node["children"].values(), key=lambda child: -child["us"])
    return {**node, "children": [_listed(child) for child in children]}


async def _load(run_path: Path, part: str, worker: int) -> dict[str, Any] | None:
    answer = await _query_profiler(run_path, part, worker, "load\n", ANSWER_S)
    return json.loads(answer) if answer else None


async def _query_profiler(run_path: Path | None, part: str, worker: int, command: str, within_s: float) -> bytes | None:
    """The answer of a process's profiler; None if it does not answer."""
    if run_path is None:
        return None
    try:
        async with asyncio.timeout(within_s):
            reader, writer = await asyncio.open_unix_connection(profiler.socket_path(run_path, part, worker))
            try:
                writer.write(command.encode())
                return await reader.read(-1)
            finally:
                writer.close()
    except (OSError, TimeoutError):
        return None


def _more_workers(run_path: Path) -> list[tuple[str, int]]:
    """The api workers after the first."""
    return sorted(("api", int(path.name.split(".")[1])) for path in run_path.glob("api.[1-9]*.profile"))


def _starts(run_path: Path) -> Counter[tuple[str, int]]:
    """Number of starts of each process, from supervisor's log."""
    try:
        log = (run_path / SUPERVISOR_LOG).read_text(errors="replace")
    except OSError:
        return Counter()
    return Counter((part, int(worker or 0)) for part, worker in _SPAWNED.findall(log))
