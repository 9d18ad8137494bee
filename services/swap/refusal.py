"""The error of a conversion that cannot be exact, and the ways out that its sentences name."""

from __future__ import annotations

from typing import Final

RUN_ETCD: Final = "start etcd on it again, wait until it has caught up, stop it with SIGTERM, and retry"
REPLACE: Final = (
    "swap the other members, and once they serve, start this one on an empty data directory with "
    "--initial-cluster-state existing; if it is the only member, restore a backup, or with the loss of the last writes "
    "its member/snap/db, by `quorateutl snapshot restore --skip-hash-check`"
)
BY_FILE: Final = "move the cluster by `etcdctl snapshot save` and `quorateutl snapshot restore`"


class Refused(Exception):
    """The files stay as they are. The text names the reason and the way out."""

    def __init__(self, reason: str, cure: str) -> None:
        super().__init__(f"{reason}: {cure}")
