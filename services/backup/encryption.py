"""Encrypts stored files in the format of age (age-encryption.org/v1), so that the program `age` reads them too."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from quorate.backup.targets import Reader, Write
from quorate.node.backups import secret_keys

MAGIC: Final = b"age-encryption.org/"
BLOCK_BYTES: Final = 1 << 20


class WrongKey(Exception):
    """The file is encrypted, and none of the keys fits."""


class Garbled(Exception):
    """An encrypted file was changed or cut short."""


class Keyring:
    """The keys of a key file, or none. The first one encrypts; all decrypt. ValueError for an unusable file."""

    def __init__(self, file: Path | None = None) -> None:
        self._identities: list[Any] = []
        self.public = ""  # of the first key
        if file is not None:
            self._identities = secret_keys(file)
            self.public = str(self._identities[0].to_public())

    def encrypt(self, source: Reader, write: Write) -> None:
        """Copy a stream, encrypted if there is a key."""
        if not self._identities:
            _copy(source, write)
            return
        import pyrage

        _Streams(source, write).run(pyrage.encrypt_io, [self._identities[0].to_public()])

    def decrypt(self, source: Reader, write: Write) -> None:
        """Copy a stream, decrypted if it is encrypted. WrongKey or Garbled if that is impossible.

        An error of `source` or `write` is raised unchanged.
        """
        start = b""
        while len(start) < len(MAGIC) and (block := source.read(len(MAGIC) - len(start))):
            start += block
        if start != MAGIC:
            write(start)
            _copy(source, write)
            return
        if not self._identities:
            raise WrongKey("is encrypted: name the key file with --backup-key-file")
        import pyrage

        try:
            _Streams(source, write, start).run(pyrage.decrypt_io, self._identities)
        except pyrage.DecryptError as error:
            if "no matching keys" in str(error).lower():
                raise WrongKey("is encrypted with a key that is not in the key file") from None
            raise Garbled(str(error)) from None


def _copy(source: Reader, write: Write) -> None:
    while block := source.read(BLOCK_BYTES):
        write(block)


class _Streams:
    """Both ends of a call of pyrage, which would turn their exceptions into its own or drop them."""

    def __init__(self, source: Reader, write: Write, start: bytes = b"") -> None:
        self._source = source
        self._write = write
        self._start = start
        self._failure: Exception | None = None

    def run(self, function: Callable[..., None], keys: list[Any]) -> None:
        try:
            function(self, self, keys)
        except OSError as error:  # the library's error for a damaged block
            raise self._failure or Garbled(str(error)) from None
        except Exception:  # any error of the library; the failure of an end is its cause
            if self._failure is None:
                raise
        if self._failure is not None:
            raise self._failure

    def read(self, size: int) -> bytes:
        start, self._start = self._start[:size], self._start[size:]
        return start or bytes(self._noting(self._source.read, size))

    def write(self, data: bytes) -> int:
        self._noting(self._write, data)
        return len(data)

    def flush(self) -> None:
        """Nothing is buffered here."""

    def _noting(self, function: Callable[[Any], Any], argument: object) -> Any:
        if self._failure is not None:
            raise self._failure
        try:
            return function(argument)
        except Exception as error:  # raised again by `run`
            self._failure = error
            raise
