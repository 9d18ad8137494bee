"""Trees, searches, histories and sums, each compared with a simple twin, also for callers who may read only a part."""

from random import Random
from typing import Any

import pytest

from harness import seeds
from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.db.schema import DamagedDatabase
from quorate.storage.explore import search
from quorate.wire import errors
from tests.refusals import fails
from tests.storage.explore.requests import ask, grant
from tests.storage.member import Member


def tree(member: Member, prefix: bytes = b"", identity: bytes = b"", **options: Any) -> list[tuple[bytes, int, int]]:
    found, start = [], b""
    while True:
        question = explore.Tree(prefix=prefix, delimiter=b"/", start=start, **options)
        answer = ask(member, identity, tree=question)
        found += [(child.path, child.keys, child.deleted) for child in answer.children]
        start = answer.next
        if not start:
            return found


def test_a_tree_has_folders_with_exact_counts(member: Member) -> None:
    for key in (b"a", b"a/1", b"a/2", b"b/x/1", b"b/y/1", b"c/d/e/1", b"c/d/e/2"):
        member.put(key)
    assert tree(member) == [(b"a", 1, 0), (b"a/", 2, 0), (b"b/", 2, 0), (b"c/d/e/", 2, 0)]
    assert tree(member, b"b/") == [(b"b/x/", 1, 0), (b"b/y/", 1, 0)]


def test_a_tree_shows_deleted_keys_until_compaction(member: Member) -> None:
    member.put(b"a/1")
    member.put(b"a/2")
    member.delete(b"a/1")
    assert tree(member) == [(b"a/", 1, 0)]
    assert tree(member, deleted=True) == [(b"a/", 1, 1)]
    assert tree(member, b"a/", deleted=True) == [(b"a/1", 0, 1), (b"a/2", 1, 0)]
    member.put(b"a/2")
    member.compact(member.state.store.revision, physical=True)
    assert tree(member, deleted=True) == [(b"a/", 1, 0)]


def test_a_tree_agrees_with_counting(member: Member) -> None:
    seed = seeds.fixed(18)
    random = Random(seed)
    keys = {
        b"/".join(random.choice((b"a", b"b", b"\xff", b"")) for _ in range(random.randint(1, 4))) for _ in range(99)
    }
    keys.discard(b"")
    for key in keys:
        member.put(key)
    for prefix in (b"", b"a", b"a/", b"b/a/", b"\xff/"):
        counts: dict[bytes, int] = {}
        for key in keys:
            if key.startswith(prefix):
                cut = key.find(b"/", len(prefix))
                name = key if cut < 0 else key[: cut + 1]
                counts[name] = counts.get(name, 0) + 1
        found = tree(member, prefix, limit=3)
        assert [count for _, count in sorted(counts.items())] == [keys for _, keys, _ in found], (seed, prefix)


@pytest.mark.parametrize("seed", range(3))
def test_a_tree_of_a_recent_revision_is_the_tree_of_that_time(seed: int, member: Member) -> None:
    random = Random(seed)
    trees = {}
    for _ in range(300):
        key = b"/".join(random.choice((b"a", b"b", b"c")) for _ in range(random.randint(1, 4)))
        member.delete(key) if random.random() < 0.4 else member.put(key)
        trees[member.state.store.revision] = [tree(member, prefix) for prefix in (b"", b"a/")]
    for revision in random.sample(sorted(trees), 40):
        for prefix, wanted in zip((b"", b"a/"), trees[revision], strict=True):
            found: list[tuple[bytes, int, int]] = []
            question = explore.Tree(prefix=prefix, delimiter=b"/", limit=2)
            while not found or question.start:
                answer = ask(member, past_tree=explore.PastTree(tree=question, revision=revision))
                found += [(child.path, child.keys, 0) for child in answer.children]
                question.start = answer.next
                if not found:
                    break
            assert found == wanted, (seed, revision, prefix)
            assert answer.total == sum(keys for _, keys, _ in wanted)


def test_a_tree_of_a_distant_revision_is_left_to_others(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.storage.explore.tree.CHANGES_MAX", 3)
    for _ in range(5):
        member.put(b"a")
    question = explore.Tree(delimiter=b"/")
    assert ask(member, past_tree=explore.PastTree(tree=question, revision=2)).interrupted
    assert [child.keys for child in ask(member, past_tree=explore.PastTree(tree=question, revision=4)).children] == [1]


def test_a_search_needs_every_word_and_can_be_continued(member: Member) -> None:
    for number in range(20000):
        member.put(b"/app/%d/%s" % (number, b"Nginx-prod" if number % 4000 == 7 else b"other"))
    found, start, rounds = [], b"", 0
    while True:
        answer = ask(member, find=explore.Find(words=[b"prod", b"nginx"], start=start))
        found += [child.path for child in answer.children]
        rounds += 1
        start = answer.next
        if not start:
            break
    assert sorted(found) == sorted(b"/app/%d/Nginx-prod" % number for number in range(7, 20000, 4000))
    assert (rounds, answer.total) == (11, 20000)


def test_values_are_searched_in_their_present_versions(member: Member) -> None:
    member.put(b"a", b"http://old")
    member.put(b"b", b"http://old")
    member.put(b"a", b"http://new")
    answer = ask(member, find_values=explore.FindValues(words=[b"http", b"old"]))
    assert [child.path for child in answer.children] == [b"b"]


def test_a_search_in_values_ignores_names_and_revisions(member):
    member.put(b"app/db", b"postgres")
    member.put(b"app/url", b"db.example")
    assert [b"app/url"] == [each.path for each in ask(member, find_values=explore.FindValues(words=[b"db"])).children]
    assert not ask(member, find_values=explore.FindValues(words=[b'"'])).children  # the tag of a field


def test_a_search_in_values_continues_where_its_time_ended(member, monkeypatch):
    monkeypatch.setattr("quorate.storage.explore.search.PIECE_RECORDS", 3)
    monkeypatch.setattr("quorate.storage.explore.search.deadline", lambda _time_ms: 0.0)
    for number in range(10):
        member.put(b"%d" % number, b"hay" if number in (4, 5, 6) else b"needle")
    pages, below = [], 0
    while below or not pages:
        answer = ask(member, find_values=explore.FindValues(words=[b"needle"], below=below))
        pages.append(b"".join(each.path for each in answer.children))
        below = int(answer.next or 0)
    assert [b"987", b"", b"321", b"0"] == pages


def test_a_search_in_values_counts_only_readable_keys(member):
    for key in (b"a/1", b"b/1", b"c/1"):
        member.put(key)
    identity = grant(member, "alice", b"b/", b"b0")
    assert 1 == ask(member, identity, find_values=explore.FindValues(words=[b"x"])).total


def test_history_is_newest_first_with_deletions(member: Member) -> None:
    member.put(b"k", b"1")
    member.put(b"other")
    member.put(b"k", b"22")
    member.delete(b"k")
    member.put(b"k", b"333")
    answer = ask(member, history=explore.History(key=b"k", values=True))
    assert [(each.revision, each.deleted, each.value) for each in answer.versions] == [
        (6, False, b"333"),
        (5, True, b""),
        (4, False, b"22"),
        (2, False, b"1"),
    ]
    older = ask(member, history=explore.History(key=b"k", below=5, limit=1))
    assert ([each.revision for each in older.versions], older.next) == ([4], b"4")


def test_differences_equal_those_of_two_readings(member: Member) -> None:
    seed = seeds.fixed(7)
    random = Random(seed)
    states = {member.state.store.revision: {}}
    state: dict[bytes, bytes] = {}
    for number in range(200):
        key = b"k%d" % random.randrange(20)
        if random.random() < 0.3 and key in state:
            member.delete(key)
            state.pop(key)
        else:
            state[key] = b"%d" % number
            member.put(key, state[key])
        states[member.state.store.revision] = dict(state)
    for _ in range(30):
        since, until = sorted(random.sample(sorted(states), 2))
        question = explore.Differences(prefix=True, since=since, until=until, values=True)
        found = {
            each.key: (
                each.before.value if each.HasField("before") else None,
                None if each.after.deleted else each.after.value,
            )
            for each in ask(member, differences=question).differences
        }
        before, after = states[since], states[until]
        wanted = {
            key: (before.get(key), after.get(key)) for key in {*before, *after} if before.get(key) != after.get(key)
        }
        assert found == wanted, (seed, since, until)


@pytest.mark.parametrize("piece", [1, 2, 100])
def test_usage_separates_current_versions_from_history(member, monkeypatch, piece):
    monkeypatch.setattr("quorate.storage.explore.usage.PIECE", piece)
    for _ in range(3):
        member.put(b"a/1", b"x" * 100)
    member.put(b"b", b"x" * 100)
    member.put(b"c/1")
    member.delete(b"c/1")
    answer = ask(member, usage=explore.Usage(delimiter=b"/"))
    rows = {each.path: (each.keys, each.deleted, each.changes) for each in answer.children}
    assert rows == {b"a/": (1, 0, 3), b"b": (1, 0, 1), b"c/": (0, 1, 2)}
    sizes = {each.path: (each.bytes, each.history_bytes) for each in answer.children}
    assert sizes[b"a/"][1] == 2 * sizes[b"a/"][0] > 200
    assert sizes[b"b"][1] == 0
    below = ask(member, usage=explore.Usage(prefix=b"a/", delimiter=b"/"))
    assert [each.path for each in below.children] == [b"a/1"]


def test_usage_of_a_small_store_is_not_reused_for_minutes(member):
    member.put(b"a")
    ask(member, usage=explore.Usage())
    member.put(b"b")
    member.state.now += 200
    assert [b"a", b"b"] == [each.path for each in ask(member, usage=explore.Usage()).children]


def test_a_difference_that_takes_too_long_is_interrupted_and_ends_no_process(member, monkeypatch):
    monkeypatch.setattr("quorate.storage.explore.views.STEPS", 1)
    monkeypatch.setattr("quorate.storage.explore.views.deadline", lambda _time_ms: 0.0)
    member.put(b"a")
    assert ask(member, differences=explore.Differences(prefix=True, since=1)).interrupted


def test_one_revision_with_many_changes_is_not_rewound_on_the_main_thread(member, monkeypatch):
    monkeypatch.setattr("quorate.storage.explore.tree.CHANGES_MAX", 3)
    for number in range(5):
        member.put(b"a/%d" % number)
    member.delete(b"a/", range_end=b"a0")
    member.state.commit()
    assert ask(member, past_tree=explore.PastTree(revision=6)).interrupted


QUESTIONS = {
    "tree": explore.Tree(),
    "past_tree": explore.PastTree(revision=1001),
    "find": explore.Find(words=[b"k"]),
    "find_values": explore.FindValues(words=[b"v"]),
    "differences": explore.Differences(prefix=True, since=1),
    "usage": explore.Usage(),
    "hot": explore.Hot(last=1000),
}


def test_the_table_of_questions_is_complete():
    without_lists_of_keys = {"history", "rights", "moments", "revision_at"}
    assert {*QUESTIONS, *without_lists_of_keys} == set(explore.Question.DESCRIPTOR.fields_by_name)


def test_any_number_of_permissions_selects_the_same_keys(member, monkeypatch):
    keys = [b"k%05d" % number for number in range(1000)]
    for key in keys:
        member.put(key, b"v")
    ranges = [(key, b"") for key in keys[:100:2]] + [(b"j%d" % number, b"") for number in range(40_000)]
    monkeypatch.setattr("quorate.storage.explore.dispatch.EVERYTHING", IntervalSet([*ranges, (keys[-1], b"\0")]))
    for name, question in QUESTIONS.items():
        answer = ask(member, **{name: question})
        found = [each.path for each in answer.children] + [each.key for each in answer.differences]
        assert ([*keys[:100:2], keys[-1]], False) == (sorted(found), answer.interrupted), name


def test_long_keys_make_no_large_answer(member):
    for number in range(1000):
        member.put(b"%04d" % number + b"k" * (100_000 if number < 30 else 1), b"v" * (3 if number < 30 else 0))
    for name, question in QUESTIONS.items():
        assert 100_000 < ask(member, **{name: question}).ByteSize() < 1_500_000, name


def test_a_slice_of_a_search_is_limited_by_bytes_and_words(member):
    for number in range(100):
        member.put(b"%03d" % number + b"K" * 3997)
    answer = ask(member, find=explore.Find(words=[b"k"] * 15 + [b"z"]))
    assert answer.searched == search.SLICE_BYTES // 16 // 4000


@pytest.mark.parametrize("fault", [OverflowError(), RecursionError(), MemoryError()])
def test_a_fault_ends_only_its_question(member, monkeypatch, fault):
    def fail(*_arguments, **_options):
        raise fault

    for _ in range(1000):
        member.put(b"k", b"v")
    monkeypatch.setattr("quorate.storage.explore.views.AnswerRoom.use", fail)
    for name, question in {**QUESTIONS, "history": explore.History(key=b"k")}.items():
        assert ask(member, **{name: question}).failed, name


def test_a_query_that_sqlite_rejects_fails_but_damage_ends_the_process(member, monkeypatch):
    member.put(b"k", b"v")
    assert ask(member, find_values=explore.FindValues(words=[b"v"] * 2000)).failed
    monkeypatch.setattr("quorate.storage.explore.search.parsed", lambda _blob: explore.Answer.FromString(b"\xff"))
    with pytest.raises(DamagedDatabase):
        ask(member, find_values=explore.FindValues(words=[b"v"]))


def test_hot_keys_are_the_most_written_recent_ones(member: Member) -> None:
    for number in range(10):
        member.put(b"hot")
        member.put(b"cold%d" % number)
    answer = ask(member, hot=explore.Hot(last=10, limit=1))
    assert [(each.path, each.changes) for each in answer.children] == [(b"hot", 5)]


def test_a_caller_sees_only_readable_keys_marked_as_partial(member: Member) -> None:
    for key in (b"a/1", b"b/1", b"b/2", b"c/1"):
        member.put(key, b"word")
    identity = grant(member, "alice", b"b/", b"b0")
    assert tree(member, b"", identity) == [(b"b/", 2, 0)]
    assert ask(member, identity, tree=explore.Tree(delimiter=b"/")).partial
    assert not ask(member, identity, tree=explore.Tree(prefix=b"b/", delimiter=b"/")).partial
    for question in (
        {"find": explore.Find(words=[b"1"])},
        {"find_values": explore.FindValues(words=[b"word"])},
        {"usage": explore.Usage(delimiter=b"")},
        {"hot": explore.Hot(last=10)},
    ):
        paths = {child.path for child in ask(member, identity, **question).children}
        assert paths <= {b"b/1", b"b/2"}, question
        assert paths
    differences = ask(member, identity, differences=explore.Differences(prefix=True, since=1)).differences
    assert [each.key for each in differences] == [b"b/1", b"b/2"]
    for question in (
        {"history": explore.History(key=b"a/1")},
        {"tree": explore.Tree(prefix=b"a/")},
        {"differences": explore.Differences(key=b"a/1", since=1)},
    ):
        fails(errors.PERMISSION_DENIED, ask, member, identity, **question)


def test_exploring_needs_a_login_while_auth_is_on(member: Member) -> None:
    grant(member, "alice", b"a", b"")
    fails(errors.USER_EMPTY, ask, member, tree=explore.Tree())


def test_a_compacted_revision_cannot_be_compared(member: Member) -> None:
    for _ in range(5):
        member.put(b"a")
    member.compact(4, physical=True)
    fails(errors.COMPACTED, ask, member, differences=explore.Differences(prefix=True, since=3))
    fails(errors.FUTURE_REV, ask, member, differences=explore.Differences(prefix=True, since=99))


def test_grants_list_the_permissions_of_a_user(member: Member) -> None:
    identity = grant(member, "alice", b"a", b"b")
    grants = ask(member, identity, rights=explore.Rights()).grants
    assert (grants.user, grants.root, grants.readable[0].range_end, len(grants.writable)) == ("alice", False, b"b", 0)
