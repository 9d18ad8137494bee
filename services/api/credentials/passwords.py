"""Hashes and checks passwords without blocking a worker: in threads, with a bounded queue and a cache of good logins.

bcrypt takes tens of milliseconds by design and releases the interpreter lock meanwhile. A verified login is cached
under a keyed digest until the auth revision changes, so a client that logs in repeatedly costs one check (etcd #9713).
The key is drawn at the start of the process, and the digest of a password never leaves the process.
"""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Callable
from typing import Final, TypeVar

import bcrypt

from quorate.wire import errors, system
from quorate.wire.errors import CallFailed

PASSWORD_BYTES_MAX: Final = 72  # bcrypt ignores anything longer
WAITING_MAX: Final = 1024  # checks waiting for a thread; a login above this is refused
REMEMBERED_MAX: Final = 10_000  # verified logins of the current auth revision
THREADS: Final = 2

Result = TypeVar("Result")


class Passwords:
    """Runs the slow part of logins and password changes."""

    def __init__(self, cost: int) -> None:
        self._cost = cost
        self._threads = system.thread_pool(THREADS, "bcrypt")
        self._waiting = 0
        self._key = system.random_bytes(32)
        self._verified: set[bytes] = set()
        self._verified_revision = 0

    async def hash(self, password: str) -> bytes:
        """Return a fresh bcrypt hash. Raises CallFailed if the password is longer than bcrypt reads, or too many calls
        wait.
        """
        secret = password.encode()
        if len(secret) > PASSWORD_BYTES_MAX:
            raise CallFailed(errors.PASSWORD_TOO_LONG)
        return await self._in_thread(bcrypt.hashpw, secret, bcrypt.gensalt(self._cost))

    async def check(self, name: str, password: str, hashed: bytes, auth_revision: int) -> bool:
        """Whether `password` matches `hashed` as of `auth_revision`."""
        # etcd accepted longer passwords until its bcrypt refused them, and hashed their first 72 bytes. Users stored
        # by it log in with the whole password.
        secret = password.encode()[:PASSWORD_BYTES_MAX]
        if auth_revision != self._verified_revision:
            self._verified.clear()
            self._verified_revision = auth_revision
        digest = hmac.digest(self._key, b"%d\0%s\0%s" % (auth_revision, name.encode(), secret) + hashed, "sha256")
        if digest in self._verified:
            return True
        matches = await self._in_thread(_matches, secret, hashed)
        if matches and auth_revision == self._verified_revision and len(self._verified) < REMEMBERED_MAX:
            self._verified.add(digest)
        return matches

    def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def _in_thread(self, work: Callable[[bytes, bytes], Result], secret: bytes, other: bytes) -> Result:
        if self._waiting >= WAITING_MAX:
            raise CallFailed(errors.TOO_MANY_REQUESTS)
        self._waiting += 1
        try:
            return await asyncio.get_running_loop().run_in_executor(self._threads, work, secret, other)
        finally:
            self._waiting -= 1


def _matches(secret: bytes, hashed: bytes) -> bool:
    try:
        return bcrypt.checkpw(secret, hashed)
    except ValueError:  # the stored value is not a bcrypt hash, so no password matches
        return False
