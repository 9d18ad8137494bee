"""The cached log compared with a plain list, with and without older entries in storage."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from quorate.consensus.raft.log import RaftLog
from quorate.consensus.raft.messages import Entry, EntryKind
from tests.consensus.raft.cores import ListStorage


def make_entries(terms: list[int], first: int = 1) -> list[Entry]:
    return [Entry(first + position, term, EntryKind.BATCH, b"%d" % term) for position, term in enumerate(terms)]


TERMS = st.lists(st.integers(1, 5), min_size=1, max_size=12).map(sorted)


@given(TERMS, st.data())
def test_terms_and_entries_are_equal_in_cache_and_storage(terms: list[int], data: st.DataObject) -> None:
    entries = make_entries(terms)
    cached = data.draw(st.integers(0, len(entries)))
    base = data.draw(st.integers(0, cached))
    storage = ListStorage(entries, base)
    log = RaftLog(storage, cached, storage.term(cached), entries[cached:])
    for index in range(len(entries) + 2):
        known = base <= index <= len(entries)
        assert log.term(index) == (storage.term(index) if known else None)
    first = data.draw(st.integers(base + 1, len(entries) + 1))
    found = log.entries(first, len(entries), 1 << 30)
    assert entries[first - 1 : first - 1 + len(found)] == found
    assert bool(found) == (first <= len(entries))


@given(TERMS, st.integers(0, 14), st.integers(0, 6), st.data())
def test_the_hint_is_the_last_index_of_the_term(terms: list[int], index: int, term: int, data: st.DataObject) -> None:
    entries = make_entries(terms)
    cached = data.draw(st.integers(0, len(entries)))
    storage = ListStorage(entries)
    log = RaftLog(storage, cached, storage.term(cached), entries[cached:])
    candidates = [i for i in range(min(index, len(entries)) + 1) if storage.term(i) <= term]
    assert max(candidates) == log.last_index_within_term(index, term)


@given(TERMS, TERMS, st.integers(1, 10))
def test_new_entries_start_at_the_first_difference(ours: list[int], theirs: list[int], first: int) -> None:
    first = min(first, len(ours) + 1)
    log = RaftLog(None, 0, 0, make_entries(ours))
    offered = make_entries(theirs, first)
    have = {entry.index: entry.term for entry in make_entries(ours)}
    expected = next((p for p, e in enumerate(offered) if have.get(e.index) != e.term), len(offered))
    assert list(log.new_entries(offered)) == offered[expected:]


def test_size_limit_cuts_but_always_gives_one_entry() -> None:
    entries = [Entry(index, 1, EntryKind.BATCH, b"12345") for index in (1, 2, 3)]
    log = RaftLog(None, 0, 0, entries)
    assert len(log.entries(1, 3, 1)) == 1
    assert len(log.entries(1, 3, 10)) == 2
    assert len(log.entries(1, 3, 15)) == 3


def test_compaction_keeps_the_term_before_the_cache() -> None:
    log = RaftLog(None, 0, 0, make_entries([1, 1, 2, 3]))
    log.compact(3)
    assert (log.first_index(), log.term(3), log.term(2), log.last_index) == (4, 2, None, 4)
    log.compact(2)
    assert log.first_index() == 4


def test_restore_drops_all_entries() -> None:
    log = RaftLog(None, 0, 0, make_entries([1, 1]))
    log.restore(9, 4)
    assert (log.first_index(), log.last_index, log.last_term, log.term(9), log.term(2)) == (10, 9, 4, 4, None)


def test_truncation_restores_the_previous_last_term() -> None:
    log = RaftLog(None, 0, 0, make_entries([1, 2, 3]))
    log.truncate(2)
    assert (log.last_index, log.last_term) == (1, 1)
    log.truncate(1)
    assert (log.last_index, log.last_term) == (0, 0)


def test_the_old_log_is_not_read_during_the_write_of_a_snapshot() -> None:
    entries = make_entries([1, 1, 2])
    log = RaftLog(ListStorage(entries), 3, 2, [])
    log.restore(5, 3)
    assert (log.first_index(), log.last_index) == (6, 5)
    assert [log.term(index) for index in range(1, 7)] == [None, None, None, None, 3, None]
