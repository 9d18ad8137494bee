"""Commands before they reach the log: kept in order, limited in size, and rejected if no leader accepts them."""

from itertools import product

import pytest

from quorate.consensus.loop import proposals as under_test
from quorate.consensus.loop.proposals import Proposals
from quorate.consensus.raft.messages import Entry, EntryKind, Refusal
from quorate.wire import errors
from quorate.wire.messages import CHUNK, CHUNK_BYTES_MAX, COMMANDS_MAX, STORAGE_WORKER, Kind, term_mark
from tests.consensus.waiting import Listener, chunk, numbers

TIMEOUT_S = 5.0
FULL = errors.TOO_MANY_REQUESTS.id
LATE = errors.TIMEOUT.id
LOST = errors.TIMEOUT_DUE_TO_LEADER_FAIL.id


class ProposingMember:
    """Proposals of one worker, and a leader whose answers the test sets."""

    def __init__(self) -> None:
        self.proposals = Proposals(TIMEOUT_S, 100, self.propose)
        self.worker = Listener()
        self.refusal: Refusal | None = None
        self.entries: list[tuple[int, list[int]]] = []  # (reference, chunks)
        self.term = 1
        self.now = 0.0
        self.wanted: dict[bytes, bytes] = {}  # the worker's answers, by the header in the question

    def propose(self, payload: bytes, ref: int) -> Refusal | None:
        if self.refusal is None:
            self.entries.append((ref, numbers(payload)))
        return self.refusal

    def add(self, *chunks: bytes) -> None:
        for one in chunks:
            self.wanted[one[: CHUNK.size]] = one
            self.proposals.add(self.worker.channel, one, self.now)

    def give_up(self, number: int) -> None:
        self.wanted[chunk(number)[: CHUNK.size]] = chunk(number, commands=0)

    def turn(self, is_sole_voter: bool = False) -> None:
        self.proposals.propose_open(self.term, self.now, is_sole_voter)

    def write(self, *chunk_numbers: int) -> None:
        """Propose each chunk in a turn of its own."""
        for number in chunk_numbers:
            self.add(chunk(number))
            self.turn()

    def ask(self) -> None:
        self.proposals.propose_held(self.term, self.now, False)

    def answer(self) -> None:
        for kind, header in self.worker.sent:
            if kind == Kind.WANTED:
                self.proposals.renew(self.wanted[header], self.now)
        self.worker.sent = [message for message in self.worker.sent if message[0] != Kind.WANTED]
        self.turn()

    def find_leader(self) -> None:
        self.refusal = None
        self.ask()
        self.answer()

    def commit(self, index: int, term: int, *chunks: bytes) -> None:
        self.term = max(self.term, term)
        self.proposals.settle([Entry(index, term, EntryKind.BATCH, b"".join(chunks))])

    @property
    def proposed(self) -> list[list[int]]:
        return [chunks for _, chunks in self.entries]


@pytest.fixture
def member() -> ProposingMember:
    return ProposingMember()


def test_all_chunks_of_one_turn_become_one_entry(member: ProposingMember) -> None:
    member.add(chunk(1), chunk(2))
    member.turn()
    member.turn()
    member.write(3)
    assert member.proposed == [[1, 2], [3]]
    assert member.entries[0][0] == 101


def test_an_entry_has_the_same_limits_as_a_chunk(member: ProposingMember) -> None:
    member.add(chunk(1, COMMANDS_MAX - 1), chunk(2), chunk(3))
    member.turn()
    member.add(chunk(4, size=CHUNK_BYTES_MAX - 100), chunk(5, size=100), chunk(6))
    member.turn()
    assert member.proposed == [[1, 2], [3], [4], [5, 6]]


@pytest.mark.parametrize("refusal", [Refusal.NO_LEADER, Refusal.TRANSFERRING, Refusal.NOT_LEADER])
def test_without_a_leader_chunks_wait_in_order(member: ProposingMember, refusal: Refusal) -> None:
    member.refusal = refusal
    member.add(chunk(1), chunk(2))
    member.turn()
    assert member.proposals.waiting == 2
    member.refusal = None
    member.write(3)
    assert member.proposed == []
    member.find_leader()
    assert member.proposed == [[1, 2, 3]]
    assert member.proposals.waiting == 0
    assert member.worker.sent == []


def test_an_overloaded_leader_refuses_at_once(member: ProposingMember) -> None:
    member.refusal = Refusal.OVERLOADED
    member.add(chunk(1), chunk(2))
    member.turn()
    assert member.worker.refused() == [(1, FULL), (2, FULL)]
    member.find_leader()
    assert member.proposed == []


@pytest.mark.parametrize("ended_by", ["a leader", "time"])
def test_only_chunks_that_still_wait_count_towards_the_limit(member, monkeypatch, ended_by):
    monkeypatch.setattr(under_test, "HELD_BYTES_MAX", 2 * len(chunk(1)))
    for _ in range(2):
        member.worker.sent.clear()
        member.refusal = Refusal.NO_LEADER
        member.add(chunk(1), chunk(2), chunk(3))
        member.turn()
        assert member.worker.refused() == [(3, FULL)]
        if ended_by == "time":
            member.proposals.expire(TIMEOUT_S + 1)
        member.find_leader()
    assert member.proposed == ([[1, 2]] * 2 if ended_by == "a leader" else [])


def test_expired_chunks_are_rejected_and_never_proposed(member: ProposingMember) -> None:
    member.refusal = Refusal.NO_LEADER
    member.add(chunk(1))
    member.now = 3.0
    member.write(2)
    member.proposals.expire(TIMEOUT_S)
    assert member.worker.refused() == []
    member.proposals.expire(TIMEOUT_S + 1)
    assert member.worker.refused() == [(1, LATE)]
    member.find_leader()
    assert member.proposed == [[2]]


@pytest.mark.parametrize(("refusal", "told"), [(Refusal.OVERLOADED, [(1, FULL), (2, FULL)]), (Refusal.NOT_LEADER, [])])
def test_a_leader_elsewhere_may_refuse_an_entry_later(member, refusal, told):
    member.add(chunk(1), chunk(2))
    member.turn()
    ((ref, _),) = member.entries
    for _ in range(2):
        member.proposals.refused(ref, refusal)
    assert member.worker.refused() == told
    member.find_leader()
    assert member.proposed[1:] == ([] if told else [[1, 2]])


def test_a_refusal_of_an_unknown_or_old_entry_changes_nothing(member: ProposingMember) -> None:
    member.add(chunk(1))
    member.turn(is_sole_voter=True)
    member.proposals.refused(member.entries[0][0], Refusal.OVERLOADED)
    member.write(2)
    member.proposals.expire(TIMEOUT_S + 1)
    member.proposals.refused(member.entries[1][0], Refusal.OVERLOADED)
    assert member.worker.sent == []


def test_the_memory_of_sent_entries_is_limited(member: ProposingMember, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(under_test, "SENT_BYTES_MAX", 2 * len(chunk(1)))
    member.write(1, 2, 3)
    for ref, _ in member.entries:
        member.proposals.refused(ref, Refusal.OVERLOADED)
    assert member.worker.refused() == [(2, FULL), (3, FULL)]


def test_new_chunks_are_rejected_without_disk_space(member: ProposingMember) -> None:
    member.add(chunk(1))
    member.proposals.refuse_open(errors.NO_SPACE)
    member.turn()
    assert member.worker.refused() == [(1, errors.NO_SPACE.id)]
    assert member.proposed == []


def test_entries_that_were_lost_with_their_leader_are_proposed_again_in_order(member: ProposingMember) -> None:
    member.commit(1, 1)
    member.write(1, 2, 3)
    member.commit(2, 1, chunk(1))
    member.commit(3, 2)
    member.find_leader()
    assert member.proposed == [[1], [2], [3], [2, 3]]
    member.commit(4, 2, chunk(2), chunk(3))
    member.commit(5, 3)
    assert member.proposals.waiting == 0


def test_an_entry_that_the_next_leader_has_is_not_proposed_again(member: ProposingMember) -> None:
    member.commit(1, 1)
    member.write(1)
    member.proposals.settle([Entry(2, 1, EntryKind.BATCH, chunk(1)), Entry(3, 2, EntryKind.NOOP, b"")])
    assert member.proposals.waiting == 0


def test_nothing_is_proposed_again_after_a_snapshot(member: ProposingMember) -> None:
    """It replaced entries that may have contained the chunk."""
    member.commit(1, 1)
    member.write(1)
    member.commit(90, 2)
    assert member.proposals.waiting == 0


def test_entries_handed_out_again_change_nothing(member: ProposingMember) -> None:
    """Storage restarted and gets old entries a second time."""
    member.commit(1, 1)
    member.commit(2, 2)
    member.write(1)
    member.commit(1, 1)
    assert member.proposals.waiting == 0
    member.commit(3, 3)
    assert member.proposals.waiting == 1


def test_expired_entries_are_not_proposed_again(member: ProposingMember) -> None:
    member.commit(1, 1)
    member.write(1)
    member.proposals.expire(TIMEOUT_S + 1)
    member.commit(2, 2)
    assert member.proposals.waiting == 0
    assert member.worker.sent == []


def delay(member: ProposingMember, reason: str) -> None:
    """Make chunks 1 and 2 wait."""
    member.commit(1, 1)
    member.refusal = Refusal.NO_LEADER if reason == "no leader" else None
    member.write(1, 2)
    if reason == "lost":
        member.commit(2, 2)
    elif reason == "refused":
        for ref, _ in member.entries:
            member.proposals.refused(ref, Refusal.TRANSFERRING)
    member.entries.clear()
    member.now += 1


REASONS = ("no leader", "lost", "refused")


@pytest.mark.parametrize("reason", REASONS)
def test_a_chunk_that_waited_is_dropped_if_its_clients_gave_up(member: ProposingMember, reason: str) -> None:
    delay(member, reason)
    member.give_up(1)
    member.find_leader()
    assert member.proposed == [[2]]
    assert member.proposals.waiting == 0


@pytest.mark.parametrize("reason", REASONS)
def test_a_worker_that_does_not_answer_loses_its_chunks_and_delays_others_briefly(member, reason):
    delay(member, reason)
    member.refusal = None
    member.ask()
    member.now += under_test.ANSWER_S + 0.1
    member.write(3)
    assert member.proposed == []
    member.proposals.expire(member.now)
    member.ask()
    assert member.worker.refused() == [(1, LATE), (2, LATE)]
    assert member.proposed == [[3]]


def test_an_answer_counts_only_for_a_moment(member: ProposingMember) -> None:
    delay(member, "no leader")
    member.ask()
    member.answer()
    member.now += 1
    member.give_up(1)
    member.find_leader()
    assert member.proposed == [[2]]


def test_a_new_chunk_waits_until_the_entries_of_the_last_term_are_decided(member: ProposingMember) -> None:
    member.commit(1, 1)
    member.write(1)
    member.term = 2
    member.write(2)
    member.find_leader()
    assert member.proposed == [[1]]
    member.commit(2, 2)
    member.find_leader()
    assert member.proposed == [[1], [1, 2]]


@pytest.mark.parametrize("fates", list(product(("committed", "refused", "lost"), repeat=3)), ids=" ".join)
def test_no_repeated_chunk_passes_a_newer_one(member: ProposingMember, fates: tuple[str, ...]) -> None:
    """Each chunk ends in the log or is refused, whatever happened to its first entry and to those of the others."""
    member.commit(1, 1)
    member.write(1, 2, 3)
    log: list[int] = []
    for (ref, (number,)), fate in zip(list(member.entries), fates, strict=True):
        if fate == "committed":
            log.append(number)
            member.commit(len(log) + 1, 1, chunk(number))
        elif fate == "refused":
            member.proposals.refused(ref, Refusal.TRANSFERRING)
        member.find_leader()
    before_the_election = len(member.entries)
    member.commit(len(log) + 2, 2)
    member.find_leader()
    repeated = [number for chunks in member.proposed[before_the_election:] for number in chunks]
    newest = max(log, default=0)
    assert repeated == list(range(newest + 1, 4))
    assert sorted(member.worker.refused()) == [(number, LOST) for number in range(1, newest) if number not in log]


@pytest.mark.parametrize(("bound", "term", "goes_on"), [(1, 1, True), (1, 2, False), (0, 2, True)])
def test_a_decision_of_a_leaders_storage_holds_only_in_its_term(member, bound, term, goes_on):
    """A new leader gives each lease its whole time again, so an older decision to expire it is void."""
    number = term_mark(bound) | 1
    member.refusal = Refusal.TRANSFERRING
    member.proposals.add_of_storage(member.worker.channel, chunk(number, worker=STORAGE_WORKER), 0.0)
    member.turn()
    member.term, member.now, member.refusal = term, 1.0, None
    member.ask()
    assert member.proposed == [[number]] * goes_on
    assert member.proposals.waiting == 0


def test_a_chunk_that_waited_in_the_socket_is_proposed_only_if_it_is_still_wanted(member: ProposingMember) -> None:
    for number in (1, 2):
        member.wanted[chunk(number)[: CHUNK.size]] = chunk(number)
        member.proposals.add_delayed(member.worker.channel, chunk(number), member.now)
    member.write(3)
    assert [] == member.entries
    member.give_up(1)
    member.answer()
    assert [[2, 3]] == member.proposed
