"""The cached log compared with a plain list, and the entries that a completed disk write makes durable."""

from hypothesis import given
from hypothesis import strategies as st

from quorate.consensus.raft.durability import Durability
from quorate.consensus.raft.log import RaftLog
from quorate.consensus.raft.messages import Entry, EntryKind, TimeoutNow
from tests.consensus.raft.cores import ListStorage, entries_of

MESSAGE = TimeoutNow(1, 2, 3)


TERMS = st.lists(st.integers(1, 5), min_size=1, max_size=12).map(sorted)


@given(TERMS, st.data())
def test_terms_and_entries_are_equal_in_cache_and_storage(terms: list[int], data: st.DataObject) -> None:
    entries = entries_of(terms)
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
    entries = entries_of(terms)
    cached = data.draw(st.integers(0, len(entries)))
    storage = ListStorage(entries)
    log = RaftLog(storage, cached, storage.term(cached), entries[cached:])
    candidates = [i for i in range(min(index, len(entries)) + 1) if storage.term(i) <= term]
    assert max(candidates) == log.last_index_within_term(index, term)


@given(TERMS, TERMS, st.integers(1, 10))
def test_new_entries_start_at_the_first_difference(ours: list[int], theirs: list[int], first: int) -> None:
    first = min(first, len(ours) + 1)
    log = RaftLog(None, 0, 0, entries_of(ours))
    offered = entries_of(theirs, first)
    have = {entry.index: entry.term for entry in entries_of(ours)}
    expected = next((p for p, e in enumerate(offered) if have.get(e.index) != e.term), len(offered))
    assert list(log.new_entries(offered)) == offered[expected:]


def test_size_limit_cuts_but_always_gives_one_entry() -> None:
    entries = [Entry(index, 1, EntryKind.BATCH, b"12345") for index in (1, 2, 3)]
    log = RaftLog(None, 0, 0, entries)
    assert len(log.entries(1, 3, 1)) == 1
    assert len(log.entries(1, 3, 10)) == 2
    assert len(log.entries(1, 3, 15)) == 3


def test_compaction_keeps_the_term_before_the_cache() -> None:
    log = RaftLog(None, 0, 0, entries_of([1, 1, 2, 3]))
    log.compact(3)
    assert (log.first_index(), log.term(3), log.term(2), log.last_index) == (4, 2, None, 4)
    log.compact(2)
    assert log.first_index() == 4


def test_restore_drops_all_entries() -> None:
    log = RaftLog(None, 0, 0, entries_of([1, 1]))
    log.restore(9, 4)
    assert (log.first_index(), log.last_index, log.last_term, log.term(9), log.term(2)) == (10, 9, 4, 4, None)


def test_truncation_restores_the_previous_last_term() -> None:
    log = RaftLog(None, 0, 0, entries_of([1, 2, 3]))
    log.truncate(2)
    assert (log.last_index, log.last_term) == (1, 1)
    log.truncate(1)
    assert (log.last_index, log.last_term) == (0, 0)


def test_the_old_log_is_not_read_during_the_write_of_a_snapshot() -> None:
    entries = entries_of([1, 1, 2])
    log = RaftLog(ListStorage(entries), 3, 2, [])
    log.restore(5, 3)
    assert (log.first_index(), log.last_index) == (6, 5)
    assert [log.term(index) for index in range(1, 7)] == [None, None, None, None, 3, None]


def test_acknowledged_writes_are_stable() -> None:
    durability = Durability(term=1, vote=0, last_index=4)
    first = durability.write(5, 1, 0)
    second = durability.write(7, 2, 3)
    durability.persisted(first)
    assert (durability.stable_index, durability.term) == (5, 1)
    durability.persisted(second)
    assert (durability.stable_index, durability.term, durability.vote) == (7, 2, 3)


def test_one_acknowledgement_covers_all_writes_before_it() -> None:
    durability = Durability(1, 0, 0)
    durability.write(1, 1, 0)
    durability.persisted(durability.write(2, 1, 0))
    assert durability.stable_index == 2
    assert durability.is_idle()


def test_an_old_acknowledgement_does_not_cover_a_replaced_entry() -> None:
    durability = Durability(1, 0, 1)
    old = durability.write(2, 1, 0)
    durability.truncate(2)
    new = durability.write(2, 2, 0)
    durability.persisted(old)
    assert durability.stable_index == 1
    durability.persisted(new)
    assert durability.stable_index == 2


def test_an_entry_that_is_written_again_needs_a_new_acknowledgement() -> None:
    durability = Durability(1, 0, 1)
    first = durability.write(2, 1, 0)
    durability.truncate(2)
    between = durability.write(2, 2, 0)
    durability.truncate(2)
    again = durability.write(2, 3, 0)
    for number, stable in ((first, 1), (between, 1), (again, 2)):
        durability.persisted(number)
        assert stable == durability.stable_index


def test_truncation_makes_entries_unstable() -> None:
    durability = Durability(1, 0, 5)
    durability.truncate(3)
    assert (durability.stable_index, durability.written_index) == (2, 2)


def test_snapshot_is_stable_when_its_write_is() -> None:
    durability = Durability(1, 0, 5)
    pending = durability.write(6, 1, 0)
    durability.restore(9)
    snapshot = durability.write(9, 1, 0)
    durability.persisted(pending)
    assert durability.stable_index == 0
    durability.persisted(snapshot)
    assert durability.stable_index == 9


def test_a_held_message_causes_a_write_and_leaves_after_it() -> None:
    durability = Durability(1, 0, 0)
    earlier = durability.write(1, 1, 0)
    durability.hold(MESSAGE)
    assert durability.must_write()
    assert durability.persisted(earlier) == []
    number = durability.write(1, 1, 0)
    assert not durability.must_write()
    assert durability.persisted(number) == [MESSAGE]
