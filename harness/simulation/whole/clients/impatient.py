"""A client that gives its writes up quickly, for the rules of `harness.checking.abandoned`."""

from __future__ import annotations

from contextlib import suppress

from harness.checking.abandoned import CONFIRM_S, Abandoned
from harness.checking.history import Fate, Kind, Operation
from harness.simulation.whole.clients.callers import Keys
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.system.world import SECOND
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import ClusterOp


class Impatient(Keys):
    """Puts with little patience. After each failure it asks the member for its term."""

    KINDS = (Kind.PUT,)
    PATIENCE = (SECOND // 20, SECOND // 5, SECOND // 2)

    def failed(self, operation: Operation, node: SimNode) -> None:
        if operation.fate is Fate.UNKNOWN:
            self._ask_term(node, operation.value, 2)

    def _ask_term(self, node: SimNode, value: bytes, times: int) -> None:
        def answered(error: EtcdError | None, body: bytes) -> None:
            if error is not None:
                return
            if times > 1:
                self.world.after(int(CONFIRM_S * SECOND), self._ask_term, node, value, times - 1)
            else:
                self.histories.abandoned.append(Abandoned(value, rpc.StatusResponse.FromString(body).raftTerm))

        def ask() -> None:
            assert node.api.ring is not None
            with suppress(CallFailed):
                node.api.ring.call(ClusterOp.STATUS, b"", answered)

        if node.api.is_open:
            node.api.process.at(self.world.now, ask)
