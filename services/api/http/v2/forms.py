"""The parameters of a request, read as Go's net/http does: those of the body come before those of the query."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final
from urllib.parse import unquote_to_bytes

from quorate.api.http.asgi import Header
from quorate.wire.v2 import Ecode, V2Error

FORM: Final = b"application/x-www-form-urlencoded"
METHODS_WITH_FORM: Final = ("POST", "PUT", "PATCH")

_BAD_ESCAPE: Final = re.compile(rb"%(?![0-9A-Fa-f]{2}).{0,2}", re.DOTALL)
_UNSIGNED: Final = re.compile(rb"[0-9]+")
_TRUE: Final = (b"1", b"t", b"T", b"TRUE", b"true", b"True")  # strconv.ParseBool
_FALSE: Final = (b"0", b"f", b"F", b"FALSE", b"false", b"False")


class Parameters:
    """The first value of each parameter counts. The readers raise V2Error for a value of the wrong kind."""

    def __init__(self, values: dict[bytes, bytes]) -> None:
        self._values = values

    def __contains__(self, name: bytes) -> bool:
        return name in self._values

    def text(self, name: bytes) -> bytes:
        """The value, or an empty one."""
        return self._values.get(name, b"")

    def flag(self, name: bytes, *, is_quoted: bool = True) -> bool:
        """A boolean, false if it is not given."""
        value = self._values.get(name, b"0")
        if value not in _TRUE and value not in _FALSE:
            shown = b'"%b"' % name if is_quoted else name
            raise V2Error(Ecode.INVALID_FIELD, b"invalid value for " + shown)
        return value in _TRUE

    def number(self, name: bytes, code: Ecode) -> int:
        """An unsigned number of 64 bits, 0 if it is not given. The V2Error for anything else has this code."""
        value = self._values.get(name, b"0")
        if not _UNSIGNED.fullmatch(value) or len(value) > 1000 or int(value) >= 1 << 64:
            raise V2Error(code, b'invalid value for "%b"' % name)
        return int(value)


def form_of(method: str, headers: Iterable[Header], body: bytes, query: bytes) -> Parameters:
    """The form of a request. Raises V2Error if a part of it cannot be decoded."""
    values: dict[bytes, bytes] = {}
    if method in METHODS_WITH_FORM and _media_type(headers) == FORM:
        _parse(body, values)
    _parse(query, values)
    return Parameters(values)


def _media_type(headers: Iterable[Header]) -> bytes:
    for name, value in headers:
        if name == b"content-type":
            return value.partition(b";")[0].strip().lower()
    return b""


def _parse(text: bytes, values: dict[bytes, bytes]) -> None:
    for part in text.split(b"&"):
        if b";" in part:
            raise V2Error(Ecode.INVALID_FORM, b"invalid semicolon separator in query")
        if part:
            name, _, value = part.partition(b"=")
            values.setdefault(_unescaped(name), _unescaped(value))


def _unescaped(text: bytes) -> bytes:
    if bad := _BAD_ESCAPE.search(text):
        raise V2Error(Ecode.INVALID_FORM, b'invalid URL escape "%b"' % bad[0])
    return unquote_to_bytes(text.replace(b"+", b" "))
