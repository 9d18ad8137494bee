"""PEM blocks in files as editors, shells and variables leave them: with text around them, a byte-order mark, in UTF-16,
indented, or on one line.
"""

from __future__ import annotations

import binascii
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from quorate.node import text_files

_BLOCK: Final = re.compile(r"[ \t]*-----BEGIN ([^-]+)-----(.*?)-----END \1-----[ \t]*", re.DOTALL)
_LINE_CHARACTERS: Final = 64  # RFC 7468


def plain(content: bytes) -> bytes:
    """Convert a PEM file of any encoding and layout to the form that OpenSSL reads. Binary files stay unchanged."""
    if b"-----BEGIN" not in content and b"-\0-\0-" not in content:
        return content
    try:
        text = text_files.decode(content)
    except ValueError:  # a comment in a legacy code page
        text = content.decode("latin-1")
    if "-----\\n" in text or "-----\\r\\n" in text:  # from JSON or a variable
        text = text.replace("\\r", "").replace("\\n", "\n")
    return _BLOCK.sub(_in_lines, text).encode()


def _in_lines(block: re.Match[str]) -> str:
    """Write a block on lines of its own. One with headers (of an encrypted key) keeps its lines."""
    label, body = block[1], block[2]
    words = body.split("\n") if ":" in body else [body]
    lines = ["".join(word.split()) if ":" not in word else word.strip() for word in words]
    if ":" not in body:
        lines = [lines[0][start : start + _LINE_CHARACTERS] for start in range(0, len(lines[0]), _LINE_CHARACTERS)]
    is_first = block.start() == 0 or block.string[block.start() - 1] == "\n"
    is_last = block.end() == len(block.string) or block.string[block.end()] in "\r\n"
    text = "\n".join([f"-----BEGIN {label}-----", *lines, f"-----END {label}-----"])
    return "\n" * (not is_first) + text + "\n" * (not is_last)


def blocks(content: bytes, label: str) -> list[bytes]:
    """The contents of all blocks with this label, in order; empty for a block that is truncated or not base64."""
    name = re.escape(label.encode())
    pattern = b"-----BEGIN %s-----(.*?)(?:-----END %s-----|\\Z)" % (name, name)
    found = []
    for match in re.finditer(pattern, plain(content), re.DOTALL):
        try:
            found.append(binascii.a2b_base64(b"".join(match[1].split()), strict_mode=True))
        except binascii.Error:
            found.append(b"")
    return found


@contextmanager
def readable(path: str) -> Iterator[str]:
    """The path of a PEM file for OpenSSL: `path` itself, or a copy in memory if OpenSSL could not read the file."""
    content = Path(path).read_bytes()
    ordinary = plain(content)
    if ordinary == content:
        yield path
    else:
        with file_of(ordinary) as copy:
            yield copy


@contextmanager
def file_of(content: bytes) -> Iterator[str]:
    """A temporary file, in memory if the system supports that."""
    if hasattr(os, "memfd_create"):
        with os.fdopen(os.memfd_create("certificates"), "wb") as file:
            file.write(content)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        import tempfile  # late, because it costs memory and is rarely needed

        with tempfile.NamedTemporaryFile() as file:
            file.write(content)
            file.flush()
            yield file.name
