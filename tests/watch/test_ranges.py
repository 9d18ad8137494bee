"""The watchers of a key: the ranges that contain it, and the fans of groups behind each range."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.watch.groups import ClientStream, Fan, Group, Worker
from quorate.watch.ranges import LENGTHS_MAX, Ranges
from quorate.wire.ranges import OPEN_END, prefix_end
from quorate.wire.watching import HANDLE_BYTES
from tests.storage.twin import within

KEYS = st.binary(min_size=1, max_size=4).map(lambda raw: bytes(b"\x00\x01ab\xff"[byte % 5] for byte in raw))


@st.composite
def ranges(draw: st.DrawFn) -> tuple[bytes, bytes]:
    key = draw(KEYS)
    shape = draw(st.integers(0, 3))
    if shape == 0:
        return key, b""
    if shape == 1:
        return key, prefix_end(key)
    if shape == 2:
        return key, OPEN_END
    other = draw(KEYS.filter(lambda end: end not in (key, OPEN_END)))
    return (key, other) if key < other else (other, key) if key != OPEN_END else (key, other)


@given(st.lists(st.tuples(ranges(), st.booleans())), st.lists(KEYS, max_size=20))
def test_a_key_is_found_in_exactly_the_ranges_that_contain_it(steps, keys):
    found: Ranges[int] = Ranges()
    twin: dict[int, tuple[bytes, bytes]] = {}
    for number, ((key, range_end), removes) in enumerate(steps, 1000):
        if removes and twin:
            gone = next(iter(twin))
            found.remove(*twin.pop(gone), gone)
        found.add(key, range_end, number)
        twin[number] = key, range_end
        for wanted in (*keys, key):
            assert sorted(found.match(wanted)) == [n for n, (k, e) in twin.items() if within(wanted, k, e)]
    for number, (key, range_end) in twin.items():
        found.remove(key, range_end, number)
    assert not found
    assert [list(found.match(key)) for key in keys] == [[] for _ in keys]


def test_prefixes_of_many_lengths_are_all_found() -> None:
    found: Ranges[int] = Ranges()
    lengths = range(1, 2 * LENGTHS_MAX)
    for length in lengths:
        found.add(b"k" * length, prefix_end(b"k" * length), length)
    assert sorted(found.match(b"k" * LENGTHS_MAX * 3)) == list(lengths)
    for length in lengths:
        found.remove(b"k" * length, prefix_end(b"k" * length), length)
    assert not found


def test_the_end_of_a_prefix_of_ff_is_the_end_of_all_keys() -> None:
    assert prefix_end(b"\xff\xff") == OPEN_END
    assert prefix_end(b"a\xff") == b"b"


def fan_of(worker: Worker) -> Fan:
    return Fan(worker, b"k", b"", 0)


@pytest.mark.parametrize("seed", range(20))
def test_a_fan_has_the_same_content_as_a_list(seed: int) -> None:
    random = Random(seed)
    worker = Worker(lambda *_: None)
    fan = fan_of(worker)
    twin: list[Group] = []
    for handle in range(1, 200):
        if twin and random.random() < 0.45:
            leaving = tuple(random.sample(twin, random.randint(1, min(3, len(twin)))))
            fan.remove(leaving)
            twin = [group for group in twin if group not in leaving]
        else:
            group = Group(handle, worker.stream(random.randrange(8)), fan_of(worker), 1)
            peer = fan.of_stream(group.stream)
            assert peer is None or (peer in twin and peer.stream is group.stream)
            fan.add(group)
            twin.append(group)
            assert group.fan is fan
        assert twin == list(fan.groups)
        assert (not twin) is fan.is_empty
        assert b"".join(group.handle.to_bytes(HANDLE_BYTES, "little") for group in twin) == fan.handles


def test_a_stream_finds_its_group_among_those_of_other_streams() -> None:
    worker = Worker(lambda *_: None)
    fan = fan_of(worker)
    groups = [Group(number, ClientStream(number), fan_of(worker), 1) for number in range(1, 50)]
    for group in groups:
        assert fan.of_stream(group.stream) is None
        fan.add(group)
        assert fan.of_stream(group.stream) is group
    fan.remove((groups[0],))
    assert fan.of_stream(groups[0].stream) is None
    assert all(fan.of_stream(group.stream) is group for group in groups[1:])
