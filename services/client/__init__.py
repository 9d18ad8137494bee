"""LIBRARY: the Python client for applications; it needs nothing of the server.

    from quorate.client import Client

    with Client("127.0.0.1:2379") as client:
        client.put("greeting", "hello")

`AsyncClient` is the same for asyncio; `Client` runs one in a thread. Both use etcd's gRPC API and work with etcd too.
"""

from importlib import import_module
from typing import TYPE_CHECKING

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
from quorate.client.tls import TlsFiles

if TYPE_CHECKING:
    from quorate.client.aio import AsyncClient
    from quorate.client.sync import Client
    from quorate.client.txn import Txn
    from quorate.client.view import Change
else:

    def __getattr__(name):
        """Import the clients and the submodules at their first use: a command that makes one call needs few of them."""
        home = {"AsyncClient": "aio", "Client": "sync", "Txn": "txn", "Change": "view"}.get(name)
        path = f"{__name__}.{home or name}"
        try:
            module = import_module(path)
        except ModuleNotFoundError as error:
            if error.name != path:
                raise
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}") from None
        return getattr(module, name) if home else module

    def __dir__():
        return sorted({*globals(), *__all__})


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
