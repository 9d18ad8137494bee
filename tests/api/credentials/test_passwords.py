"""Password checks outside the event loop: right and wrong passwords, the cache of good logins, the queue limit."""

import asyncio

import bcrypt
import pytest

from quorate.api.credentials import passwords
from quorate.api.credentials.passwords import Passwords
from quorate.wire import errors
from quorate.wire.errors import CallFailed

COST = 4  # the lowest cost that bcrypt allows


async def test_a_hash_matches_only_its_password() -> None:
    work = Passwords(COST)
    hashed = await work.hash("secret")
    assert await work.check("alice", "secret", hashed, 1)
    assert not await work.check("alice", "Secret", hashed, 1)
    assert not await work.check("alice", "x" * 73, hashed, 1)
    assert not await work.check("alice", "secret", b"", 1)
    work.close()


def test_a_password_longer_than_bcrypt_reads_is_refused() -> None:
    with pytest.raises(CallFailed) as failure:
        asyncio.run(Passwords(COST).hash("x" * 73))
    assert errors.PASSWORD_TOO_LONG == failure.value.error


async def test_a_successful_login_is_cached_until_the_auth_revision_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    checked: list[bytes] = []

    def counting(secret: bytes, hashed: bytes) -> bool:
        checked.append(secret)
        return bcrypt.checkpw(secret, hashed)

    monkeypatch.setattr(passwords, "_matches", counting)

    work = Passwords(COST)
    hashed = await work.hash("secret")
    for revision in (1, 1, 2, 2):
        assert await work.check("alice", "secret", hashed, revision)
    assert [b"secret"] * 2 == checked
    assert not await work.check("alice", "wrong", hashed, 2)
    assert not await work.check("alice", "wrong", hashed, 2)
    assert [b"secret", b"secret", b"wrong", b"wrong"] == checked
    work.close()


async def test_more_waiting_logins_than_the_bound_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(passwords, "WAITING_MAX", 3)

    work = Passwords(COST)
    hashed = bcrypt.hashpw(b"secret", bcrypt.gensalt(COST))
    logins = [work.check(f"user {n}", "secret", hashed, 1) for n in range(5)]
    results = await asyncio.gather(*logins, return_exceptions=True)
    assert [True] * 3 == results[:3]
    for refused in results[3:]:
        assert isinstance(refused, CallFailed)
        assert errors.TOO_MANY_REQUESTS == refused.error
    work.close()


async def test_a_password_that_older_etcd_cut_to_72_bytes_still_works() -> None:
    stored = bcrypt.hashpw(b"x" * 72, bcrypt.gensalt(COST))

    work = Passwords(COST)
    assert await work.check("app", "x" * 87, stored, 1)
    assert not await work.check("app", "x" * 71, stored, 1)
    work.close()
