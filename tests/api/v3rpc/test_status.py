"""Status is merged from the answers of storage and consensus."""

import pytest

from quorate.api.calls.identities import Callers
from quorate.api.v3rpc.maintenance import Maintenance
from quorate.proto.rpc_pb2 import StatusResponse
from tests.api.worker import worker


@pytest.mark.parametrize("indexes", [(7, 9), (9, 7)])
async def test_the_applied_index_is_the_newer_one_whichever_answer_comes_last(indexes: tuple[int, int]) -> None:
    """The backup relies on it: after a linearizable read, the index covers every earlier write."""
    async with worker() as door:
        shares = [StatusResponse(raftAppliedIndex=index).SerializeToString() for index in indexes]
        merged = Maintenance(door.ring, "3.7.0", Callers(door.ring))._composed(shares)
        status = StatusResponse.FromString(merged)
        assert 9 == status.raftAppliedIndex == status.raftIndex
