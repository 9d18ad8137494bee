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
from quorate.backup.encryption import MAGIC, Garbled, Keys, WrongKey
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


class BadFile(Exception):
    """A file of the backup cannot be used. The text is its name and the reason."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"{name} {reason}")
        self.name = name


class Locked(BadFile):
    """The key of an encrypted file is missing."""


class Base(NamedTuple):
    """The nearest full backup that leads to a piece."""

    header: Header  # of piece 0 of its segment
    size_bytes: int
    depth: int  # number of parents up to it


class Verdict(NamedTuple):
    """The result of a verification."""

    time_ms: int = 0
    problem: str = ""  # empty if it passed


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
    """Reads and writes the files. OSError if the target fails; BadFile for a file that is missing or damaged."""

    def __init__(self, target: Target, keys: Keys) -> None:
        self.target = target
        self.keys = keys

    @classmethod
    def of(cls, config: Config) -> Archive:
        """The archive of a node. ValueError for an unusable key file."""
        target = open_target(address_of(config.backup_to), Path(config.data_dir))
        return cls(target, Keys(Path(config.backup_key_file) if config.backup_key_file else None))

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
            raise BadFile(name, f"is damaged: {error}") from None
        if (header.history, header.segment, header.number) != (history, segment, number):
            raise BadFile(name, f"is a copy of {piece_name(header.history, header.segment, header.number)}")
        return header, body

    def header(self, history: str, segment: str, number: int) -> Header:
        return self.read_piece(history, segment, number)[0]

    def write_piece(self, header: Header, body: bytes) -> None:
        if header.number == 0:
            self.target.create(f"{ROOT}/{header.history}/{header.segment}")
        self.write(piece_name(header.history, header.segment, header.number), io.BytesIO(pieces.pack(header, body)))

    def read(self, name: str, write: Write) -> None:
        """Pass the plain content of a file to `write`."""
        try:
            with self.target.reading(name) as source:
                self.keys.decrypt(source, write)
        except FileNotFoundError:
            raise BadFile(name, "is missing") from None
        except WrongKey as error:
            raise Locked(name, str(error)) from None
        except Garbled as error:
            raise BadFile(name, f"is damaged: {error}") from None

    def write(self, name: str, source: Reader) -> None:
        with self.target.writing(name) as write:
            self.keys.encrypt(source, write)

    def full_file(self, name: str, scratch: Path) -> Path:
        """A full backup as a plain, checked file: the stored one itself if possible, else a copy at `scratch`."""
        if path := self.target.path(name):
            with suppress(FileNotFoundError), path.open("rb") as stored:
                if stored.read(len(MAGIC)) != MAGIC:
                    self.check_full(name)
                    return path
        with scratch.open("wb") as file:
            self.check_full(name, file.write)
        return scratch

    def check_full(self, name: str, copy: Write = len) -> None:
        """BadFile unless a full backup ends with the SHA-256 of the rest. `copy` gets the plain content."""
        digest, tail = hashlib.sha256(), b""

        def add(block: bytes) -> None:
            nonlocal tail
            copy(block)
            block = tail + block
            digest.update(memoryview(block)[: -pieces.DIGEST_BYTES])
            tail = block[-pieces.DIGEST_BYTES :]

        self.read(name, add)
        if digest.digest() != tail:
            raise BadFile(name, "is damaged: its checksum is wrong")

    def head(self, history: str, known: Header | None = None) -> Header | None:
        """The last piece of the newest segment; None if there is none. An earlier head saves listing its segment."""
        for segment in reversed(self.segments(history)):
            if known is not None and (known.history, known.segment) == (history, segment):
                number = known.number
                while self.target.size(piece_name(history, segment, number + 1)) is not None:
                    number += 1
                return known if number == known.number else self.header(history, segment, number)
            if numbers := self.numbers(history, segment):
                return self.header(history, segment, numbers[-1])
        return None

    def base(self, history: str, segment: str) -> Base | None:
        """None if no full backup leads to the segment. Reads only the first piece of each segment on the way."""
        depth = 0
        with suppress(BadFile):
            while segment:
                header = self.header(history, segment, 0)
                if (size_bytes := self.full_bytes(history, segment)) is not None:
                    return Base(header, size_bytes, depth)
                segment, depth = header.parent_segment if header.parent_segment < segment else "", depth + 1
        return None

    def delete_segment(self, history: str, segment: str) -> None:
        """Delete from the end, so that an interruption leaves a shorter segment."""
        folder = f"{ROOT}/{history}/{segment}"
        ours = [name for name in self.target.names(folder) if _PIECE.match(name) or name.startswith(FULL)]
        self.target.delete(folder, sorted(ours, key=lambda name: (name != FULL, name), reverse=True))

    def verdict(self, history: str) -> Verdict:
        """The result of the last verification by any member."""
        name = f"{ROOT}/{history}/{VERIFIED}"
        with suppress(FileNotFoundError, ValueError, KeyError, TypeError), self.target.reading(name) as source:
            found = json.loads(source.read())
            return Verdict(int(found["time_ms"]), str(found["problem"]))
        return Verdict()

    def note_verdict(self, history: str, verdict: Verdict) -> None:
        with self.target.writing(f"{ROOT}/{history}/{VERIFIED}") as write:
            write(json.dumps(verdict._asdict()).encode())
