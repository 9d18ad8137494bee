"""A mark on a log that is readable but lacks acknowledged entries.

Recovery accepts such a log. Causes are a drive that reports flushes falsely, a machine that was rolled back, or a last
batch with more than one wrong bit. The loss shows later: the leader counts on missing entries, or storage has applied
them. The mark makes the next start treat the log as damaged, because another scan would find nothing wrong.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from quorate.consensus.log.segments import write_durably
from quorate.consensus.log.wal_format import DamagedLog
from quorate.node.disk.directories import sync_directory

MARK: Final = "forgotten"


class ForgetfulLog(DamagedLog):
    """The end of a log is missing."""

    def __init__(self, directory: Path, loss: str) -> None:
        Exception.__init__(self, f"the log in {directory} lost entries: {loss}")
        self.file = str(directory)
        self.offset = 0


def leave_mark(directory: Path, loss: str) -> ForgetfulLog:
    """Mark the log in `directory`, durable on return. Returns the error with which the process must end."""
    write_durably(directory / MARK, loss.encode())
    return ForgetfulLog(directory, loss)


def check_mark(directory: Path) -> None:
    """Raise ForgetfulLog if the log in `directory` is marked."""
    mark = directory / MARK
    if mark.exists():
        raise ForgetfulLog(directory, mark.read_text(errors="replace"))


def check_end(directory: Path, membership_index: int, last_index: int) -> None:
    """Raise ForgetfulLog if the membership was written after an entry that the log does not have."""
    if membership_index > last_index:
        loss = f"the membership is as of entry {membership_index}, and the log ends at {last_index}"
        raise ForgetfulLog(directory, loss)


def remove_mark(directory: Path) -> None:
    """Remove the mark, because the operator accepts the loss."""
    mark = directory / MARK
    if mark.exists():
        mark.unlink()
        sync_directory(directory)
