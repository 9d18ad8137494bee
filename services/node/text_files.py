"""Small text files: reading those of users (configuration, certificates, requests, passwords), and replacing our own.

Editors and shells of Windows add a byte-order mark or write UTF-16. Both can be recognised and are decoded. A legacy
code page cannot, so such a file is rejected, with the position of the first invalid character.
"""

from __future__ import annotations

import codecs
from pathlib import Path
from typing import Final

_MARKS: Final = (  # test this first: the mark of UTF-32 begins with that of UTF-16
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


def read(path: Path) -> str:
    """Read a text file without its byte-order mark; OSError, or ValueError with the first line that is not UTF-8."""
    try:
        return decode(path.read_bytes())
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None


def decode(content: bytes) -> str:
    """Decode the content of a file by the rules of `read`."""
    encoding = next((encoding for mark, encoding in _MARKS if content.startswith(mark)), _unmarked(content))
    try:
        return content.decode(encoding)
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line} is not in {encoding.removesuffix('-sig').upper()}; save it as UTF-8") from None


def _unmarked(content: bytes) -> str:
    """The encoding of UTF-16 without a mark, recognised by a zero byte beside the first character."""
    start = content[:2]
    if len(start) == 2 and start.count(0) == 1:
        return "utf-16-le" if start[1] == 0 else "utf-16-be"
    return "utf-8"


def replace(path: Path, text: str, mode: int | None = None, suffix: str = ".draft") -> None:
    """Write a draft with this suffix and rename it, so that readers see a whole file. Nothing is synced. OSError."""
    draft = path.with_suffix(suffix)
    if mode is not None:
        draft.touch(mode=mode)
    draft.write_text(text)
    draft.replace(path)
