"""If-Match and If-None-Match, as RFC 9110 defines them in section 13.

Conditions on dates do not apply: no resource here has a date of modification, so the RFC has them ignored.
There is one addition: `If-Match: "0"` holds for an absent key.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, Self

from quorate.api.http.asgi import Header
from quorate.wire.errors import CallFailed, Code

ANY: Final = frozenset({"*"})
ABSENT: Final = frozenset({'"0"'})  # as If-Match: etcd compares the revision of an absent key as 0
WEAK: Final = "W/"
TAGS_MAX: Final = 64  # in one header: each may become a compare of a transaction, which allows 128
_ELEMENT: Final = re.compile(r'[ \t,]*+((?:W/)?"[^\x00-\x20"\x7f]*"|[0-9]+)[ \t]*(?:,[ \t,]*|\Z)')
_REVISION: Final = re.compile(r'"([1-9][0-9]{0,17})"')


@dataclass(frozen=True, slots=True)
class Conditions:
    """The tags of both headers, with their quotes. None stands for a missing header."""

    match: frozenset[str] | None = None
    none_match: frozenset[str] | None = None  # all made strong, because this header compares weakly

    @classmethod
    def of(cls, headers: Iterable[Header]) -> Self:
        """Raises CallFailed for a header that is neither `*` nor a list of tags."""
        match, none_match = _tags(headers, "If-Match"), _tags(headers, "If-None-Match")
        return cls(match, none_match and frozenset(tag.removeprefix(WEAK) for tag in none_match))

    def fails_match(self, tag: str | None) -> bool:
        """Whether If-Match is false for an existing resource with this tag, or without one."""
        return self.match is not None and not self.match & {*ANY, tag}

    def fails_none_match(self, tag: str | None) -> bool:
        """The same for If-None-Match."""
        return self.none_match is not None and bool(self.none_match & {*ANY, tag})


def tag_of(revision: int) -> str:
    """The ETag of a key that was changed last at this revision."""
    return f'"{revision}"'


def revisions_of(tags: Iterable[str]) -> list[int]:
    """The revisions behind those tags that `tag_of` can have written."""
    return sorted(int(found[1]) for tag in tags if (found := _REVISION.fullmatch(tag)))


def _tags(headers: Iterable[Header], name: str) -> frozenset[str] | None:
    """The tags in all lines of a header. A revision may come without quotes, which shells tend to remove."""
    wanted = name.lower().encode()
    lines = [value.decode("latin-1").strip(" \t") for each, value in headers if each == wanted]
    if not lines:
        return None
    if frozenset(lines) == ANY:
        return ANY
    text, position = ",".join(lines), 0
    tags: list[str] = []
    while position < len(text) or not tags:
        found = _ELEMENT.match(text, position)
        if found is None or len(tags) == TAGS_MAX:
            raise CallFailed.of(
                Code.INVALID_ARGUMENT, f'{name} has to be * or up to {TAGS_MAX} tags like "7", not {text!r}'
            )
        tags.append(found[1] if found[1].endswith('"') else f'"{found[1]}"')
        position = found.end()
    return frozenset(tags)
