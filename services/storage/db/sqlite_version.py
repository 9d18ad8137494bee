"""The versions of SQLite that storage can use, and those with the WAL-reset bug."""

from __future__ import annotations

import sqlite3
from typing import Final

from quorate.node.process.lifecycle import OperatorError

Version = tuple[int, int, int]

OLDEST: Final[Version] = (3, 37, 0)  # first version with STRICT tables
RESET_BUG_SINCE: Final[Version] = (3, 7, 0)
RESET_BUG_MENDED: Final[Version] = (3, 51, 3)
RESET_BUG_BACKPORTS: Final = ((3, 44, 6), (3, 50, 7))  # the first fixed version of each older line


def check(version: Version = sqlite3.sqlite_version_info) -> None:
    """OperatorError if Python is linked with an SQLite that cannot read the database."""
    if version < OLDEST:
        raise OperatorError(
            f"this Python uses SQLite {_text(version)}, and Quorate needs {_text(OLDEST)} or newer:"
            " install a Python that is linked with one"
        )


def has_reset_bug(version: Version = sqlite3.sqlite_version_info) -> bool:
    """Whether a checkpoint that begins during a commit of another connection can lose pages.

    sqlite.org/wal.html, "The WAL-Reset Bug". Storage never runs both at the same time (`Database.alone_in_wal`). Other
    programs that write to the file of a running member may do so.
    """
    is_backport = any(version[:2] == sound[:2] and version >= sound for sound in RESET_BUG_BACKPORTS)
    return RESET_BUG_SINCE <= version < RESET_BUG_MENDED and not is_backport


def reset_bug_warning(version: Version = sqlite3.sqlite_version_info) -> str:
    """A warning for the operator in one sentence, empty for a version without the bug."""
    if not has_reset_bug(version):
        return ""
    return (
        f"SQLite {_text(version)} has the WAL-reset bug, which Quorate works around: never open the database of a"
        f" running member with another program, and update SQLite to {_text(RESET_BUG_MENDED)} or newer"
    )


def _text(version: Version) -> str:
    return ".".join(map(str, version))
