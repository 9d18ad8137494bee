"""The counts of ended processes stay in the page /metrics."""

import pytest

from quorate.api.calls.node_view import MetricsReport
from quorate.api.metrics.page import Ledger, merge


def report(program: str, start: int, count: int) -> MetricsReport:
    return MetricsReport(
        f"# TYPE calls_total counter\ncalls_total {count}\n# TYPE open gauge\nopen 1\n", program, start
    )


def values(ledger: Ledger, *reports: MetricsReport) -> list[str]:
    return [line for line in merge(reports, ledger).splitlines() if not line.startswith("#")]


@pytest.mark.parametrize("place", ["counters.json", "missing/counters.json"])
def test_a_silent_or_restarted_process_keeps_its_count_but_not_its_gauge(tmp_path, place) -> None:
    ledger = Ledger(tmp_path / place)
    assert ["calls_total 15", "open 2"] == values(ledger, report("api", 1, 5), report("storage", 1, 10))
    assert ["calls_total 16", "open 1"] == values(ledger, report("api", 1, 6))
    assert ["calls_total 46", "open 2"] == values(ledger, report("api", 1, 6), report("storage", 2, 30))


def test_workers_share_the_counts_and_a_late_report_is_not_counted_twice(tmp_path) -> None:
    one, other = Ledger(tmp_path / "counters.json"), Ledger(tmp_path / "counters.json")
    values(one, report("storage", 1, 10))
    assert "calls_total 11" in values(other, report("storage", 2, 1))
    assert "calls_total 11" in values(one, report("storage", 1, 10))


def test_a_file_that_was_cut_is_written_anew(tmp_path) -> None:
    ledger = Ledger(tmp_path / "counters.json")
    values(ledger, report("storage", 1, 10))
    (tmp_path / "counters.json").write_text('{"sto')
    assert "calls_total 11" in values(ledger, report("storage", 2, 1))
