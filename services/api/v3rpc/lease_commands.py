"""Orders the lease commands of a caller in forms that all releases apply alike.

The name in a certificate or a JWT need not be a user's. Such a caller may grant a lease, and renew or revoke one that
has no keys, as in etcd. Version 0.1.0 refuses these commands when it applies them, and version 0.2.0 accepts them. A
check before the log would not be enough, because the user can be deleted while the command is in transit.

So the outcome never depends on whether the caller is a user. A grant carries the identity `ANY_CALLER`. A renewal or
revocation is two commands in one chunk. The first carries `ANY_CALLER` and succeeds if the lease has no keys. The
second carries the caller's identity and decides if the lease has keys. After a successful first command, the second
changes nothing, whether it is refused or not.
"""

from __future__ import annotations

from typing import Final

from quorate.api.calls.protocols import Cancel, Done
from quorate.api.calls.ring import Ring
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.identity import ROOT, UNCHECKED, Caller
from quorate.wire.messages import Op

# The user root exists while auth is enabled. With an outdated auth revision it has no permission for any key.
ANY_CALLER: Final = Caller(ROOT, 0).pack()
_ALWAYS_ALIKE: Final = (b"", ROOT.encode())  # names: all releases refuse a caller without a name, and accept root

Answer = tuple[EtcdError | None, bytes]


def identities(op: int, identity: bytes) -> tuple[bytes, ...]:
    """The identities of the commands that a caller's LEASE_GRANT, LEASE_KEEP_ALIVE or LEASE_REVOKE becomes."""
    if identity[len(UNCHECKED) :] in _ALWAYS_ALIKE:
        return (identity,)
    return (ANY_CALLER,) if op == Op.LEASE_GRANT else (ANY_CALLER, identity)


def order(ring: Ring, op: int, body: bytes, done: Done, expires_at: float | None, identity: bytes) -> Cancel | None:
    """Send a lease command through the log. `done` is called once, unless this raises CallFailed like `Ring.add`."""
    first, *others = identities(op, identity)
    if not others:
        return ring.add(ring.writes, op, body, done, expires_at, first)
    pair = _Pair(done)
    ring.writes.keep_with_next(len(body))
    pair.cancels.append(ring.add(ring.writes, op, body, pair.without_keys, expires_at, first))
    try:
        pair.cancels.append(ring.add(ring.writes, op, body, pair.with_keys, expires_at, identity))
    except CallFailed as failed:
        pair.with_keys(failed.error, b"")
    return pair.cancel


class _Pair:
    """Passes on the answer to the first command, or the answer to the second if the lease has keys."""

    __slots__ = ("_done", "_has_keys", "_second", "cancels")

    def __init__(self, done: Done) -> None:
        self.cancels: list[Cancel | None] = []  # of the two commands
        self._done = done
        self._has_keys = False
        self._second: Answer | None = None  # an answer that came before that of the first command

    def cancel(self) -> None:
        for cancel in filter(None, self.cancels):
            cancel()

    def without_keys(self, error: EtcdError | None, response: bytes) -> None:
        self._has_keys = error == errors.AUTH_OLD_REVISION
        if not self._has_keys:
            self._done(error, response)
        elif self._second is not None:
            self._done(*self._second)

    def with_keys(self, error: EtcdError | None, response: bytes) -> None:
        if self._has_keys:
            self._done(error, response)
        else:
            self._second = error, response
