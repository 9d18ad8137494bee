"""The verdicts on etcd's suites, and the export of logs for them."""

import pytest

from harness.upstream import expected
from harness.upstream.__main__ import surprises
from harness.upstream.logged_requests import batches, lines
from harness.upstream.suites import Outcome, outcome_of
from quorate.consensus.raft.messages import Entry, EntryKind
from quorate.wire.messages import Op, Origin, pack_chunk, pack_command


@pytest.mark.parametrize(
    ("verdicts", "outcome"),
    [
        ([], Outcome.FAILED),
        (["PASS: TestA/b"], Outcome.FAILED),
        (["FAIL: TestA", "PASS: TestA/b", "FAIL: TestA/c"], Outcome.FAILED),
        (["PASS: TestA"], Outcome.PASSED),
        (["PASS: TestA", "PASS: TestA/b", "SKIP: TestA/c"], Outcome.PASSED),
        (["SKIP: TestA"], Outcome.SKIPPED),
        (["PASS: TestA", "PASS: TestA/b", "SKIP: TestA/b/c"], Outcome.SKIPPED),
    ],
)
def test_a_test_passes_only_with_a_verdict_and_a_subtest_that_ran(verdicts, outcome) -> None:
    assert outcome == outcome_of("TestA", "".join(f"--- {verdict} (0.1s)\n" for verdict in verdicts))


@pytest.mark.parametrize("outcome", Outcome)
def test_each_outcome_but_the_expected_one_is_reported(outcome) -> None:
    assert bool(surprises({next(iter(expected.FAILURES)): outcome})) == (outcome != Outcome.FAILED)
    assert bool(surprises({"e2e/TestOther": outcome})) == (outcome == Outcome.FAILED)


def test_logs_are_joined_only_if_they_agree_and_have_no_gap() -> None:
    one, two, three = (Entry(index, 1, EntryKind.BATCH, b"%d" % index) for index in (1, 2, 3))
    assert [b"1", b"2", b"3"] == batches([[two, three], [one, two]])
    with pytest.raises(AssertionError, match="differ at index 2"):
        batches([[one, two], [two._replace(payload=b"other")]])
    with pytest.raises(KeyError):
        batches([[one], [three]])


def test_only_changes_are_exported() -> None:
    commands = [pack_command(Op.STAMP, b"\1"), pack_command(Op.PUT, b"\2", b"root"), pack_command(Op.TXN, b"\3")]
    assert ["put 02", "txn 03"] == list(lines(pack_chunk(Origin(1, 1, 0), 1, commands)))
