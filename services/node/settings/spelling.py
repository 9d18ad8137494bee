"""What people mean by misspelled names, and by the quotes and dashes that word processors and other programs leave."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

ALIKE: Final = 0.8  # similarity (difflib's ratio) above which a name counts as misspelled
DASHES: Final = "\u2010\u2011\u2012\u2013\u2014\u2212"  # word processors put them in place of a minus sign
_QUOTES: Final = ('""', "''", "\u201c\u201d", "\u2018\u2019", "\u201e\u201c")


def without_quotes(text: str) -> str:
    """Remove a pair of quotes around the whole text. Manifests and `docker --env-file` pass such quotes on."""
    return text[1:-1] if len(text) > 1 and text[0] + text[-1] in _QUOTES else text


def meant(name: str, known: Iterable[str]) -> str:
    """The known name that `name` resembles in any letter case, with any dashes; empty if there is none."""
    import difflib  # every process imports this module, but few report a misspelled name

    plain = {_plain(one): one for one in known}
    found = difflib.get_close_matches(_plain(name), plain, 1, ALIKE)
    return plain[found[0]] if found else ""


def _plain(name: str) -> str:
    return re.sub(r"[^a-z0-9]", "", name.lower())
