"""Identifies callers: a token or certificate becomes the identity in front of each command.

The identity is cached in the `Context` of the call, which a connection keeps for all calls with the same headers. It is
also cached by token, for other connections. `epoch` changes whenever these caches become invalid: at regular intervals,
and at any change of users and roles. Storage reports such a change to every worker before it answers the call that made
it. So a usual call costs one comparison. Storage checks the permissions of a cached identity each time, under the auth
revision that the identity carries.

A certificate names the caller only if the call has no token. If it replaced an expired token, the caller would continue
as another user: clients log in again only when they get "invalid auth token".

Simple tokens stay valid as long as they are used. Storage keeps their expiry. Each worker reports the tokens in use
once in each eighth of the time to live. So a token never lives shorter than etcd's, and at most a quarter longer.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, Protocol

from quorate.api.calls.ring import Ring
from quorate.wire import errors, system
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.identity import UNCHECKED, AuthState, Caller
from quorate.wire.messages import Kind, Op, Part

WAITING_MAX: Final = 20_000  # calls that wait for the identity behind their token
SESSIONS_MAX: Final = 65_536  # cached tokens; above this, storage is asked more often
REFRESHES: Final = 8  # per time to live of a simple token
JWT_CHECK_S: Final = 1.0  # how long a JWT may be used after its expiry
TOKEN_BYTES_MAX: Final = 16_384
NAME_LETTERS_MAX: Final = 256  # of a user in the list of clients; more than a user with a limit has
BEARER: Final = "Bearer "

Then = Callable[[EtcdError | None], None]  # without an error, the context has its identity now


class Claim(Protocol):
    """The caller's part of a call's context. `identity` is valid while `epoch` equals that of `Callers`."""

    token: str | None  # as sent in the metadata
    common_name: str  # of a verified client certificate
    identity: bytes
    epoch: int


class TokenVerifier(Protocol):
    """Verifies tokens without asking storage (see `tokens`)."""

    def verify(self, token: str, now_s: float) -> Caller: ...


class KnownToken:
    """A token that was found valid."""

    __slots__ = ("identity", "is_used")

    def __init__(self, identity: bytes) -> None:
        self.identity = identity
        self.is_used = True  # last report to storage


class Callers:
    """The callers known to one api worker. `verifier` is set for JWT and None for simple tokens."""

    def __init__(self, ring: Ring, verifier: TokenVerifier | None = None, token_ttl_s: float = 300.0) -> None:
        self.epoch = 0
        self.state = AuthState(False, 0)
        self._ring = ring
        self._verifier = verifier
        self._interval_s = JWT_CHECK_S if verifier is not None else token_ttl_s / REFRESHES
        self._sessions: dict[str, KnownToken] = {}
        self._lookups: dict[str, list[tuple[Claim, Then]]] = {}
        self._waiting = 0  # waiting calls, for all tokens
        self._is_ticking = False
        ring.on_open(Part.STORAGE, self._on_state)
        ring.on_message(Part.STORAGE, Kind.AUTH, self._on_state)

    def identify(self, claim: Claim, then: Then) -> None:
        """Set the identity of `claim`, then call `then`. A known identity is set before this returns, others when
        storage has checked the token.
        """
        if claim.epoch == self.epoch:
            then(None)
            return
        try:
            known = self.recognize(claim)
        except CallFailed as failed:
            then(failed.error)
            return
        if known:
            then(None)
        else:
            self.look_up(claim, then)

    def recognize(self, claim: Claim) -> bool:
        """Set the identity of `claim` if it is known here. False: storage has to be asked. Raises CallFailed for an
        invalid token.
        """
        if claim.token is None and not claim.common_name:
            return self._settle(claim, b"")
        if not self.state.enabled:
            return self._settle(claim, UNCHECKED)
        if claim.token is None:
            return self._settle(claim, self._named(claim))
        token = claim.token.removeprefix(BEARER)
        session = self._sessions.get(token)
        if session is None:
            if self._verifier is None:
                return False
            session = self._verified(self._verifier, token)
        session.is_used = True
        return self._settle(claim, session.identity)

    def look_up(self, claim: Claim, then: Then) -> None:
        """Ask storage for the user of the token. `then` is called from the event loop."""
        token = (claim.token or "").removeprefix(BEARER)
        waiting = self._lookups.get(token)
        if self._waiting >= WAITING_MAX:
            then(errors.TOO_MANY_REQUESTS)
        elif waiting is not None:
            self._waiting += 1
            waiting.append((claim, then))
        elif len(token) > TOKEN_BYTES_MAX or not is_text(token):
            then(errors.INVALID_AUTH_TOKEN)
        else:
            self._waiting += 1
            self._lookups[token] = [(claim, then)]
            self._query_storage(token, is_first=True)

    # --- parts -------------------------------------------------------------------------------------------------------

    def _settle(self, claim: Claim, identity: bytes) -> bool:
        claim.identity = identity
        claim.epoch = self.epoch
        return True

    def _named(self, claim: Claim) -> bytes:
        return Caller(claim.common_name, self.state.revision).pack()

    def _verified(self, verifier: TokenVerifier, token: str) -> KnownToken:
        """The session of a JWT, which is verified once in JWT_CHECK_S."""
        session = KnownToken(verifier.verify(token, system.clock.time()).pack())
        self._remember(token, session)
        return session

    def _remember(self, token: str, session: KnownToken) -> None:
        if len(self._sessions) >= SESSIONS_MAX:
            del self._sessions[next(iter(self._sessions))]
        self._sessions[token] = session
        if not self._is_ticking:
            self._is_ticking = True
            self._ring.at(self._ring.now() + self._interval_s, self._tick)

    def _query_storage(self, token: str, is_first: bool) -> None:
        """Ask for this member's applied state first. If that does not know the token, ask again behind all ordered
        commands, as the token may be new.
        """
        lane = self._ring.local if is_first else self._ring.reads
        try:
            self._ring.add(lane, Op.TOKEN, token.encode(), partial(self._on_answer, token, is_first))
        except CallFailed as failed:
            self._ring.soon(self._on_answer, token, False, failed.error, b"")

    def _on_answer(self, token: str, is_first: bool, error: EtcdError | None, identity: bytes) -> None:
        if error == errors.INVALID_AUTH_TOKEN and is_first and _has_simple_form(token):
            self._query_storage(token, is_first=False)
            return
        if not error:
            self._remember(token, KnownToken(identity))
        claims = self._lookups.pop(token, [])
        self._waiting -= len(claims)
        for claim, then in claims:
            if not error:
                self._settle(claim, identity)
            then(error)

    def _on_state(self, body: bytes) -> None:
        self.state = AuthState.unpack(body)
        self._sessions.clear()
        self.epoch += 1

    def _tick(self) -> None:
        """Report the used tokens to storage, drop the others, and invalidate the identities cached in contexts."""
        self.epoch += 1
        sessions, self._sessions = self._sessions, {}
        self._is_ticking = False
        if self._verifier is None:
            for token, session in sessions.items():
                if session.is_used:
                    session.is_used = False
                    self._remember(token, session)
                    self._refresh(token)

    def _refresh(self, token: str) -> None:
        def refreshed(error: EtcdError | None, _identity: bytes) -> None:
            if error == errors.INVALID_AUTH_TOKEN and self._sessions.pop(token, None) is not None:
                self.epoch += 1

        try:
            self._ring.add(self._ring.local, Op.TOKEN, token.encode(), refreshed)
        except CallFailed:
            return  # the node is overloaded; the next eighth reports the token


def user_of(claim: Claim) -> str:
    """The user that `claim` was last identified as; empty if there is none."""
    return Caller.unpack(claim.identity).name[:NAME_LETTERS_MAX] if len(claim.identity) > len(UNCHECKED) else ""


def _has_simple_form(token: str) -> bool:
    """Whether the token consists of letters, a dot and a log index."""
    letters, _, index = token.partition(".")
    return letters.isalpha() and index.isdecimal() and len(token) < 64


def is_text(value: str) -> bool:
    """Whether the bytes of the header were UTF-8. Other bytes are represented as surrogates."""
    return value.isascii() or not any("\ud800" <= letter <= "\udfff" for letter in value)
