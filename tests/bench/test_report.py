"""Figures of several rounds become rows with a verdict and a table between markers."""

from pathlib import Path

import pytest

from bench import report
from bench.cases import go_client
from bench.cases.basic import Case, Goal


def a_case(*goals: Goal) -> Case:
    return Case("name", "title", lambda context: {}, goals)


def test_ratio_is_that_of_the_medians_and_the_spread_that_of_the_rounds() -> None:
    case = a_case(Goal("throughput", at_least=0.9))
    pairs: list[report.Pair] = [
        ({"throughput": 10.0}, {"throughput": 10.0}),
        ({"throughput": 10.0}, {"throughput": 20.0}),
        ({"throughput": 1.0}, {"throughput": 9.0}),
    ]
    (row,) = report.rows(case, pairs)
    assert (row.ratio, row.ratio_min, row.ratio_max, row.passed) == (1.0, 1.0, 9.0, True)


def test_own_goal_judges_the_candidate_alone() -> None:
    case = a_case(Goal("bytes", at_most=1000, own=True))
    (row,) = report.rows(case, [({"bytes": 1.0}, {"bytes": 999.0})])
    assert row.passed


def test_a_figure_measured_only_in_the_first_round_counts_once() -> None:
    case = a_case(Goal("loaded", at_most=0.6))
    (row,) = report.rows(case, [({"loaded": 2.0}, {"loaded": 1.0}), ({}, {})])
    assert row.pairs == 1


def test_table_is_replaced_between_its_markers(tmp_path: Path) -> None:
    document = tmp_path / "performance.md"
    document.write_text("before\n<!-- bench:begin -->\nold\n<!-- bench:end -->\nafter\n")
    report.write(document, "bench", "new")
    assert "before\n<!-- bench:begin -->\nnew\n<!-- bench:end -->\nafter\n" == document.read_text()


def test_document_without_markers_gets_them(tmp_path: Path) -> None:
    document = tmp_path / "docs" / "performance.md"
    report.write(document, "bench", "new")
    report.write(document, "bench", "newer")
    assert "# Performance\n\n<!-- bench:begin -->\nnewer\n<!-- bench:end -->\n" == document.read_text()


def test_the_comparison_shows_wins_losses_and_their_mean_without_goals() -> None:
    judged = []
    for case, rate in zip(go_client.GO_CASES, (800.0, 50.0), strict=False):
        judged += report.rows(case, [({"throughput": 100.0, "cpu_s": 2.0}, {"throughput": rate, "cpu_s": 1.0})])
    *_, won, lost, mean = report.comparison(judged, ("etcd", "quorate")).splitlines()
    assert won.endswith("| 100/s | 800/s | 8.00 |  | 0.50 | 8.00 to 8.00 |")
    assert lost.endswith("| 100/s | 50/s | 0.50 |  | 0.50 | 0.50 to 0.50 |")
    assert mean.startswith("| **geometric mean** | | | **2.00** |")


def test_the_last_summary_of_etcds_program_counts_and_failed_calls_are_no_figure() -> None:
    summary = "Summary:\n  Requests/sec:\t{}\n\nLatency distribution:\n  99% in {} secs.\n  99.9% in 9 secs.\n"
    output = summary.format(1, 1) + summary.format("1.5e+03", "2.5e-03")
    assert {"throughput": 1500.0, "p99_ms": 2.5} == go_client.parse(output)
    for wrong in ("", output + "Error distribution:\n  [3]\tetcdserver: too many requests"):
        with pytest.raises(go_client.LoadFailedError):
            go_client.parse(wrong)
