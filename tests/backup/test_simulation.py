"""The rules of `simulation.py` hold, and find the faults that are planted here."""

from dataclasses import replace

import pytest

from harness import seeds
from quorate.backup.archive import Archive, BadBackupFile, KeyMissing
from quorate.backup.catalog import HistoryCatalog
from quorate.backup.restore import replay
from quorate.backup.shipping import retention, timestamps, writer
from quorate.backup.shipping.duty import Duty, IndexTimes
from tests.backup import simulation
from tests.backup.simulation import Violation, simulate

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", seeds.series(range(4)))
def test_reports_are_true_and_restores_exact_under_all_faults(seed):
    counts = simulate(seed)
    assert counts["restored times"] > 0


def age_is_a_sign_of_life(patch):
    patch.setattr(IndexTimes, "covered_at", lambda self, _index: self.checked_at)


def nobody_takes_over(patch):
    patch.setattr(Duty, "is_due", lambda *_: False)


def only_the_leader_takes_over(patch):
    is_due = Duty.is_due
    patch.setattr(Duty, "is_due", lambda self, now, lag_s, is_leader: is_leader and is_due(self, now, lag_s, True))


def a_stored_piece_proves_the_chain(patch):
    base = Archive.base
    patch.setattr(Archive, "expect", lambda *_: None)
    patch.setattr(Archive, "base", lambda self, head: base(self, replace(head, number=0)))


def a_lagging_member_dates_changes(patch):
    patch.setattr(writer, "UNSEEN_MS", 10**12)


def a_step_of_the_clock_is_not_noticed(patch):
    patch.setattr(timestamps, "STEP_S", 10**12)
    patch.setattr(HistoryCatalog, "is_ambiguous", lambda *_: False)


def the_wall_clock_deletes(patch):
    close_piece = writer.Writer.close_piece

    def by_the_wall_clock(self):
        self._zero_at = self._monotonic() - self._time_ms / 1000
        close_piece(self)

    patch.setattr(writer.Writer, "close_piece", by_the_wall_clock)


def retention_forgets_its_time(patch):
    prune = retention.prune
    patch.setattr(retention, "prune", lambda archive, history, _since, keep: prune(archive, history, 10**15, keep))


def two_moments_are_mixed_silently(patch):
    patch.setattr(replay._Replay, "_doubt", lambda *_: None)


def an_encrypted_history_counts_as_damaged(patch):
    read = Archive.read

    def unlocked(self, name, write):
        try:
            read(self, name, write)
        except KeyMissing as error:
            raise BadBackupFile(name, "is damaged") from error

    patch.setattr(Archive, "read", unlocked)


PLANTED = {  # the fault that shows it, and the rule that finds it
    age_is_a_sign_of_life: (simulation.lagging_shipper, "status"),
    nobody_takes_over: (simulation.cut_off_shipper, "loss"),
    only_the_leader_takes_over: (simulation.failing_target, "loss"),
    a_stored_piece_proves_the_chain: (simulation.deleted_file, "status"),
    a_lagging_member_dates_changes: (simulation.lagging_shipper_alone, "time"),
    a_step_of_the_clock_is_not_noticed: (simulation.wrong_clock, "time"),
    the_wall_clock_deletes: (simulation.wrong_clock, "retention"),
    retention_forgets_its_time: (simulation.handovers, "retention"),
    two_moments_are_mixed_silently: (simulation.killed_shipper, "one moment"),
    an_encrypted_history_counts_as_damaged: (simulation.without_key, "secrecy"),
}


@pytest.mark.parametrize("plant", PLANTED, ids=lambda plant: plant.__name__)
def test_a_planted_fault_is_found(monkeypatch, plant):
    fault, rule = PLANTED[plant]
    plant(monkeypatch)
    with pytest.raises(Violation, match=f"^{rule}: "):  # noqa: PT012 - any of these seeds
        for seed in range(8):
            simulate(seed, 300, [fault])
