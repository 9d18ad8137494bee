"""Runs a program in network and process namespaces of its own, so that it reaches no other host and leaves nothing."""

import os
from typing import Final

_OWN: Final = ("--net", "--pid", "--fork", "--kill-child", "--mount-proc")
_FIRST_PROCESS: Final = 'ip link set lo up && "$@"; exit $?'  # the shell stays, to collect orphans


def isolated(*command: str) -> list[str]:
    """The command line that runs `command` there. It needs `unshare` and `ip`."""
    as_root = ["--map-root-user"] if os.getuid() else []
    return ["unshare", *as_root, *_OWN, "sh", "-c", _FIRST_PROCESS, "sh", *command]
