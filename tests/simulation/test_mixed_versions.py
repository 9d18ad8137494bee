"""Members of version 0.1.0 and of this one in a simulated cluster: new features wait until all members know them."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from harness.simulation.whole.cluster import SimCluster, simulated
from harness.simulation.whole.faults.operators import USED
from harness.simulation.whole.node import OLD, SimNode
from harness.simulation.whole.plan import draw, with_versions
from harness.simulation.whole.run import run
from harness.simulation.whole.system.world import SECOND
from quorate.api.calls.gate import Gate
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors, levels
from quorate.wire.errors import EtcdError
from quorate.wire.messages import Op

UPGRADE = 2  # a seed whose members all have the new version before the first use
TOO_OLD = "quorate: member {} is too old for this call: upgrade to 0.2.0 or newer"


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


@contextmanager
def old_cluster(**knobs: object) -> Iterator[SimCluster]:
    """Three members of version 0.1.0, without faults."""
    plan = draw(6, length=8 * SECOND).without(nodes=3, faults=(), visitors=(), users="", weather={})
    with simulated(plan.without(knobs={**plan.knobs, **knobs})) as whole:
        for node in whole.nodes:
            node.level = OLD
        whole.start()
        settle(whole)
        yield whole


@pytest.fixture
def cluster() -> Iterator[SimCluster]:
    with old_cluster() as whole:
        yield whole


@pytest.fixture
def recording() -> Iterator[SimCluster]:
    with old_cluster(record_changes=True) as whole:
        yield whole


def test_the_level_rises_when_the_last_member_is_upgraded_and_used(cluster: SimCluster) -> None:
    first, second, third = cluster.nodes
    for node, behind in ((first, second), (second, third)):
        install(cluster, node, levels.KNOWN)
        settle(cluster)
        error = use(cluster, node)
        assert errors.TOO_OLD_MEMBER.code == error.code, error
        assert behind.name in error.text
    assert TOO_OLD.format(third.name) == error.text
    install(cluster, third, levels.KNOWN)
    settle(cluster)
    assert [0, 0, 0] == [level_of(node) for node in cluster.nodes]  # not before the first use
    assert use(cluster, second) is None
    settle(cluster)
    assert [1, 1, 1] == [level_of(node) for node in cluster.nodes]
    for node in cluster.nodes:
        assert node.api.ring is not None
        assert Gate(node.api.ring).allows(levels.V2_STORE)
        assert node.storage.state is not None
        node.storage.state.commit()
        assert (6,) == node.storage.state.database.connection.execute("PRAGMA user_version").fetchone()
    cluster.check_replicas()


def test_a_member_that_was_downgraded_or_is_away_prevents_the_first_use(cluster: SimCluster) -> None:
    for node in cluster.nodes:
        install(cluster, node, levels.KNOWN)
        settle(cluster)
    first, _second, third = cluster.nodes
    install(cluster, third, OLD)
    settle(cluster)
    assert errors.TOO_OLD_MEMBER.with_text(TOO_OLD.format(third.name)) == use(cluster, first)
    third.switch_off(10 * SECOND)
    assert "not connected" in use(cluster, first).text
    assert 0 == level_of(first)
    cluster.world.run(cluster.world.now + 11 * SECOND)
    settle(cluster)


def test_a_member_that_is_downgraded_after_the_first_use_stops_and_can_be_upgraded_again(cluster: SimCluster) -> None:
    for node in cluster.nodes:
        install(cluster, node, levels.KNOWN)
        settle(cluster)
    first, _second, third = cluster.nodes
    assert use(cluster, first) is None
    install(cluster, third, OLD)
    assert "features of Quorate 0.2.0" in cluster.refusals[0]
    assert use(cluster, first) is None
    assert levels.KNOWN == third.level  # the simulated operator has done as the sentence says
    settle(cluster)
    cluster.check_replicas()


def test_an_upgrade_under_faults_loses_nothing() -> None:
    plan = draw(UPGRADE, kinds=("kill consensus", "crash a node", "partition", "leader transfer"), length=20 * SECOND)
    outcome = run(with_versions(plan.without(nodes=3), share=1.0))
    assert "" == outcome.violation
    assert outcome.faults[USED]


def test_recording_begins_with_the_last_upgraded_member(recording: SimCluster) -> None:
    """All members record the same about who changed a key and when."""
    for node in recording.nodes:
        assert [0, 0, 0] == [level_of(each) for each in recording.nodes]
        install(recording, node, levels.KNOWN)
        settle(recording)
    end = recording.world.now + 60 * SECOND
    assert recording.world.run(end, lambda: all(level_of(node) for node in recording.nodes))
    rings = [node.api.ring for node in recording.nodes]
    assert recording.world.run(end, lambda: all(ring is not None and ring.writes.stamp is not None for ring in rings))
    began = recording.world.now // SECOND
    for node in recording.nodes:
        assert use(recording, node) is None
    settle(recording)
    recording.check_replicas()
    for node in recording.nodes:
        assert node.storage.state is not None
        store = node.storage.state.store
        assert began <= store.moments.at(store.revision).unix_s <= recording.world.now // SECOND
