"""The files of a backup and their names.

    v1/HISTORY/SEGMENT/0000000000.changes, 0000000001.changes, …, and perhaps full.db

A *history* is the life of one cluster up to a restore. A *segment* is written by one process, and its name has a random
part, so no two writers ever use the same name. Piece 0 has no steps: it names the state at which the segment begins.
This state is in `full.db`, or at the end of the parent piece, or both.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from quorate.backup import pieces
from quorate.backup.encryption import MAGIC, Garbled, Keyring, WrongKey
from quorate.backup.pieces import Header
from quorate.backup.targets import Reader, Target, Write, open_target
from quorate.node.backups import address_of
from quorate.node.settings.config import Config

ROOT: Final = "v1"  # the version of the layout and of the pieces
FULL: Final = "full.db"
VERIFIED: Final = "verified.json"
_HISTORY: Final = re.compile(r"[0-9a-f]{16}-[0-9a-f]{8}")  # the cluster id, and a random part
_SEGMENT: Final = re.compile(r"[0-9]{8}-[0-9a-f]{8}")  # a number above all earlier ones, and a random part
_PIECE: Final = re.compile(r"[0-9]{10}\.changes")


class BadBackupFile(Exception):
    """A file of the backup cannot be used. The text is its name and the reason."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"{name} {reason}")
        self.name = name


class KeyMissing(BadBackupFile):
    """The key of an encrypted file is missing."""


class BrokenChain(Exception):
    """The piece that a writer stored last is no longer at the target."""


class BaseBackup(NamedTuple):
    """The nearest full backup that leads to a piece."""

    header: Header  # of piece 0 of its segment
    size_bytes: int
    depth: int  # number of parents up to it


class Verdict(NamedTuple):
    """The result of a verification."""

    time_ms: int = 0
    problem: str = ""  # empty if it passed
    elapsed_ms: int = 0  # of the history at that time


def is_history(name: str) -> bool:
    return bool(_HISTORY.fullmatch(name))


def is_segment(name: str) -> bool:
    return bool(_SEGMENT.fullmatch(name))


def new_history(cluster_id: int) -> str:
    return f"{cluster_id:016x}-{os.urandom(4).hex()}"


def cluster_of(history: str) -> int:
    return int(history.partition("-")[0], 16)


def segment_after(segments: list[str]) -> str:
    number = max((int(name.partition("-")[0]) for name in segments), default=0) + 1
    return f"{number:08}-{os.urandom(4).hex()}"


def piece_name(history: str, segment: str, number: int) -> str:
    return f"{ROOT}/{history}/{segment}/{number:010}.changes"


def full_name(history: str, segment: str) -> str:
    return f"{ROOT}/{history}/{segment}/{FULL}"


class Archive:
    """Reads and writes the files. OSError if the target fails; BadBackupFile for a file that is missing or damaged."""

    def __init__(self, target: Target, keys: Keyring) -> None:
        self.target = target
        self.keys = keys
        self._sealed: tuple[Header, bytes] | None = None  # the piece whose write has failed

    @classmethod
    def of(cls, config: Config) -> Archive:
        """The archive of a node. ValueError for an unusable key file."""
        target = open_target(address_of(config.backup_to), Path(config.data_dir))
        return cls(target, Keyring(Path(config.backup_key_file) if config.backup_key_file else None))

    def histories(self) -> list[str]:
        return sorted(filter(_HISTORY.fullmatch, self.target.names(ROOT)))

    def segments(self, history: str) -> list[str]:
        """The oldest first."""
        return sorted(filter(_SEGMENT.fullmatch, self.target.names(f"{ROOT}/{history}")))

    def numbers(self, history: str, segment: str) -> list[int]:
        """The pieces of a segment, in order."""
        names = self.target.names(f"{ROOT}/{history}/{segment}")
        return sorted(int(name.partition(".")[0]) for name in names if _PIECE.fullmatch(name))

    def full_bytes(self, history: str, segment: str) -> int | None:
        """The size of a segment's full backup; None if it has none."""
        return self.target.size(full_name(history, segment))

    def read_piece(self, history: str, segment: str, number: int) -> tuple[Header, bytes]:
        """The header and the packed steps."""
        name, content = piece_name(history, segment, number), io.BytesIO()
        self.read(name, content.write)
        try:
            header, body = pieces.unpack(content.getvalue())
        except ValueError as error:
            raise BadBackupFile(name, f"is damaged: {error}") from None
        if (header.history, header.segment, header.number) != (history, segment, number):
            raise BadBackupFile(name, f"is a copy of {piece_name(header.history, header.segment, header.number)}")
        return header, body

    def header(self, history: str, segment: str, number: int) -> Header:
        return self.read_piece(history, segment, number)[0]

    def write_piece(self, header: Header, body: bytes) -> None:
        """A repeated call sends the same bytes, also with a key: a lock of the bucket refuses any others."""
        if self._sealed is None or self._sealed[0] != header:
            sealed = io.BytesIO()
            self.keys.encrypt(io.BytesIO(pieces.pack(header, body)), sealed.write)
            self._sealed = header, sealed.getvalue()
        if header.number == 0:
            self.target.create(f"{ROOT}/{header.history}/{header.segment}")
        with self.target.writing(piece_name(header.history, header.segment, header.number)) as write:
            write(self._sealed[1])
        self._sealed = None

    def read(self, name: str, write: Write) -> None:
        """Pass the plain content of a file to `write`."""
        try:
            with self.target.reading(name) as source:
                self.keys.decrypt(source, write)
        except FileNotFoundError:
            raise BadBackupFile(name, "is missing") from None
        except PermissionError as error:
            raise BadBackupFile(name, f"cannot be read: {error.strerror}") from None
        except WrongKey as error:
            raise KeyMissing(name, str(error)) from None
        except Garbled as error:
            raise BadBackupFile(name, f"is damaged: {error}") from None

    def write(self, name: str, source: Reader) -> None:
        with self.target.writing(name) as write:
            self.keys.encrypt(source, write)

    def full_file(self, name: str, scratch: Path) -> Path:
        """A full backup as a plain, checked file: the stored one itself if possible, else a copy at `scratch`."""
        if path := self.target.path(name):
            with suppress(FileNotFoundError, PermissionError), path.open("rb") as stored:
                if stored.read(len(MAGIC)) != MAGIC:
                    self.check_full(name)
                    return path
        with scratch.open("wb") as file:
            self.check_full(name, file.write)
        return scratch

    def check_full(self, name: str, copy: Write = len) -> None:
        """BadBackupFile unless a full backup ends with the SHA-256 of the rest. `copy` gets the plain content."""
        digest, tail = hashlib.sha256(), b""

        def add(block: bytes) -> None:
            nonlocal tail
            copy(block)
            block = tail + block
            digest.update(memoryview(block)[: -pieces.DIGEST_BYTES])
            tail = block[-pieces.DIGEST_BYTES :]

        self.read(name, add)
        if digest.digest() != tail:
            raise BadBackupFile(name, "is damaged: its checksum is wrong")

    def expect(self, header: Header) -> None:
        """BrokenChain unless a piece is there."""
        if not self._has_piece(header.history, header.segment, header.number):
            raise BrokenChain(f"{piece_name(header.history, header.segment, header.number)} has disappeared")

    def head(self, history: str, known: Header | None = None) -> Header | None:
        """The last piece of the newest segment; None if there is none.

        If an earlier head is `known` and its segment has grown, the result is the last piece of that segment: probing
        for names is cheaper than listing them.
        """
        if known is not None and known.history == history:
            number = known.number
            while self._has_piece(history, known.segment, number + 1):
                number += 1
            if number > known.number:
                return self.header(history, known.segment, number)
        for segment in reversed(self.segments(history)):
            if known is not None and known.segment == segment and self._has_piece(history, segment, known.number):
                return known
            if numbers := self.numbers(history, segment):
                return self.header(history, segment, numbers[-1])
        return None

    def end(self, history: str) -> str:
        """The `Header.name` of the head, or nothing. Reads no file."""
        for segment in reversed(self.segments(history)):
            if numbers := self.numbers(history, segment):
                return pieces.name_of(history, segment, numbers[-1])
        return ""

    def base(self, head: Header) -> BaseBackup | None:
        """None unless a full backup and all pieces from there to `head` are listed. Reads only each piece 0.

        KeyMissing if the way is encrypted and there is no key at all: plain text must not follow.
        """
        history, segment, number, depth = head.history, head.segment, head.number, 0
        while segment and set(self.numbers(history, segment)).issuperset(range(number + 1)):
            try:
                first = self.header(history, segment, 0)
            except BadBackupFile as error:
                if isinstance(error, KeyMissing) and not self.keys.public:
                    raise
                break
            if (size_bytes := self.full_bytes(history, segment)) is not None:
                return BaseBackup(first, size_bytes, depth)
            segment = first.parent_segment if first.parent_segment < segment else ""
            number, depth = first.parent_number, depth + 1
        return None

    def has_base(self, base: BaseBackup) -> bool:
        """Whether a full backup and its piece 0 are still there."""
        history, segment = base.header.history, base.header.segment
        return self.full_bytes(history, segment) == base.size_bytes and self._has_piece(history, segment, 0)

    def _has_piece(self, history: str, segment: str, number: int) -> bool:
        return self.target.size(piece_name(history, segment, number)) is not None

    def delete_segment(self, history: str, segment: str) -> None:
        """Delete from the end, so that an interruption leaves a shorter segment."""
        folder = f"{ROOT}/{history}/{segment}"
        ours = [name for name in self.target.names(folder) if _PIECE.match(name) or name.startswith(FULL)]
        self.target.delete(folder, sorted(ours, key=lambda name: (name != FULL, name), reverse=True))

    def verdict(self, history: str) -> Verdict:
        """The result of the last verification by any member."""
        name = f"{ROOT}/{history}/{VERIFIED}"
        unusable = FileNotFoundError, PermissionError, ValueError, KeyError, TypeError
        with suppress(*unusable), self.target.reading(name) as source:
            found = json.loads(source.read())
            return Verdict(int(found["time_ms"]), str(found["problem"]), int(found.get("elapsed_ms", 0)))
        return Verdict()

    def note_verdict(self, history: str, verdict: Verdict) -> None:
        with self.target.writing(f"{ROOT}/{history}/{VERIFIED}") as write:
            write(json.dumps(verdict._asdict()).encode())
