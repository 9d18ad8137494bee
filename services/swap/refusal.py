"""The error of a conversion that cannot be exact, and the ways out that its sentences name."""

from __future__ import annotations

from typing import Final

from quorate.node.settings.advice import RESTORE_BACKUP, RESTORE_DATABASE

RUN_ETCD: Final = (
    "start etcd on it again, wait until it has caught up, stop it with SIGTERM, and retry; if the cluster already "
    "serves under Quorate, start this member on an empty data directory with --initial-cluster-state existing instead"
)
REPLACE: Final = (
    "swap the other members, and once they serve, start this one on an empty data directory with "
    f"--initial-cluster-state existing; if it is the only member, use a backup, or keep member/snap/db, which may lack "
    f"the last writes: {RESTORE_DATABASE}"
)
BY_FILE: Final = f"move the cluster by file: run `etcdctl snapshot save`, and {RESTORE_BACKUP}"


class SwapRefused(Exception):
    """The files stay as they are. The text names the reason and the way out."""

    def __init__(self, reason: str, cure: str) -> None:
        super().__init__(f"{reason}: {cure}")
