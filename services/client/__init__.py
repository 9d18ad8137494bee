"""LIBRARY: the Python client for applications; it needs nothing of the server.

    from quorate.client import Client

    with Client("127.0.0.1:2379") as client:
        client.put("greeting", "hello")

`AsyncClient` is the same for asyncio; `Client` runs one in a thread. Both use etcd's gRPC API and work with etcd too.
"""

from quorate.client.aio import AsyncClient
from quorate.client.endpoints import ChannelOptions
from quorate.client.errors import (
    AccessError,
    ClosedError,
    CompactedError,
    ConnectError,
    EndpointError,
    EtcdError,
    ForkedError,
    LateError,
    LeaseExpiredError,
    NoEndpointsError,
    NotLeaderError,
    OutcomeUnknownError,
    RestoredError,
)
from quorate.client.ranges import FROM_KEY, prefix_end
from quorate.client.sync import Client
from quorate.client.tls import TlsFiles
from quorate.client.txn import Txn
from quorate.client.view import Change

__all__ = [
    "FROM_KEY",
    "AccessError",
    "AsyncClient",
    "Change",
    "ChannelOptions",
    "Client",
    "ClosedError",
    "CompactedError",
    "ConnectError",
    "EndpointError",
    "EtcdError",
    "ForkedError",
    "LateError",
    "LeaseExpiredError",
    "NoEndpointsError",
    "NotLeaderError",
    "OutcomeUnknownError",
    "RestoredError",
    "TlsFiles",
    "Txn",
    "prefix_end",
]
