"""Shows keys and values to people so that different bytes never look alike. Not for output that imitates etcdctl."""

import re
from typing import Final

from quorate.ctl import go_text

# Printable for Python and Go, and drawn as nothing or as a space: fillers, joiners and variation selectors.
_BLANK: Final = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\u2800\u3164\ufe00-\ufe0f\uffa0\U000e0100-\U000e01ef]"
)
_AMBIGUOUS: Final = re.compile('^$|^[ "]| $|  ')  # two spaces separate columns


def cell(raw: bytes) -> str:
    """The bytes on one line: as they are if they are plain text, otherwise as a string of Go."""
    text = raw.decode(errors="surrogateescape")
    if text.isprintable() and not _BLANK.search(text) and not _AMBIGUOUS.search(text):
        return text
    return _BLANK.sub(_escaped, go_text.quote(raw))


def sentence(text: str) -> str:
    """A server's message with escapes for the characters that a terminal would obey or hide."""
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in _BLANK.sub(_escaped, text))


def _escaped(found: re.Match[str]) -> str:
    return ascii(found[0])[1:-1]
