"""Folders at a past revision, folded from a stream of keys."""

import asyncio
from collections.abc import AsyncIterator
from itertools import groupby
from random import Random
from typing import Any, cast

import pytest

from harness import seeds
from quorate.api.http.rest import past
from quorate.api.http.rest.budget import Budget, Memory
from quorate.api.http.rest.past import Folders
from quorate.proto import explore_pb2 as explore
from quorate.proto import kv_pb2
from quorate.proto import rpc_pb2 as rpc


def folded(
    prefix: bytes, keys: list[bytes], limit: int = 1000, delimiter: bytes = b"/"
) -> list[tuple[bytes, int, bool]]:
    folders = Folders(prefix, delimiter, limit)
    for key in keys:
        if not folders.add(key, 7):
            break
    return [(child.path, child.keys, child.folder) for child in folders.children]


def test_a_folder_with_a_single_subfolder_is_merged_with_it() -> None:
    keys = [b"a/b/c/1", b"a/b/c/2", b"a/b/d", b"x", b"y/z/1"]
    assert folded(b"", keys) == [(b"a/b/", 3, True), (b"x", 1, False), (b"y/z/", 1, True)]
    assert folded(b"a/b/", keys[:3]) == [(b"a/b/c/", 2, True), (b"a/b/d", 1, False)]


def test_the_last_child_within_the_limit_is_counted_completely() -> None:
    assert folded(b"", [b"a/1", b"a/2", b"b/1", b"c"], limit=1) == [(b"a/", 2, True)]


@pytest.mark.parametrize("delimiter", [b"/", b"//", b""])
def test_each_key_is_counted_once(delimiter: bytes) -> None:
    random = Random(seeds.fixed(18))
    for _ in range(200):
        keys = sorted({bytes(random.choices(b"ab/", k=random.randint(1, 7))) for _ in range(20)})
        children = folded(b"", keys, delimiter=delimiter)

        def top(key: bytes) -> bytes:
            return key[: key.index(delimiter) + len(delimiter)] if delimiter and delimiter in key else key + b"\0"

        groups = [list(group) for _, group in groupby(keys, top)]
        assert [count for _, count, _ in children] == [len(group) for group in groups]
        for (path, _, is_folder), group in zip(children, groups, strict=True):
            assert all(key.startswith(path) for key in group)
            assert is_folder == (bool(delimiter) and path.endswith(delimiter) and delimiter in group[0])


def test_the_keys_of_an_old_revision_are_counted_here() -> None:
    keys = [b"a/1", b"a/2", b"b"]

    class Store:
        """Knows the trees of recent revisions only."""

        budget = Budget(Memory(0))

        async def explore(self, _way: str = "current", **kind: Any) -> explore.Answer:
            return explore.Answer(interrupted="past_tree" in kind, revision=9000, compact_revision=5)

        async def range(self, _request: rpc.RangeRequest) -> rpc.RangeResponse:
            return rpc.RangeResponse(count=len(keys))

        async def parts(self, _request: object) -> AsyncIterator[rpc.RangeResponse]:
            for key in keys:
                yield rpc.RangeResponse(kvs=[kv_pb2.KeyValue(key=key, mod_revision=7)])

    question = explore.Tree(delimiter=b"/", limit=10)
    answer = asyncio.run(past.tree(cast("Any", Store()), question, 100))
    assert [(child.path, child.keys) for child in answer.children] == [(b"a/", 2), (b"b", 1)]
    assert answer.total == 3
