"""The advice to restore a backup, for all messages that give it.

A restore founds a cluster. If each member of a cluster gets the same advice and follows it by itself, the result is
several clusters, or one whose members have different data. So the advice always comes with its conditions.
"""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Final

from quorate.node.settings.config import Config

_CONDITIONS: Final = (
    "with several members, stop all of them, restore the file of one member on each, and list all in --initial-cluster"
)
RESTORE_BACKUP: Final = f"restore a backup with `quorateutl snapshot restore` ({_CONDITIONS})"
RESTORE_DATABASE: Final = (
    f"`quorateutl snapshot restore --skip-hash-check` makes a data directory of it ({_CONDITIONS})"
)
BACK_TO_ETCD: Final = f"go back with `quoratectl snapshot save` and `etcdutl snapshot restore` ({_CONDITIONS})"


def restore_as_configured(config: Config, database: Path) -> str:
    """The advice to restore a database for the member that the flags describe."""
    members = ",".join(f"{name}={url}" for name, urls in config.initial_members.items() for url in urls)
    words = [
        *("quorateutl", "snapshot", "restore", str(database), "--skip-hash-check", "--data-dir", "DIRECTORY"),
        *(("--wal-dir", "WAL_DIR") if config.wal_dir else ()),
        *("--name", config.name, "--initial-cluster", members),
        *("--initial-cluster-token", config.initial_cluster_token),
        *("--initial-advertise-peer-urls", ",".join(config.initial_advertise_peer_urls)),
    ]
    return f"`{shlex.join(words)}` makes a data directory of it ({_CONDITIONS})"
