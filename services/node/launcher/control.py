"""`quorate supervisorctl`: supervisorctl for a node that runs on this machine, without the path of its socket."""

from __future__ import annotations

import json
import os
import re
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.node.places import RENDERED_FILE, SUPERVISOR_SOCKET

SOCKETS: Final = Path("/proc/net/unix")
SELECTORS: Final = ("--name", "--data-dir")
OWN_CONNECTION: Final = re.compile(r"-[sc]|--serverurl|--configuration")
_LISTENER: Final = re.compile(rf" (/.*)/{re.escape(SUPERVISOR_SOCKET)}[.\d]*$", re.MULTILINE)


def main(arguments: list[str], supervisor_file: Path) -> None:
    """Run supervisorctl. The arguments may begin with `--name` or `--data-dir`, to choose among several nodes."""
    from supervisor import supervisorctl

    if not (arguments and OWN_CONNECTION.match(arguments[0])):
        flag, equals, value = (arguments[0] if arguments else "").partition("=")
        if flag not in SELECTORS:
            flag = ""
        elif equals:
            arguments = arguments[1:]
        else:
            value, arguments = "".join(arguments[1:2]), arguments[2:]
        socket = _chosen(running(), flag, value) / SUPERVISOR_SOCKET
        arguments = ["-c", str(supervisor_file), "-s", f"unix://{socket}", *arguments]
    supervisorctl.main(arguments)


def running() -> dict[Path, dict[str, str]]:
    """The name and the data directory of each node that this user may control, by its run directory."""
    nodes = {}
    for directory in map(Path, _LISTENER.findall(os.fsdecode(SOCKETS.read_bytes()))):
        with suppress(OSError, ValueError, KeyError):
            settings = json.loads((directory / RENDERED_FILE).read_bytes())
            nodes[directory] = {"--name": settings["name"], "--data-dir": os.path.realpath(settings["data_dir"])}
    return nodes


def _chosen(nodes: dict[Path, dict[str, str]], flag: str, value: str) -> Path:
    wanted = os.path.realpath(value) if flag == "--data-dir" else value
    found = [directory for directory, node in nodes.items() if not flag or node[flag] == wanted]
    if len(found) == 1:
        return found[0]
    if not nodes:
        sys.exit("quorate: no node of this user is running")
    choices = "".join(f"\n  --name {node['--name']}  or  --data-dir {node['--data-dir']}" for node in nodes.values())
    sys.exit(f"quorate: {'several nodes match' if found else 'no such node is running'}; begin with one of:{choices}")
