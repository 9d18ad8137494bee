"""Ranges of few keys with large values, which the main thread fetches in slices."""

import pytest

from quorate.proto import rpc_pb2
from quorate.storage.mvcc import ranges
from quorate.storage.reads import scans
from quorate.storage.reads.flows import Flow
from quorate.storage.reads.scans import DeferredAnswer, LargePage
from tests.storage.member import Member

KEYS = [b"k%03d" % number for number in range(100)]


@pytest.fixture
def member(member: Member, monkeypatch: pytest.MonkeyPatch) -> Member:
    monkeypatch.setattr(ranges, "INLINE_BYTES_MAX", 1000)
    monkeypatch.setattr(scans, "PART_BYTES", 1000)
    for key in KEYS:
        member.put(key, key * 25)
    return member


def answer_of(page: LargePage) -> bytes:
    if not page.needs_reader:
        return b"".join(page.read())
    flow = page.flow = Flow()
    while page.is_unfinished:
        page.read_stretch(flow, lambda: None)
    return b"".join(flow.result()[1:])


@pytest.mark.parametrize("stretch_bytes", [2000, 1 << 20])
@pytest.mark.parametrize("is_in_memory", [True, False])
@pytest.mark.parametrize("is_old", [True, False])
@pytest.mark.parametrize("limit", [0, 80, 100, 101])
def test_a_page_shows_its_revision_whatever_changes_between_its_slices(
    member, monkeypatch, limit, is_old, is_in_memory, stretch_bytes
) -> None:
    monkeypatch.setattr(scans, "STRETCH_BYTES", stretch_bytes)
    revision = member.state.store.revision
    if is_old:
        member.delete(KEYS[70])
    if not is_in_memory:
        member.commit_and_restart()
    request = rpc_pb2.RangeRequest(key=b"k", range_end=b"l", limit=limit, revision=revision if is_old else 0)
    deferred = member.reads.range(request.SerializeToString())
    assert isinstance(deferred, DeferredAnswer)
    page = deferred.work
    assert isinstance(page, LargePage)
    assert revision == page.revision  # compaction waits for it
    while not page.is_prepared:
        page.prepare()
        member.put(KEYS[-1], b"later")
        member.delete(KEYS[60])
    assert page.needs_reader == (stretch_bytes == 2000)
    member.state.commit()
    response = rpc_pb2.RangeResponse.FromString(answer_of(page))
    assert [(key, key * 25) for key in KEYS[: limit or None]] == [(pair.key, pair.value) for pair in response.kvs]
    assert (100, limit == 80) == (response.count, response.more)
