"""Flags and configuration keys of etcd 3.4 to 3.7 that are no settings here, and their present meaning.

An old name either stands for a present flag or feature gate, has no effect, or requests the v2 proxy.
"""

from __future__ import annotations

from typing import Final, NamedTuple

GATES: Final = {  # 3.5's flag -> the feature gate that replaced it
    "experimental-initial-corrupt-check": "InitialCorruptCheck",
    "experimental-compact-hash-check-enabled": "CompactHashCheck",
    "experimental-enable-lease-checkpoint": "LeaseCheckpoint",
    "experimental-enable-lease-checkpoint-persist": "LeaseCheckpointPersist",
    "experimental-txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
    "experimental-stop-grpc-service-on-defrag": "StopGRPCServiceOnDefrag",
}

_WITHOUT_PREFIX: Final = (  # known to 3.5 and 3.6 as --experimental-<name>
    "warning-apply-duration",
    "warning-unary-request-duration",
    "corrupt-check-time",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "watch-progress-notify-interval",
    "downgrade-check-time",
    "max-learners",
    "memory-mlock",
    "bootstrap-defrag-threshold-megabytes",
    "enable-distributed-tracing",
    "distributed-tracing-address",
    "distributed-tracing-service-name",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "snapshot-catchup-entries",
    "peer-skip-client-san-verification",
    "backend-bbolt-freelist-type",
)

RENAMED: Final = {  # old name -> today's
    **{f"experimental-{name}": name for name in _WITHOUT_PREFIX},
    "experimental-snapshot-catch-up-entries": "snapshot-catchup-entries",  # the key in a file of 3.5
    "log-output": "log-outputs",
}

PROXY: Final = "proxy"  # on and readonly made etcd 3.5 a proxy of the v2 API
PROXY_OFF: Final = ("", "off", "false")  # YAML readers convert off to false
PROXY_CURE: Final = (
    "a member cannot be a proxy; use `quorate gateway start --endpoints=HOST:PORT` or `quorate grpc-proxy start`"
)

DEBUG: Final = "debug"  # 3.4's form of --log-level=debug


class NoEffect(NamedTuple):
    """A name without effect: how its value is read, the value that requests nothing, and the reason."""

    kind: str
    default: object
    reason: str


_NO_PROXY: Final = "there is no v2 proxy"
_NEVER_READ: Final = "etcd itself has not read it since its first years"

WITHOUT_EFFECT: Final = {
    "proxy-failure-wait": NoEffect("int", 5000, _NO_PROXY),
    "proxy-refresh-interval": NoEffect("int", 30000, _NO_PROXY),
    "proxy-dial-timeout": NoEffect("int", 1000, _NO_PROXY),
    "proxy-write-timeout": NoEffect("int", 5000, _NO_PROXY),
    "proxy-read-timeout": NoEffect("int", 0, _NO_PROXY),
    "log-package-levels": NoEffect("str", "", "--log-level is the level of all parts"),
    **dict.fromkeys(("force", "v", "vv", "snapshot"), NoEffect("bool", False, _NEVER_READ)),
    **dict.fromkeys(
        (
            "cluster-active-size",
            "cluster-remove-delay",
            "cluster-sync-interval",
            "config",
            "max-result-buffer",
            "max-retry-attempts",
            "peer-heartbeat-interval",
            "peer-election-timeout",
            "retry-interval",
        ),
        NoEffect("str", "", _NEVER_READ),
    ),
}

ALL: Final = (*GATES, *RENAMED, PROXY, DEBUG, *WITHOUT_EFFECT)
