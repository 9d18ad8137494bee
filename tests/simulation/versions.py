"""Installs versions on simulated members, and uses a feature that all have to know."""

from __future__ import annotations

from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.system.world import SECOND
from quorate.api.calls.gate import Gate
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import levels
from quorate.wire.errors import EtcdError
from quorate.wire.messages import Op


def settle(cluster: SimCluster) -> None:
    assert cluster.world.run(cluster.world.now + 60 * SECOND, cluster.has_converged)


def install(cluster: SimCluster, node: SimNode, level: int) -> None:
    """Stop a member and start it with another version."""
    node.switch_off(SECOND)
    node.level = level
    cluster.world.run(cluster.world.now + 2 * SECOND)


def use(cluster: SimCluster, node: SimNode) -> EtcdError | None:
    """Put a key as a call does that needs a new feature. Its error, if any."""
    answers: list[EtcdError | None] = []

    def ask() -> None:
        ring = node.api.ring
        assert ring is not None
        body = rpc.PutRequest(key=b"k", value=b"v").SerializeToString()

        def done(error: EtcdError | None, _body: bytes) -> None:
            answers.append(error)

        Gate(ring).require(levels.V2_STORE, done, None, lambda: ring.add(ring.writes, Op.PUT, body, done))

    node.api.process.at(cluster.world.now, ask)
    assert cluster.world.run(cluster.world.now + 20 * SECOND, lambda: bool(answers))
    return answers[0]


def level_of(node: SimNode) -> int:
    """The level that the log of a member has."""
    assert node.consensus.driver is not None
    return node.consensus.driver.membership.level.number
