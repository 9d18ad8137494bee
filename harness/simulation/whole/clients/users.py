"""Callers with a token, a certificate or neither. They log in through the production code, but without bcrypt."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final

from harness.checking.client import TOKEN_TROUBLE
from harness.checking.permissions import ROOT
from harness.simulation.whole.node import ApiHost
from harness.simulation.whole.system.world import SECOND
from quorate.proto.rpc_pb2 import AuthenticateResponse
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.identity import Caller, Credentials, TokenGrant
from quorate.wire.messages import Op

PASSWORD: Final = b"secret"

Then = Callable[[EtcdError | None], None]


class Claim:
    """The caller that a connection remembers (`api.callers.Claim`)."""

    def __init__(self, token: str | None, common_name: str) -> None:
        self.token = token
        self.common_name = common_name
        self.identity = b""
        self.epoch = -1


class SimUser:
    """A user. Sends no token until a server demands one, and never needs one with a certificate."""

    def __init__(self, name: str, rng: random.Random, has_certificate: bool = False) -> None:
        self.name = name
        self.token = ""
        self._rng = rng
        self._common_name = name if has_certificate else ""
        self._is_asked = False
        self._claim = Claim(None, self._common_name)
        self._connection = (0, 0)

    def enter(self, api: ApiHost, then: Callable[[EtcdError | None, bytes], None]) -> None:
        """Log in if necessary, then call `then(error, identity)`. Runs within the api process."""
        if not self._is_asked or self.token or self._common_name:
            self._identify(api, then)
            return

        def logged_in(error: EtcdError | None) -> None:
            if error == errors.AUTH_NOT_ENABLED:
                self._is_asked = False
            elif error:
                then(error, b"")
                return
            self._identify(api, then)

        self._log_in(api, logged_in)

    def refused(self, error: EtcdError) -> None:
        """Record why a call was rejected."""
        if error.text in TOKEN_TROUBLE or error == errors.AUTH_FAILED:
            self._is_asked = True
            if error != errors.AUTH_OLD_REVISION or self.token.count(".") == 2 or self._rng.random() < 0.5:
                self.token = ""

    def _identify(self, api: ApiHost, then: Callable[[EtcdError | None, bytes], None]) -> None:
        connection = (api.node.number, api.process.life)
        token = self.token or None
        if connection != self._connection or self._claim.token != token:
            self._connection = connection
            self._claim = Claim(token, self._common_name)
        claim = self._claim
        assert api.callers is not None
        api.callers.identify(claim, lambda error: then(error, claim.identity))

    def _log_in(self, api: ApiHost, then: Then) -> None:
        """Log in as `api.v3rpc.auth` does: a linearizable read of the password, the check, and an ordered command."""
        ring = api.ring
        assert ring is not None
        signer = api.node.cluster.signer

        def found(error: EtcdError | None, body: bytes) -> None:
            if error:
                then(error)
                return
            credentials = Credentials.unpack(body)
            if credentials.password_hash != PASSWORD:
                then(errors.AUTH_FAILED)
                return
            letters = "" if signer is not None else "".join(self._rng.choices("abcdefgh", k=16))
            revision = credentials.auth_revision

            def given(error: EtcdError | None, body: bytes) -> None:
                if not error and signer is not None:
                    self.token = signer.sign(Caller(self.name, revision), api.process.world.now / SECOND)
                elif not error:
                    self.token = AuthenticateResponse.FromString(body).token
                then(error)

            try:
                ring.add(ring.writes, Op.AUTHENTICATE, TokenGrant(self.name, letters, revision).pack(), given)
            except CallFailed as failed:
                then(failed.error)

        ring.add(ring.reads, Op.CREDENTIALS, self.name.encode(), found)


class SimStranger(SimUser):
    """A caller who keeps an invalid token and never logs in."""

    def __init__(self, rng: random.Random, token: str) -> None:
        super().__init__("", rng)
        self.token = token

    def refused(self, error: EtcdError) -> None:
        return


def root_of(api: ApiHost) -> bytes:
    """The identity of an operator with a certificate of root."""
    return Caller(ROOT, api.callers.state.revision).pack() if api.callers is not None else b""
