"""A follower paused for 50,000 writes catches up while the others serve: from the log, or with an image of storage.

In the second case the others keep so few log entries that those the follower needs are deleted.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.calls import get
from harness.nodes.cluster import paused, quorate_cluster, restart_service
from harness.nodes.servers import Cluster
from tests.cluster.catching_up import (
    KEYS,
    VALUE,
    WRITES,
    forget,
    forgetful_cluster,
    images_received,
    revision_of,
    same_everywhere,
    write_much,
)
from tests.cluster.watching import Watching, history, within


@pytest.fixture(scope="module")
def forgetful() -> Iterator[Cluster]:
    with forgetful_cluster() as cluster:
        yield cluster


def test_a_paused_follower_gets_50000_missed_writes_from_the_log() -> None:
    with quorate_cluster(3) as cluster:
        leader, follower, _ = cluster.leader_first()
        with paused(follower):
            write_much(leader)
        same_everywhere(cluster)
        assert images_received(follower) == 0


def test_a_follower_gets_an_image_and_its_watchers_miss_no_change(forgetful: Cluster) -> None:
    follower = forgetful.follower()
    ranges = [(b"many/7", b""), (b"many/10", b"many/11"), (b"last", b"")]
    first = revision_of(follower) + 1
    with Watching(follower.endpoint, ranges, first) as watching:
        wait_until(lambda: watching.created == len(ranges), "the watchers are created")
        with paused(follower):
            forget(forgetful, follower)
        same_everywhere(forgetful)
        assert images_received(follower) > 0
        with calling(follower.endpoint) as caller:
            everything = history(caller, first, revision_of(follower))
        expected = [[one for one in everything if within(*range_, one[1])] for range_ in ranges]
        wait_until(
            lambda: [len(seen) for seen in watching.seen] >= [len(seen) for seen in expected],
            f"all changes arrive: {watching.problem}",
        )
        assert (watching.problem, watching.seen) == ("", expected)


def test_a_killed_follower_gets_an_image_too(forgetful: Cluster) -> None:
    follower = forgetful.follower()
    follower.kill()
    forget(forgetful, follower)
    follower.start_and_wait()
    same_everywhere(forgetful)
    assert images_received(follower) > 0
    assert get(follower, b"many/%d" % (KEYS - 1)) == b"%d %s" % (WRITES - 1, VALUE)
    restart_service(follower, "storage")
    same_everywhere(forgetful)
