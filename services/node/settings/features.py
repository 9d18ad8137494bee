"""etcd's feature gates: their names, their defaults and how `--feature-gates` sets them."""

from __future__ import annotations

from typing import Final

from quorate.node.settings.go_values import read_bool
from quorate.node.settings.spelling import meant

FEATURE_GATES: Final = {  # etcd 3.6 and 3.7: name -> default; enabled gates are beta, the others alpha
    "StopGRPCServiceOnDefrag": False,
    "InitialCorruptCheck": False,
    "CompactHashCheck": False,
    "LeaseCheckpoint": False,
    "LeaseCheckpointPersist": False,
    "SetMemberLocalAddr": False,
    "TxnModeWriteWithSharedBuffer": True,
    "FastLeaseKeepAlive": True,
    "PriorityRequest": False,
}

WITHOUT_EFFECT: Final = {  # gate -> why changing it has no effect
    "StopGRPCServiceOnDefrag": "defragmentation does not hold up clients",
    "LeaseCheckpoint": "every renewal of a lease is in the log",
    "LeaseCheckpointPersist": "every renewal of a lease is in the log",
    "TxnModeWriteWithSharedBuffer": "the database is SQLite",
    "FastLeaseKeepAlive": "renewals wait for nothing but the log",
    "PriorityRequest": "an overloaded member refuses new requests before any are late",
}


def feature_states(text: str) -> dict[str, bool]:
    """State of every gate after `Name=true,Name=false` with AllAlpha and AllBeta; ValueError describes the mistake."""
    given: dict[str, bool] = {}
    for pair in filter(None, (part.strip() for part in text.split(","))):
        name, separator, value = (part.strip() for part in pair.partition("="))
        if not separator:
            raise ValueError(f"missing bool value for {name}")
        if name not in FEATURE_GATES and name not in ("AllAlpha", "AllBeta"):
            similar = meant(name, FEATURE_GATES)
            raise ValueError(f"unrecognized feature gate: {name}{similar and f'; did you mean {similar}?'}")
        try:
            given[name] = read_bool(value)
        except ValueError:
            raise ValueError(f"invalid value of {name}={value}, err: not a boolean") from None
    states = {
        name: given.get(name, given.get("AllBeta" if default else "AllAlpha", default))
        for name, default in FEATURE_GATES.items()
    }
    if states["LeaseCheckpointPersist"] and not states["LeaseCheckpoint"]:
        raise ValueError("enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint")
    return states
