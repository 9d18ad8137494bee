"""Writes a bbolt file from front to back, so that it can be sent while it is made.

The meta pages come first and contain the root and the number of pages. So the sizes of all keys and values are read
before the first byte is written (`leaves`). The content is read in a second pass in the same order (`Bucket.read`).
Memory holds one leaf page, and three numbers for each other leaf page.

Leaf pages hold 64 KiB, sixteen times the page size. bbolt reads such pages and splits them when it changes one. This
makes files with values of a few KiB smaller and needs less work per row.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, chain
from struct import pack
from typing import Final, NamedTuple

from quorate.storage.backup.bbolt.layout import (
    BRANCH,
    BRANCH_PAGE,
    BUCKET,
    CHECKSUM,
    FREELIST_PAGE,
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

PAGE_BYTES: Final = 4096
LEAF_BYTES: Final = 16 * PAGE_BYTES
_FREELIST: Final = 2  # page ids 0 and 1 are the meta pages
_FIRST: Final = 3

Read = Callable[[int], tuple[Sequence[bytes], Sequence[bytes]]]


class PageNode(NamedTuple):
    """A branch or leaf page whose content is not known yet."""

    elements: int
    pages: int
    key_bytes: int  # of its first key, which the branch above repeats


@dataclass(frozen=True, slots=True)
class Bucket:
    """A bucket. `read(n)` returns the next n keys and their values, in key order."""

    name: bytes
    leaves: Sequence[PageNode]
    read: Read


def bucket_of(name: bytes, content: dict[bytes, bytes]) -> Bucket:
    """A bucket whose content is in memory."""
    items = iter(sorted(content.items()))

    def read(count: int) -> tuple[list[bytes], list[bytes]]:
        some = [next(items) for _ in range(count)]
        return [key for key, _ in some], [value for _, value in some]

    return Bucket(name, list(leaves((len(key), len(value)) for key, value in sorted(content.items()))), read)


def leaves(sizes: Iterable[tuple[int, int]]) -> Iterator[PageNode]:
    """The leaf pages for keys and values of these sizes; one empty page if there are none."""
    count = first = 0
    total = HEAD.size
    for key_bytes, value_bytes in sizes:
        size = LEAF.size + key_bytes + value_bytes
        if count and total + size > LEAF_BYTES:
            yield PageNode(count, _pages(total), first)
            count, total = 0, HEAD.size
        if not count:
            first = key_bytes
        count += 1
        total += size
    yield PageNode(count, _pages(total), first)


class NewBboltFile:
    """A bbolt file with these buckets. It can be written once."""

    def __init__(self, buckets: Iterable[Bucket]) -> None:
        self._buckets = sorted(buckets, key=lambda bucket: bucket.name)
        self._trees = [_levels(bucket.leaves) for bucket in self._buckets]
        self._root = _FIRST + sum(node.pages for tree in self._trees for level in tree for node in level)
        names = [(len(bucket.name), BUCKET.size) for bucket in self._buckets]
        (root,) = leaves(names)
        self._pages = self._root + root.pages

    @property
    def size_bytes(self) -> int:
        """Size of the whole file."""
        return self._pages * PAGE_BYTES

    def pages(self) -> Iterator[bytes]:
        """The content of the file in order, a few pages at a time."""
        yield self._meta(0) + self._meta(1) + _padded(HEAD.pack(_FREELIST, FREELIST_PAGE, 0, 0), 1)
        page = _FIRST
        roots = []
        for bucket, tree in zip(self._buckets, self._trees, strict=True):
            first_keys: list[bytes] = []
            page_ids: list[int] = []
            for node in tree[0]:
                keys, values = bucket.read(node.elements)
                first_keys.append(keys[0] if keys else b"")
                page_ids.append(page)
                yield _leaf(page, node, keys, values, 0)
                page += node.pages
            for level in tree[1:]:
                children = iter(zip(first_keys, page_ids, strict=True))
                first_keys, page_ids = [], []
                for node in level:
                    below = [next(children) for _ in range(node.elements)]
                    first_keys.append(below[0][0])
                    page_ids.append(page)
                    yield _branch(page, node, below)
                    page += node.pages
            roots.append(BUCKET.pack(page_ids[0], 0))
        assert page == self._root
        names = [bucket.name for bucket in self._buckets]
        yield _leaf(page, PageNode(len(names), self._pages - page, 0), names, roots, IS_BUCKET)

    def _meta(self, number: int) -> bytes:
        """Both meta pages are valid and have the same content. The second one counts as newer."""
        fields = (MAGIC, VERSION, PAGE_BYTES, 0, self._root, 0, _FREELIST, self._pages, number)
        meta = META.pack(*fields)
        return _padded(HEAD.pack(number, META_PAGE, 0, 0) + meta + CHECKSUM.pack(fnv1a(meta)), 1)


def _levels(bottom: Sequence[PageNode]) -> list[Sequence[PageNode]]:
    """The pages of a tree, from the leaves up to the root."""
    levels = [bottom]
    while len(levels[-1]) > 1:
        levels.append(list(_branches(levels[-1])))
    return levels


def _branches(children: Sequence[PageNode]) -> Iterator[PageNode]:
    """The branch pages above these pages. Each has at least two children, as bbolt requires."""
    first = count = total = 0
    for position, child in enumerate(children):
        size = BRANCH.size + child.key_bytes
        if count >= 2 and total + size > PAGE_BYTES and position + 1 < len(children):
            yield PageNode(count, _pages(total), first)
            count = 0
        if not count:
            first, total = child.key_bytes, HEAD.size
        count += 1
        total += size
    yield PageNode(count, _pages(total), first)


def _leaf(page: int, node: PageNode, keys: Sequence[bytes], values: Sequence[bytes], flags: int) -> bytes:
    count = node.elements
    assert len(keys) == len(values) == count <= 0xFFFF
    key_sizes = list(map(len, keys))
    value_sizes = list(map(len, values))
    sizes = [0] * (2 * count)
    sizes[::2], sizes[1::2] = key_sizes, value_sizes
    content: list[bytes] = [b""] * (2 * count)
    content[::2], content[1::2] = keys, values
    # An element stores the distance to its key. Each element is 16 bytes closer to the data than the one before.
    ends = list(accumulate(sizes, initial=count * LEAF.size))
    elements = [flags] * (4 * count)
    elements[1::4] = [
        end - before for end, before in zip(ends[:-1:2], range(0, count * LEAF.size, LEAF.size), strict=True)
    ]
    elements[2::4], elements[3::4] = key_sizes, value_sizes
    head = HEAD.pack(page, LEAF_PAGE, count, node.pages - 1) + pack(f"<{4 * count}I", *elements)
    return b"".join(chain((head,), content, (_padding(HEAD.size + ends[-1], node.pages),)))


def _branch(page: int, node: PageNode, children: Sequence[tuple[bytes, int]]) -> bytes:
    parts = [HEAD.pack(page, BRANCH_PAGE, node.elements, node.pages - 1)]
    position = node.elements * BRANCH.size
    for key, child in children:
        parts.append(BRANCH.pack(position, len(key), child))
        position += len(key) - BRANCH.size
    return _padded(b"".join(chain(parts, (key for key, _ in children))), node.pages)


def _pages(size: int) -> int:
    return -(-size // PAGE_BYTES)


def _padded(content: bytes, pages: int) -> bytes:
    return content + _padding(len(content), pages)


def _padding(size: int, pages: int) -> bytes:
    """Zero bytes that fill the last page after content of this size."""
    assert (pages - 1) * PAGE_BYTES < size <= pages * PAGE_BYTES, "the content has other sizes than were told"
    return bytes(pages * PAGE_BYTES - size)
