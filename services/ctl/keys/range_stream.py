"""`get --stream`: read a range in parts, which saves memory on the server and the connection."""

from __future__ import annotations

import sys
from typing import Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.proto.rpc_pb2 import RangeRequest, RangeResponse, RangeStreamResponse

PATH: Final = "/etcdserverpb.KV/RangeStream"
UNIMPLEMENTED: Final = 12
MISSING: Final = "unknown method"  # occurs in gRPC's error text for an unknown method


async def collect(connection: Connection, request: RangeRequest, timeout_s: float | None) -> RangeResponse:
    """Join the parts to one answer. Servers without this call (before etcd 3.7) get one request for the whole range."""
    whole = RangeResponse()
    try:
        pieces = await connection.download(PATH, request.SerializeToString(), RangeStreamResponse.FromString, timeout_s)
        async for piece in pieces:
            whole.MergeFrom(piece.range_response)
    except EtcdError as error:
        if error.code != UNIMPLEMENTED or MISSING not in error.text:
            raise
        print("the server has no RangeStream (etcd 3.7); reading the range in one answer", file=sys.stderr)
        return await connection.call(methods.RANGE, request)
    return whole
