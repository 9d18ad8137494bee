"""Keys and values in URLs and JSON. Percent-encoding stands for any byte, base64 for bytes that are not text."""

import base64
from typing import Annotated, Any, Final, NamedTuple
from urllib.parse import unquote_to_bytes

from fastapi import Depends, Path, Query, Request

from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code

REVISION_MAX: Final = 2**38  # far beyond any store


async def _key_in_query(
    _text: Annotated[
        str | None, Query(alias="key", description="The key, if the path ends before it: `/?key=..`.")
    ] = None,
) -> None:
    """Documents the parameter, whose name is taken in `key_of`."""


async def key_of(
    request: Request,
    _documented: Annotated[None, Depends(_key_in_query)],
    key: Annotated[str, Path(description="The key; percent-encoding stands for any byte.", examples=["greeting"])],
) -> bytes:
    """The exact bytes of the key: the path after `/v1/…/`, or else the parameter `key`.

    Browsers and proxies remove `.` and `..` from a path, even if they are encoded. They leave a query alone.
    """
    raw: bytes = request.scope["raw_path"].partition(b"?")[0]
    in_path, in_query = unquote_to_bytes(raw.split(b"/", 3)[3]), query_bytes(request, "key")
    if in_path and in_query:  # clients generated from the document of 0.3.0 always send `key=`
        raise CallFailed.of(Code.INVALID_ARGUMENT, "key: the path names a key too; give only one of them")
    if found := in_path or in_query:
        return found
    raise CallFailed(errors.EMPTY_KEY)


KeyOfPath = Annotated[bytes, Depends(key_of)]


def query_bytes(request: Request, name: str) -> bytes | None:
    """The exact bytes of a query parameter, None if it is missing. The last one counts."""
    found = None
    for part in bytes(request.scope["query_string"]).split(b"&"):
        given, _, value = part.partition(b"=")
        if unquote_to_bytes(given.replace(b"+", b" ")) == name.encode():
            found = unquote_to_bytes(value.replace(b"+", b" "))
    return found


def _query(name: str, description: str, **rest: Any) -> Any:
    """A dependency that reads a parameter as bytes and documents it as text."""

    async def read(
        request: Request, _text: Annotated[str, Query(alias=name, description=description, **rest)] = ""
    ) -> bytes:
        return query_bytes(request, name) or b""

    return Depends(read)


Prefix = Annotated[bytes, _query("prefix", "Only keys with this prefix. Percent-encoding stands for any byte.")]
Delimiter = Annotated[str, Query(description="The end of a folder's name; empty: no folders.", max_length=16)]


async def _required_prefix(
    request: Request,
    _text: Annotated[str, Query(alias="prefix", min_length=1, description="Prefix of the keys.", examples=["app/"])],
) -> bytes:
    return query_bytes(request, "prefix") or b""


RequiredPrefix = Annotated[bytes, Depends(_required_prefix)]


def text_of(data: bytes) -> str:
    """Text for a sentence. Invalid UTF-8 becomes U+FFFD."""
    return data.decode(errors="replace")


def joined(name: str, text: str | None, encoded: str | None) -> bytes | None:
    """The bytes of a field that a client sent in either form. Raises CallFailed if both forms are given or the base64
    is invalid.
    """
    if encoded is None:
        return None if text is None else text.encode()
    if text is not None:
        raise CallFailed.of(Code.INVALID_ARGUMENT, f"{name} and {name}_base64 exclude each other")
    try:
        return base64.b64decode(encoded, validate=True)
    except ValueError:
        raise CallFailed.of(Code.INVALID_ARGUMENT, f"{name}_base64 is no base64") from None


def lease_id(text: str) -> int:
    """The signed 64-bit integer of protobuf for a lease id, which is written in hexadecimal without a sign."""
    number = int(text, 16)
    return number - 2**64 if number >= 2**63 else number


def lease_text(number: int) -> str:
    """The hexadecimal text of a lease id."""
    return f"{number % 2**64:x}"


class Cursor(NamedTuple):
    """The rest of a list: the revision of all its pages, the next key, and the end."""

    revision: int
    key: bytes
    range_end: bytes

    def text(self) -> str:
        """The cursor as text for a URL. Clients send it back unchanged."""
        packed = b"%d:%d:%b%b" % (self.revision, len(self.key), self.key, self.range_end)
        return base64.urlsafe_b64encode(packed).decode()

    @classmethod
    def parse(cls, text: str) -> "Cursor":
        """The cursor that `text()` wrote. Raises CallFailed for any other text."""
        try:
            revision, length, rest = base64.b64decode(text, b"-_", validate=True).split(b":", 2)
            key = rest[: int(length)]
            if 0 <= int(revision) <= REVISION_MAX:
                return cls(int(revision), key, rest[len(key) :])
        except ValueError:
            pass
        raise CallFailed.of(Code.INVALID_ARGUMENT, "cursor is not the `next` of a page")


def pack_start(start: bytes) -> str | None:
    """The next name of a list as text for a URL; None at the end of the list."""
    return Cursor(0, start, b"").text() if start else None


def start_of(cursor: str) -> bytes:
    """The name that `pack_start` wrote."""
    return Cursor.parse(cursor).key if cursor else b""
