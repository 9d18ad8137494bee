"""Common parts of tests that send the same requests to etcd and Quorate."""

from typing import Final

from google.protobuf.message import Message

from harness.callers.rpc import Caller
from quorate.proto import rpc_pb2 as rpc

SEEDS: Final = range(12)
TTL_SLACK_S: Final = 20  # the servers are asked one after the other


def is_keys_only(request: Message) -> bool:
    """Whether a request has a range of keys only. etcd 3.7 omits their leases; Quorate reports them, as 3.5 does."""
    return "keys_only: true" in str(request)


def clear(caller: Caller) -> None:
    """Remove all keys and leases. The revision continues."""
    caller.unary("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
    for lease in caller.unary("Lease/LeaseLeases", rpc.LeaseLeasesRequest()).leases:
        caller.unary("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease.ID))
