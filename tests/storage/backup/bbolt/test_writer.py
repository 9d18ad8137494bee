"""Bbolt files written here can be read by our reader and pass bbolt's own check."""

import subprocess
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from harness.programs.etcd import newest_tool
from quorate.storage.backup.bbolt.reader import BboltFile
from quorate.storage.backup.bbolt.writer import LEAF_BYTES, PAGE_BYTES, NewBboltFile, bucket_of

KEYS = st.binary(min_size=1, max_size=40)
VALUES = st.one_of(st.binary(max_size=60), st.integers(0, 3 * LEAF_BYTES).map(bytes))
BUCKETS = st.dictionaries(
    st.binary(min_size=1, max_size=20).filter(lambda name: name != b"key"),
    st.dictionaries(KEYS, VALUES, max_size=200),
    max_size=12,
)


def written(path: Path, buckets: dict[bytes, dict[bytes, bytes]]) -> NewBboltFile:
    file = NewBboltFile(bucket_of(name, content) for name, content in buckets.items())
    with path.open("wb") as target:
        target.writelines(file.pages())
    assert file.size_bytes == path.stat().st_size
    return file


def read(path: Path) -> dict[bytes, dict[bytes, bytes]]:
    with BboltFile(path) as file:
        assert file.size_bytes == path.stat().st_size
        names = file.buckets()
        assert sorted(names) == names
        content = {name: list(file.items(name)) for name in names}
    assert all(sorted(items) == items for items in content.values())
    return {name: dict(items) for name, items in content.items()}


@given(BUCKETS)
@settings(deadline=None, max_examples=60)
def test_a_written_file_can_be_read(tmp_path_factory: pytest.TempPathFactory, buckets: dict) -> None:
    path = tmp_path_factory.getbasetemp() / "written.db"
    written(path, buckets)
    assert buckets == read(path)


def test_a_tree_of_three_levels_is_read(tmp_path: Path) -> None:
    content = {b"%08d" % number: bytes(LEAF_BYTES // 2) for number in range(300)}
    path = tmp_path / "deep.db"
    written(path, {b"deep": content})
    assert {b"deep": content} == read(path)


def test_pages_come_in_pieces_of_bounded_size(tmp_path: Path) -> None:
    content = {b"%08d" % number: bytes(1000) for number in range(10_000)}
    file = NewBboltFile([bucket_of(b"many", content)])
    assert max(map(len, file.pages())) == LEAF_BYTES
    assert file.size_bytes < 1.1 * sum(len(key) + len(value) for key, value in content.items())


@given(BUCKETS)
@settings(deadline=None, max_examples=15)
def test_etcds_tools_find_no_fault(tmp_path_factory: pytest.TempPathFactory, buckets: dict) -> None:
    path = tmp_path_factory.getbasetemp() / "checked.db"
    written(path, {b"meta": {}} | buckets | {b"key": {}})
    said = subprocess.run([newest_tool(), "snapshot", "status", path], capture_output=True, text=True)
    assert said.returncode == 0, said.stderr
    assert path.stat().st_size % PAGE_BYTES == 0
