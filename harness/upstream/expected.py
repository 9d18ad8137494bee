"""The tests of etcd's suites that do not pass, with the reasons. `docs/from-etcd.md` lists each known difference."""

from typing import Final

_BBOLT: Final = "opens the database as a bbolt file"
_SLOW_COMPACTION: Final = "a known difference: --compaction-sleep-interval does not slow a compaction down"
_PEER_NAME: Final = "a known difference: a peer with a wrong name is refused after the handshake, without a TLS alert"

LEFT_OUT: Final = {  # tests and subtests that are not run
    "common/TestAuthority": "each of its subtests waits in vain for the debug output of Go's HTTP/2 server",
    "e2e/TestEtcdPeerLocalAddr": "opens a socket towards a public address",
    "e2e/TestHTTPLivezReadyzHandler/corrupt": _BBOLT,
}

FAILURES: Final = {
    "common/TestVerifyHashKVAfterCompactAndDefrag": "a known difference: no hash is kept of a compacted revision",
    "e2e/TestCompactHashCheckDetectCorruption": _BBOLT,
    "e2e/TestCompactHashCheckDetectCorruptionWithFeatureGate": _BBOLT,
    "e2e/TestCtlV3DefragOffline": _BBOLT,
    "e2e/TestEtcdCorruptHash": _BBOLT,
    "e2e/TestEtctlutlMigrate": _BBOLT,
    "e2e/TestForceNewCluster_BackendConsistentIndexAheadOfWAL": _BBOLT,
    "e2e/TestForceNewCluster_MemberCount": _BBOLT,
    "e2e/TestPeriodicCheckDetectsCorruption": _BBOLT,
    "e2e/TestBreakConsistentIndexNewerThanSnapshot": "waits for a .snap file",
    "e2e/TestCompactHashCheckDetectCorruptionInterrupt": _SLOW_COMPACTION,
    "e2e/TestCompactHashCheckDetectCorruptionInterruptWithFeatureGate": _SLOW_COMPACTION,
    "e2e/TestCtlV3SnapshotVersion": "a known difference: a backup names the storage version 3.6.0",
    "e2e/TestEtcdPeerCNAuth": _PEER_NAME,
    "e2e/TestEtcdPeerMultiCNAuth": _PEER_NAME,
    "e2e/TestNoMetricsMissing": "a known difference: the metrics of bbolt, Go and other absent parts are missing",
    "e2e/TestV2DeprecationNotYet": "a known difference: --v2-deprecation takes any value",
}
