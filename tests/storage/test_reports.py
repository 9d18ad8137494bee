"""When storage reports its position to consensus."""

import pytest

from quorate.storage.reports import REPORT_BYTES, REPORT_ENTRIES, PositionReports
from quorate.wire.messages import APPLIED_AGAIN_S
from tests.storage.ring import Ring, put


def reported(election_timeout_s: float = 1.0) -> PositionReports:
    reports = PositionReports(election_timeout_s)
    assert reports.is_due(10, 5, 0.0, False)
    return reports


@pytest.mark.parametrize(("election_timeout_s", "delay_s"), [(0.2, 0.07), (1.0, 0.15), (50.0, 0.15)])
def test_one_report_covers_the_entries_of_a_short_time(election_timeout_s: float, delay_s: float) -> None:
    reports = reported(election_timeout_s)
    assert not reports.is_due(11, 5, 0.1, False)
    assert not reports.is_due(12, 5, 0.1 + 0.99 * delay_s, False)
    assert reports.is_due(13, 5, 0.1 + 1.01 * delay_s, False)


@pytest.mark.parametrize(
    ("applied_index", "durable_index", "entry_bytes", "is_quiet"),
    [(10 + REPORT_ENTRIES, 5, 0, False), (11, 5, REPORT_BYTES, False), (10, 6, 0, False), (11, 5, 0, True)],
    ids=["many entries", "many bytes", "a checkpoint", "a pause"],
)
def test_a_report_does_not_wait_after(applied_index: int, durable_index: int, entry_bytes: int, is_quiet: bool) -> None:
    reports = reported()
    reports.entry_bytes += entry_bytes
    assert reports.is_due(applied_index, durable_index, 0.001, is_quiet)
    assert not reports.is_due(applied_index + 1, durable_index, 0.002, False)


def test_an_entry_does_not_postpone_the_sign_of_life() -> None:
    reports = reported()
    assert not reports.is_due(11, 5, APPLIED_AGAIN_S - 0.01, False)
    assert reports.is_due(11, 5, APPLIED_AGAIN_S, False)


def test_the_loop_counts_the_bytes_and_waits_for_a_longer_pause(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    position = ring.service._position
    monkeypatch.setattr(position, "is_due", lambda *_: False)
    ring.apply(put(b"a", bytes(1000)))
    assert position.entry_bytes > 1000
    assert 120 == ring.service._patience_ms(flushed=True)
