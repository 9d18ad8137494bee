"""The times and revisions of automatic compactions, on a simulated clock."""

import pytest

from quorate.storage.mvcc.auto_compaction import ByRevisions, Periodic, Policy, policy

MINUTE = 60
HOUR = 3600


class GrowingStore:
    """A store that grows by one revision a second and is compacted by the policy."""

    def __init__(self, chosen: Policy) -> None:
        self.policy = chosen
        self.now = 0
        self.compact_revision = -1
        self.compactions: list[tuple[int, int]] = []  # (second, revision)

    def run(self, until: int, *, is_leader: bool = True, grows: bool = True, heard: bool = True) -> None:
        while self.now < until:
            self.now += 1
            revision = self.now if grows else 1000
            target = self.policy.due(self.now, revision, self.compact_revision, is_leader)
            if target:
                self.compactions.append((self.now, target))
                if heard:
                    self.compact_revision = target


def test_periodic_keeps_the_time_and_compacts_once_an_hour_at_most() -> None:
    store = GrowingStore(Periodic(5 * HOUR, 0))
    store.run(8 * HOUR + 30 * MINUTE)
    times = [second for second, _ in store.compactions]
    assert 4 == len(times)
    assert all(abs(second - wanted * HOUR) <= 7 * MINUTE for second, wanted in zip(times, (5, 6, 7, 8), strict=True))
    assert all(0 <= second - revision - 5 * HOUR <= 7 * MINUTE for second, revision in store.compactions)


def test_periodic_with_a_short_time_compacts_as_often_as_that() -> None:
    store = GrowingStore(Periodic(10 * MINUTE, 0))
    store.run(HOUR)
    assert 5 <= len(store.compactions) <= 6
    assert all(0 <= second - revision - 10 * MINUTE <= 2 * MINUTE for second, revision in store.compactions)


def test_only_the_leader_compacts_and_a_new_one_knows_the_history() -> None:
    store = GrowingStore(Periodic(HOUR, 0))
    store.run(2 * HOUR, is_leader=False)
    assert not store.compactions
    store.run(2 * HOUR + 7 * MINUTE)
    ((second, revision),) = store.compactions
    assert 0 <= second - revision - HOUR <= 7 * MINUTE


@pytest.mark.parametrize("chosen", [Periodic(HOUR, 0), ByRevisions(10, 0)])
def test_a_store_that_does_not_change_is_compacted_once(chosen: Policy) -> None:
    store = GrowingStore(chosen)
    store.run(9 * HOUR, grows=False)
    assert 1 == len(store.compactions)


def test_a_lost_proposal_is_repeated() -> None:
    store = GrowingStore(ByRevisions(10, 0))
    store.run(11 * MINUTE, heard=False)
    assert [(300, 290), (600, 590)] == store.compactions


def test_revision_mode_keeps_a_number_and_checks_every_five_minutes() -> None:
    store = GrowingStore(ByRevisions(100, 0))
    store.run(17 * MINUTE)
    assert [(300, 200), (600, 500), (900, 800)] == store.compactions
    store = GrowingStore(ByRevisions(1000, 0))
    store.run(17 * MINUTE)
    assert not store.compactions


@pytest.mark.parametrize(
    ("mode", "retention", "first"),
    [
        ("periodic", "0", 0),
        ("revision", "0", 0),
        ("periodic", "1", HOUR),
        ("periodic", "30m", 1800),
        ("revision", "5", 300),
    ],
)
def test_settings_are_read_as_etcd_reads_them(mode: str, retention: str, first: int) -> None:
    store = GrowingStore(policy(mode, retention, 0))
    store.run(2 * HOUR)
    if first:
        assert 0 <= store.compactions[0][0] - first <= 7 * MINUTE
    else:
        assert not store.compactions
