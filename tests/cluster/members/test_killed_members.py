"""kill -9 during membership changes and while an image is sent to a follower. After all nodes are restarted, the
cluster continues without an operator, and no acknowledged write is lost.
"""

from __future__ import annotations

import itertools
import random
import threading
import time
from collections.abc import Callable
from dataclasses import replace

import pytest

from harness import seeds
from harness.checking.traffic import traffic
from harness.deadlines import wait_until
from harness.faults.system_calls import Place, killing, needs_strace
from harness.nodes import members, servers
from harness.nodes.servers import Cluster, Node
from tests.cluster.catching_up import forgetful_cluster, images_received, same_everywhere, write_much
from tests.cluster.checked_load import judged, more

pytestmark = pytest.mark.timeout(400)
OPERATIONS_BETWEEN = 60
DELAY_S_MAX = 0.05  # within this time a membership change is proposed, written, sent and committed
KILLED_WITHIN_S = 120.0  # under strace, on a busy machine
IMAGE_WRITES = 12_000
NUMBERS = itertools.count(1)  # of new members

# Steps of a follower's consensus and storage when an image arrives: receive and sync the file, restart the
# membership and the log from it, replace the database.
INSTALLING = (
    *(Place("rename", nth) for nth in (1, 2, 3, 5)),
    *(Place("fsync", nth) for nth in (1, 2, 4, 6, 9)),
    *(Place("unlink", nth) for nth in (2, 4)),
)


def killed_during(change: Callable[[], None], victim: Node, dice: random.Random) -> None:
    """Kill a node soon after the change was requested, restart it, and complete the change."""
    changing = threading.Thread(target=change)
    changing.start()
    time.sleep(dice.random() * DELAY_S_MAX)
    victim.kill()
    victim.start()
    changing.join()


def a_killed(cluster: Cluster, whom: str, newcomer: Node | None = None) -> Node:
    leader = cluster.leader()
    if whom == "newcomer":
        assert newcomer is not None
        return newcomer
    return leader if whom == "leader" else next(n for n in cluster.nodes if n not in (leader, newcomer))


def newcomer(cluster: Cluster) -> Node:
    return servers.newcomer(cluster, f"newcomer{next(NUMBERS)}")


# The next tests share one cluster. Each adds a fourth member, and one leaves again.
@pytest.mark.parametrize("whom", ["leader", "follower"])
@pytest.mark.parametrize("learner", [True, False], ids=["learner", "voter"])
def test_a_member_is_added_although_another_is_killed(three: Cluster, learner: bool, whom: str) -> None:
    seed = seeds.drawn()
    with traffic(three.endpoints) as crowd:
        more(crowd, OPERATIONS_BETWEEN, "before")
        node = newcomer(three)
        victim = a_killed(three, whom)
        by = three.others(victim)[0]
        killed_during(lambda: members.add(by, node.peer_url, learner=learner), victim, random.Random(seed))
        more(crowd, OPERATIONS_BETWEEN, "after the kill")
        three.nodes.append(node)
        node.start()
        if learner:
            members.promote(by, node.peer_url)
        node.wait_ready(members.WITHIN_S)
        more(crowd, OPERATIONS_BETWEEN, "after the kill")
        judged(three, crowd)
    members.shrink(three, node)


@pytest.mark.parametrize("whom", ["leader", "newcomer"])
def test_a_learner_is_promoted_although_a_member_is_killed(three: Cluster, whom: str) -> None:
    seed = seeds.drawn()
    with traffic(three.endpoints) as crowd:
        more(crowd, OPERATIONS_BETWEEN, "before")
        node = newcomer(three)
        members.add(three.nodes[0], node.peer_url, learner=True)
        node.start()
        victim = a_killed(three, whom, node)
        by = three.others(victim)[0]
        three.nodes.append(node)
        killed_during(lambda: members.promote(by, node.peer_url), victim, random.Random(seed))
        node.wait_ready(members.WITHIN_S)
        more(crowd, OPERATIONS_BETWEEN, "after the kill")
        judged(three, crowd)
    members.shrink(three, node)


@pytest.mark.parametrize("whom", ["leader", "follower"])
@pytest.mark.parametrize("removed", ["the killed", "another"])
def test_a_member_is_removed_although_another_is_killed(three: Cluster, removed: str, whom: str) -> None:
    seed = seeds.drawn()
    members.grow(three, three.nodes[0], f"newcomer{next(NUMBERS)}")
    with traffic(three.endpoints) as crowd:
        more(crowd, OPERATIONS_BETWEEN, "before")
        victim = a_killed(three, whom)
        rest = three.others(victim)
        gone, by = (victim, rest[0]) if removed == "the killed" else (rest[1], rest[0])
        crowd.leave(gone.endpoint)
        killed_during(lambda: members.remove(by, gone.peer_url), victim, random.Random(seed))
        gone.wait_ended(members.WITHIN_S)
        three.nodes.remove(gone)
        gone.kill()
        more(crowd, OPERATIONS_BETWEEN, "after the kill")
        judged(three, crowd)


def killed_at(node: Node, place: Place) -> None:
    """Start a node that kills one of its services at a certain point. Then kill the whole node and restart it."""
    product = node.product
    node.product = replace(product, command=tuple(killing(place, *product.command)))
    begins = node.log_path.stat().st_size
    node.start()

    def is_reached_or_past() -> bool:
        return b"terminated by SIGKILL" in node.log_path.read_bytes()[begins:] or images_received(node) > 0

    wait_until(is_reached_or_past, f"{place} is reached, or the image is there", KILLED_WITHIN_S)
    node.kill()
    node.product = product
    node.start_and_wait()


@needs_strace
def test_a_follower_killed_at_any_point_of_a_transfer_gets_its_image() -> None:
    with forgetful_cluster() as cluster:
        follower = cluster.follower()
        others = cluster.others(follower)
        for place in random.Random(seeds.fixed(4)).sample(INSTALLING, 2):
            follower.kill()
            write_much(others[0], IMAGE_WRITES)
            killed_at(follower, place)
            same_everywhere(cluster)
