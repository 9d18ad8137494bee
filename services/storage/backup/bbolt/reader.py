"""Read bbolt files: the B+ tree in which etcd keeps its data (its `member/snap/db` and its snapshots).

The layout is in `layout.py`. A bucket's value names its root page, or holds its only page inline. Files are
read through a memory map, in one pass in key order, and never written.
"""

from __future__ import annotations

import mmap
from collections.abc import Iterator
from pathlib import Path
from types import TracebackType
from typing import Final, NamedTuple

from quorate.storage.backup.bbolt.layout import (
    BRANCH,
    BRANCH_PAGE,
    BUCKET,
    CHECKSUM,
    HEAD,
    IS_BUCKET,
    LEAF,
    LEAF_PAGE,
    MAGIC,
    META,
    META_PAGE,
    VERSION,
    fnv1a,
)

_DEPTH_MAX: Final = 64  # far above any real tree
PAGE_BYTES_MAX: Final = 65536


class BboltError(ValueError):
    """The file is not a bbolt database, or it is damaged; the text says where."""


class _Meta(NamedTuple):
    page_bytes: int
    root: int
    pages: int
    txid: int


class BboltFile:
    """An open database; use it as a context manager.

    `buckets()` and `items(bucket)` yield in key order. BboltError if the file is damaged.
    """

    def __init__(self, path: Path) -> None:
        self._file = path.open("rb")
        try:
            self._data = mmap.mmap(self._file.fileno(), 0, access=mmap.ACCESS_READ)
        except ValueError:
            self._file.close()
            raise BboltError(f"{path} is empty") from None
        try:
            self._meta = self._newest_meta(path)
        except BboltError:
            self.close()
            raise

    def __enter__(self) -> BboltFile:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        self._data.close()
        self._file.close()

    @property
    def size_bytes(self) -> int:
        """Size of all pages that were ever used; the file may be longer."""
        return self._meta.pages * self._meta.page_bytes

    def buckets(self) -> list[bytes]:
        """Names of the top-level buckets."""
        return [key for flags, key, _ in self._tree(self._meta.root, 0, set()) if flags & IS_BUCKET]

    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Keys and values of a top-level bucket, without nested buckets; empty if the bucket does not exist."""
        for flags, key, value in self._tree(self._meta.root, 0, set()):
            if flags & IS_BUCKET and key == bucket:
                if len(value) < BUCKET.size:
                    raise BboltError(f"the head of bucket {bucket!r} is cut short")
                root, _ = BUCKET.unpack_from(value)
                elements = self._tree(root, 0, set()) if root else self._page_elements(value, BUCKET.size, 0)
                yield from ((name, content) for inner, name, content in elements if not inner & IS_BUCKET)
                return

    def _newest_meta(self, path: Path) -> _Meta:
        """The valid meta page with the higher transaction id. The second one follows the first after one page, whose
        size is known only after one of them has been read.
        """
        found = []
        for offset in (0, *(1 << bits for bits in range(9, 17))):
            meta = self._meta_at(offset)
            if meta and (offset == 0 or offset == meta.page_bytes):
                found.append(meta)
        if not found:
            raise BboltError(f"{path} is not a bbolt database: no valid meta page")
        return max(found, key=lambda meta: meta.txid)

    def _meta_at(self, offset: int) -> _Meta | None:
        start = offset + HEAD.size
        if len(self._data) < start + META.size + CHECKSUM.size:
            return None
        flags = HEAD.unpack_from(self._data, offset)[1]
        magic, version, page_bytes, _, root, _, _, pages, txid = META.unpack_from(self._data, start)
        (checksum,) = CHECKSUM.unpack_from(self._data, start + META.size)
        if flags != META_PAGE or magic != MAGIC or version != VERSION or page_bytes > PAGE_BYTES_MAX:
            return None
        if checksum != fnv1a(self._data[start : start + META.size]):
            return None
        return _Meta(page_bytes, root, pages, txid)

    def _tree(self, page_id: int, depth: int, seen: set[int]) -> Iterator[tuple[int, bytes, bytes]]:
        """The elements below a page. Rejects a page that occurs twice, because a cycle would never end."""
        if page_id in seen:
            raise BboltError(f"page {page_id} is in the tree twice")
        seen.add(page_id)
        offset = page_id * self._meta.page_bytes
        if depth > _DEPTH_MAX or offset + HEAD.size > len(self._data):
            raise BboltError(f"page {page_id} cannot be: the file ends before it, or the tree is too deep")
        found_id, flags, count, _ = HEAD.unpack_from(self._data, offset)
        if found_id != page_id:
            raise BboltError(f"page {page_id} carries the number {found_id}")
        if flags & BRANCH_PAGE:
            if offset + HEAD.size + count * BRANCH.size > len(self._data):
                raise BboltError(f"page {page_id} reaches beyond the file")
            for number in range(count):
                _, _, child = BRANCH.unpack_from(self._data, offset + HEAD.size + number * BRANCH.size)
                yield from self._tree(child, depth + 1, seen)
        elif flags & LEAF_PAGE:
            yield from self._page_elements(self._data, offset, page_id)
        else:
            raise BboltError(f"page {page_id} is neither branch nor leaf")

    @staticmethod
    def _page_elements(data: bytes | mmap.mmap, offset: int, page_id: int) -> Iterator[tuple[int, bytes, bytes]]:
        end = len(data)
        count = HEAD.unpack_from(data, offset)[2] if offset + HEAD.size <= end else 0
        for number in range(count):
            element = offset + HEAD.size + number * LEAF.size
            if element + LEAF.size > end:
                raise BboltError(f"page {page_id} reaches beyond the file")
            flags, position, key_bytes, value_bytes = LEAF.unpack_from(data, element)
            key = element + position
            value = key + key_bytes
            if value + value_bytes > end:
                raise BboltError(f"an element of page {page_id} reaches beyond the file")
            yield flags, data[key:value], data[value : value + value_bytes]
