"""Passwords that are given as files."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from quorate.node import text_files

BYTES_MAX: Final = 72  # of bcrypt


def of_root(path: str) -> str:
    """The content of `--root-password-file` without its line end. ValueError with a sentence that does not quote it."""
    try:
        password = text_files.read(Path(path)).removesuffix("\n").removesuffix("\r")
    except OSError as error:
        raise ValueError(f"cannot read {path} (--root-password-file): {(error.strerror or '').lower()}") from None
    if not 0 < len(password.encode()) <= BYTES_MAX or "\n" in password:
        raise ValueError(f"{path} (--root-password-file) has to hold one line of 1 to {BYTES_MAX} bytes")
    return password
