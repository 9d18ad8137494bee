"""The release of etcd whose API, flags, texts and metrics are followed, in the forms that clients read."""

from __future__ import annotations

import json
from functools import cache
from typing import Final

ETCD_VERSION: Final = "3.7.4"
API_VERSION: Final = "3.7"  # as clients and tools name it
CLUSTER_VERSION: Final = "3.7.0"  # once all members offer this API
CLUSTER_VERSION_OF_LEVEL_0: Final = "3.6.0"  # while a member has version 0.1.0, which offers etcd 3.6's


@cache
def release() -> str:
    """The installed version of Quorate itself."""
    from importlib.metadata import PackageNotFoundError, version  # only on request: the import costs memory

    try:
        return version("quorate")
    except PackageNotFoundError:
        return "0+unknown"


def cluster_version_in(payload: bytes) -> str | None:
    """The cluster version that an ATTRIBUTES entry sets. None for entries of another content."""
    return str(json.loads(payload)["clusterVersion"]) if payload.startswith(b'{"clusterVersion"') else None
