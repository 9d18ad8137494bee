"""The start of a left-over volume at position 2, with stand-ins for the clock and for the answers of the others."""

import pytest

from quorate.consensus.members.membership import Member
from quorate.consensus.start.member_list import ReportedMembers
from quorate.discovery.roster import start, volume
from quorate.discovery.roster.census import RosterPeers
from quorate.discovery.roster.rules import Census, Identity
from quorate.node.settings.config import Config
from quorate.wire import system

URLS = [f"http://q-{position}:2380" for position in range(5)]
OLD = [Member(at, (url,)) for at, url in enumerate(URLS)]
REST = {at: ReportedMembers(1, OLD, 0) for at in (3, 4)}  # a majority, together with this volume


class StillWaiting(Exception):
    pass


class Clock:
    now = 0.0

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds
        if self.now > 5 * start.PATIENCE_S:
            raise StillWaiting


@pytest.fixture
def starts(tmp_path, monkeypatch):
    """Whether the member starts while the others give these answers."""
    config = Config(data_dir=str(tmp_path), roster=URLS, initial_advertise_peer_urls=[URLS[2]])
    config.member_path.mkdir()
    monkeypatch.setattr(volume, "has_log", lambda _config: True)
    monkeypatch.setattr(volume, "identity", lambda _config: Identity(cluster_id=1, member_id=2))

    def attempt(running):
        monkeypatch.setattr(system, "clock", Clock())
        monkeypatch.setattr(RosterPeers, "census", lambda _peers: Census(running))
        try:
            return bool(start.settings(config))
        except StillWaiting:
            return False

    return attempt


def test_an_old_majority_waits_while_a_newer_cluster_lacks_a_leader(starts):
    assert not starts(REST | {0: ReportedMembers(2, [], 0)})
    assert starts(REST)


def test_a_volume_that_has_seen_another_cluster_lead_stays_out_until_its_own_has_a_leader(starts):
    assert not starts({0: ReportedMembers(2, [], 7)})
    assert not starts(REST)
    assert starts({3: ReportedMembers(1, OLD, 7)})
