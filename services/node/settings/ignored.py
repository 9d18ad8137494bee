"""etcd settings without effect here. They are accepted, with one sentence in the log."""

from __future__ import annotations

from typing import Final

from quorate.node.settings import features
from quorate.node.settings.config import Config
from quorate.node.settings.features import FEATURE_GATES
from quorate.node.settings.flags import FLAGS, NAMES

WITHOUT_EFFECT: Final = {  # attribute -> why changing it has no effect
    "snapshot_count": "the log is cut by what storage has made durable",
    "max_snapshots": "there is one database file and no snapshot files beside it",
    "max_wals": "log files are dropped as soon as nobody needs them",
    "backend_batch_interval": "rows are written as soon as there is time, within 50 ms",
    "backend_batch_limit": "rows are written in slices that delay nobody",
    "compaction_batch_limit": "rows are dropped in slices that delay nobody",
    "compaction_sleep_interval": "rows are dropped whenever there is nothing else to do",
    "backend_bbolt_freelist_type": "the database is SQLite",
    "socket_reuse_address": "it is always set",
    "downgrade_check_time": "a cluster cannot be downgraded",
    "discovery_fallback": "there is no v2 proxy to fall back to; a member that finds no cluster ends, as with exit",
    "v2_deprecation": "only --enable-v2 decides about the v2 API",
    "logger": "zap's JSON lines are the only ones",
}


def sentences(config: Config) -> list[str]:
    """A sentence for each setting that was changed but has no effect."""
    found = [
        f"--{NAMES[attribute]} has no effect: {reason}"
        for attribute, reason in WITHOUT_EFFECT.items()
        if getattr(config, attribute) != FLAGS[NAMES[attribute]].default
    ]
    states = features.feature_states(config.feature_gates)
    return found + [
        f"--feature-gates={gate}={str(states[gate]).lower()} has no effect: {reason}"
        for gate, reason in features.WITHOUT_EFFECT.items()
        if states[gate] != FEATURE_GATES[gate]
    ]
