"""JSON web tokens: signs and verifies them with the keys that `--auth-token jwt,...` names.

A token carries the user's name, the auth revision at login and an expiry (etcd's claims `username`, `revision`, `exp`).
So no member has to store it, and any change of users or roles invalidates it. Verification needs only the public key.

Tokens may come from another issuer. As in etcd, `exp` and `nbf` are checked if present, and other claims are ignored.
"""

from __future__ import annotations

import json
import math
from pathlib import Path
from typing import Any, Final

import jwt
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from jwt.algorithms import HMACAlgorithm

from quorate.api.credentials.token_settings import SYMMETRIC, JwtSettings
from quorate.node.tls import pem
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.identity import Caller


class _SharedSecret(HMACAlgorithm):
    """HMAC with the bytes of any file, as in etcd. PyJWT refuses some keys, because a public key could be confused
    with a secret if the token selects the algorithm. Here the settings select the only algorithm.
    """

    def prepare_key(self, key: str | bytes) -> bytes:
        return key if isinstance(key, bytes) else key.encode()

    def check_key_length(self, key: bytes) -> str | None:
        return None


_HASHES: Final = {"HS256": HMACAlgorithm.SHA256, "HS384": HMACAlgorithm.SHA384, "HS512": HMACAlgorithm.SHA512}


class JsonWebTokens:
    """Signs and verifies tokens. Raises OSError or ValueError at the start if a key file does not fit the method."""

    def __init__(self, settings: JwtSettings) -> None:
        self._method = settings.sign_method
        self._ttl_s = settings.ttl_ms / 1000
        self._signatures = jwt.PyJWS([self._method])
        private = Path(settings.private_key_file).read_bytes() if settings.private_key_file else b""
        public = Path(settings.public_key_file).read_bytes() if settings.public_key_file else b""
        self._signing_key: Any = None
        if self._method in SYMMETRIC:
            if not private:
                raise ValueError(f"{settings.private_key_file} is empty")
            self._signatures.unregister_algorithm(self._method)
            self._signatures.register_algorithm(self._method, _SharedSecret(_HASHES[self._method]))
            self._signing_key = self._verifying_key = private
            return
        if private:
            self._signing_key = _private_key(pem.plain(private), settings.private_key_file)
        if public:
            self._verifying_key = _public_key(pem.plain(public), settings.public_key_file)
        else:
            self._verifying_key = self._signing_key.public_key()
        self._check(settings)

    def sign(self, caller: Caller, now_s: float) -> str:
        """Return a token for `caller`, valid for the time to live from `now_s` (Unix seconds)."""
        if self._signing_key is None:
            raise CallFailed(errors.VERIFY_ONLY)
        claims = {"username": caller.name, "revision": caller.auth_revision, "exp": int(now_s + self._ttl_s)}
        return self._signatures.encode(json.dumps(claims).encode(), self._signing_key, self._method)

    def verify(self, token: str, now_s: float) -> Caller:
        """Return the user of a token. Raises CallFailed "invalid auth token" if it is foreign, damaged or expired."""
        try:
            claims = json.loads(self._signatures.decode(token, self._verifying_key, [self._method]))
            name, revision = claims["username"], claims["revision"]
            ends_at, begins_at = claims.get("exp", math.inf), claims.get("nbf", -math.inf)
            name.encode()
            is_good = _is_number(revision) and 0 <= revision < 1 << 64
            is_good = is_good and _is_number(ends_at) and _is_number(begins_at) and begins_at <= now_s < ends_at
            if is_good and isinstance(name, str):
                return Caller(name, int(revision))
        # PyJWT does not handle all valid JSON: deep nesting, lone surrogates, or values of another type.
        except (jwt.InvalidTokenError, AttributeError, LookupError, RecursionError, TypeError, ValueError):
            pass
        raise CallFailed(errors.INVALID_AUTH_TOKEN)

    def _check(self, settings: JwtSettings) -> None:
        """Raises ValueError for keys that do not fit the method or each other."""
        algorithm = self._signatures.get_algorithm_by_name(self._method)
        for key, path in (
            (self._signing_key, settings.private_key_file),
            (self._verifying_key, settings.public_key_file or settings.private_key_file),
        ):
            try:
                if key is not None:
                    algorithm.prepare_key(key)
            except (jwt.InvalidKeyError, TypeError, ValueError):
                raise ValueError(f"{path} holds no key for {self._method}") from None
        if self._signing_key is None:
            return
        try:
            self.verify(self.sign(Caller("", 0), 0.0), 0.0)
        except (CallFailed, jwt.InvalidKeyError, TypeError, ValueError):
            named = (settings.private_key_file, settings.public_key_file)
            raise ValueError(
                f"{' and '.join(filter(None, named))} do not verify each other with {self._method}"
            ) from None


def _is_number(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _public_key(content: bytes, path: str) -> Any:
    """Load the public key from a PEM file, or from the certificate in it."""
    try:
        if b"-----BEGIN CERTIFICATE-----" in content:
            return x509.load_pem_x509_certificate(content).public_key()
        return serialization.load_pem_public_key(content)
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion):
        raise ValueError(f"{path} holds no public key in PEM") from None


def _private_key(content: bytes, path: str) -> Any:
    try:
        return serialization.load_pem_private_key(content, None)
    except ValueError:
        raise ValueError(f"{path} holds no private key in PEM") from None
    except (TypeError, UnsupportedAlgorithm) as error:  # encrypted with a password, or of an unsupported curve
        raise ValueError(f"the key in {path} cannot be used: {error}") from None
