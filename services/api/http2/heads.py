"""Request header blocks: decoded with hpack, checked against the rules of HTTP/2 and gRPC, and cached by their bytes.

A request without gRPC's content type is plain HTTP. The rules of gRPC do not apply to it, and its fields are kept
unchanged for the application that answers it.

gRPC clients repeat themselves: once the dynamic table has settled, the header block of a call to one method is always
the same few bytes. So a decoded block is cached by its bytes until the table changes, and a usual call costs one
dictionary lookup. The cache also holds refusals, so a refused block is not decoded again.
"""

from __future__ import annotations

import binascii
import re
from base64 import b64decode
from collections.abc import Container, Iterable
from typing import Final

from hpack import Decoder
from hpack.exceptions import HPACKDecodingError, HPACKError, OversizedHeaderListError
from hpack.huffman_table import decode_huffman
from hpack.table import HeaderTable

from quorate.api.http2 import answers
from quorate.api.http2.limits import ConnectionLimits
from quorate.proto.frames import COMPRESSION_ERROR, ENHANCE_YOUR_CALM, ConnectionFailure

Field = tuple[bytes, bytes]

_STATIC: Final = ((b"", b""), *HeaderTable.STATIC_TABLE)  # the numbers of RFC 7541 begin at 1
_STATIC_LAST: Final = HeaderTable.STATIC_TABLE_LENGTH
_QUICK_BLOCK_BYTES_MAX: Final = 512

_CACHED_BLOCKS_MAX: Final = 256
_CACHED_BASES_MAX: Final = 64
_CACHED_BYTES_MAX: Final = 8_192  # larger blocks are rare, and a client could fill the caches with them
_DECODED_OVER_LIMIT: Final = 4  # a list up to this many times the announced limit is answered with 431
_FIELD_OVERHEAD: Final = 32  # RFC 9113, 6.5.2: the size of a field beyond its bytes

_TIMEOUT: Final = re.compile(rb"([0-9]{1,8})([HMSmun])")
_TIMEOUT_UNITS: Final = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}
_NAME: Final = re.compile(rb"[!#$%&'*+\-.^_`|~0-9a-z]+")
_BAD_VALUE: Final = re.compile(rb"[\x00\r\n]")  # outer spaces pass, as in Go: metadata may have them
_CONNECTION_FIELDS: Final = frozenset(
    (b"connection", b"proxy-connection", b"keep-alive", b"transfer-encoding", b"upgrade")
)
_PSEUDO_FIELDS: Final = frozenset((b":method", b":scheme", b":path", b":authority"))
_NOT_METADATA: Final = frozenset(
    (b"content-type", b"content-length", b"te", b"grpc-timeout", b"grpc-encoding", b"grpc-accept-encoding")
)
GRPC: Final = b"application/grpc"  # a content type that contains this is handled as gRPC
_ENCODINGS: Final = frozenset((b"", b"identity", b"gzip", b"deflate"))


class Kept:
    """Cache slot for the host. A separate object, to avoid a reference cycle."""

    __slots__ = ("context",)

    def __init__(self) -> None:
        self.context: object = None


class RequestHead:
    """The parsed headers of a request. Immutable, and shared by all requests with the same headers."""

    __slots__ = (
        "content_length",
        "encoding",
        "fields",
        "has_pseudo_fields",
        "is_plain",
        "is_quick",
        "is_streaming",
        "is_unary",
        "kept",
        "malformed",
        "metadata",
        "path",
        "refusal",
        "timeout_s",
    )

    def __init__(self) -> None:
        self.kept = Kept()  # shared by all heads that differ only in the timeout
        self.path = b""
        self.metadata: tuple[tuple[bytes, bytes], ...] = ()  # in order; values of -bin keys are decoded
        self.timeout_s: float | None = None  # grpc-timeout
        self.encoding = b""  # grpc-encoding; empty when not given
        self.content_length = -1  # -1 when not given
        self.has_pseudo_fields = False  # false for trailers
        self.is_quick = False  # unary, and only the framing remains to be checked
        self.is_unary = False  # one complete message, reported as one event
        self.is_streaming = False  # a gRPC call that is not unary
        self.is_plain = False  # not gRPC: the body is reported in pieces as it arrives
        self.fields: tuple[Field, ...] = ()  # of a plain request: all fields, unchanged
        self.malformed = False  # RFC 9113, 8.1.1: the stream is reset
        self.refusal = b""  # header block of the answer, if the headers alone determine it

    def with_timeout(self, timeout_s: float | None) -> RequestHead:
        """Copy the head with another timeout."""
        head = RequestHead.__new__(RequestHead)
        head.kept = self.kept
        head.path = self.path
        head.metadata = self.metadata
        head.timeout_s = timeout_s
        head.encoding = self.encoding
        head.content_length = self.content_length
        head.has_pseudo_fields = self.has_pseudo_fields
        head.is_quick = self.is_quick
        head.is_unary = self.is_unary
        head.is_streaming = self.is_streaming
        head.is_plain = self.is_plain
        head.fields = self.fields
        head.malformed = self.malformed
        head.refusal = self.refusal
        return head


def timeout_seconds(value: bytes) -> float:
    """Parse a grpc-timeout into seconds. Raises ValueError if it is invalid."""
    match = _TIMEOUT.fullmatch(value)
    if match is None:
        raise ValueError(value)
    return int(match[1]) * _TIMEOUT_UNITS[match[2]]


def binary_value(value: bytes) -> bytes:
    """Decode the value of a -bin header: base64 with or without padding. Raises ValueError."""
    try:
        return b64decode(value + b"=" * (-len(value) % 4), validate=True)
    except binascii.Error as error:
        raise ValueError(value) from error


class HeadDecoder:
    """The HPACK state of the requests of one connection."""

    __slots__ = ("_bases", "_decoder", "_list_bytes_max", "_unary", "known")

    def __init__(self, limits: ConnectionLimits, unary: Container[bytes]) -> None:
        self._list_bytes_max = limits.header_list_bytes_max
        self._decoder = Decoder(max_header_list_size=self._list_bytes_max * _DECODED_OVER_LIMIT)
        self._unary = unary
        self.known: dict[bytes, RequestHead] = {}  # valid until the dynamic table changes
        self._bases: dict[tuple[Field, ...], RequestHead] = {}  # checked field lists

    def decode(self, block: bytes) -> RequestHead:
        """Decode a header block. Raises ConnectionFailure when the compression state is lost."""
        table = self._decoder.header_table
        entries = table.dynamic_entries
        before = entries[0] if entries else None
        count, size = len(entries), table.maxsize
        try:
            fields = self._fields(block)
        except OversizedHeaderListError as error:
            raise ConnectionFailure(ENHANCE_YOUR_CALM, "header list too large") from error
        except (HPACKError, IndexError) as error:
            raise ConnectionFailure(COMPRESSION_ERROR, "header block cannot be decoded") from error
        entries = table.dynamic_entries
        unchanged = len(entries) == count and table.maxsize == size
        unchanged = unchanged and (entries[0] if entries else None) is before
        head = self._classified(fields)
        if not unchanged:
            self.known.clear()
        elif len(self.known) < _CACHED_BLOCKS_MAX and len(block) <= _CACHED_BYTES_MAX:
            self.known[block] = head
        return head

    def _fields(self, block: bytes) -> list[Field]:
        """Decode the fields of a block in order. Raises HPACKError and IndexError.

        Clients that set deadlines add one new table entry with every call, so their blocks are never the same. Such
        blocks consist of indexes and of short literals that enter the table. They are decoded here, four times faster
        than by hpack's general decoder, which handles everything else.
        """
        fields: list[Field] = []
        table = self._decoder.header_table
        entries = table.dynamic_entries
        at, end = 0, len(block)
        while at < end <= _QUICK_BLOCK_BYTES_MAX:
            first = block[at]
            if first & 0x80:
                index = first & 0x7F
                if not 0 < index < 0x7F:
                    break
                fields.append(_STATIC[index] if index <= _STATIC_LAST else entries[index - _STATIC_LAST - 1])
                at += 1
                continue
            index = first & 0x3F
            if not first & 0x40 or not 0 < index < 0x3F or at + 1 == end:
                break
            length = block[at + 1] & 0x7F
            stop = at + 2 + length
            if length == 0x7F or stop > end:
                break
            value = block[at + 2 : stop]
            if block[at + 1] & 0x80:
                value = decode_huffman(value)
            name = (_STATIC[index] if index <= _STATIC_LAST else entries[index - _STATIC_LAST - 1])[0]
            table.add(name, value)
            fields.append((name, value))
            at = stop
        if at < end:
            if fields and block[at] & 0xE0 == 0x20:
                raise HPACKDecodingError("table size update behind a field")
            fields += [(bytes(name), bytes(value)) for name, value in self._decoder.decode(block[at:], raw=True)]
        return fields

    def _classified(self, fields: list[Field]) -> RequestHead:
        """The head for a field list. Lists that differ only in their timeout are checked once."""
        sent = fields
        timeouts = [field for field in fields if field[0] == b"grpc-timeout"]
        if timeouts:
            fields = [field for field in fields if field not in timeouts]
        key = tuple(fields)
        head = self._bases.get(key)
        if head is None:
            head = classify(key, self._list_bytes_max, self._unary)
            if len(self._bases) >= _CACHED_BASES_MAX:
                self._bases.clear()
            if sum(len(name) + len(value) for name, value in key) <= _CACHED_BYTES_MAX:
                self._bases[key] = head
        if not timeouts:
            return head
        if head.is_plain:  # the application parses the field itself
            plain = head.with_timeout(None)
            plain.fields = tuple(sent)
            return plain
        try:
            return head.with_timeout(timeout_seconds(timeouts[-1][1]))
        except ValueError:
            refused = head.with_timeout(None)
            refused.is_unary = refused.is_quick = False
            refused.refusal = refused.refusal or answers.trailers_only(answers.INTERNAL, "malformed grpc-timeout")
            return refused


def classify(fields: Iterable[Field], list_bytes_max: int, unary: Container[bytes]) -> RequestHead:
    """Check the fields and classify the request: a call, a refusal, or a malformed request."""
    head = RequestHead()
    pseudo: dict[bytes, bytes] = {}
    regular: dict[bytes, bytes] = {}
    metadata: list[tuple[bytes, bytes]] = []
    size = 0
    binary_is_broken = False
    for name, value in fields:
        size += len(name) + len(value) + _FIELD_OVERHEAD
        if name[:1] == b":":
            if regular or name in pseudo or name not in _PSEUDO_FIELDS or _BAD_VALUE.search(value):
                head.malformed = True
            pseudo[name] = value
            continue
        if name in _CONNECTION_FIELDS or not _NAME.fullmatch(name) or _BAD_VALUE.search(value):
            head.malformed = True
        regular[name] = value
        if name in _NOT_METADATA:
            continue
        if name.endswith(b"-bin"):
            try:
                metadata.extend((name, binary_value(part)) for part in value.split(b","))
            except ValueError:
                binary_is_broken = True
        else:
            metadata.append((name, value))
    head.has_pseudo_fields = bool(pseudo)
    head.path = pseudo.get(b":path", b"")
    head.metadata = tuple(metadata)
    head.encoding = regular.get(b"grpc-encoding", b"")
    if not (pseudo.get(b":method") and pseudo.get(b":scheme") and head.path):
        head.malformed = True
    length = regular.get(b"content-length")
    if length is not None:
        if length.isdigit():
            head.content_length = int(length)
        else:
            head.malformed = True
    if GRPC not in regular.get(b"content-type", b"").lower() and size <= list_bytes_max:
        head.is_plain = True
        head.fields = tuple(fields)
        return head
    head.refusal = _refusal(pseudo, regular, size > list_bytes_max, binary_is_broken)
    head.is_unary = not head.refusal and not head.malformed and head.path in unary
    head.is_streaming = not head.is_unary
    head.is_quick = head.is_unary and head.content_length < 0
    return head


def _refusal(
    pseudo: dict[bytes, bytes], regular: dict[bytes, bytes], is_too_large: bool, binary_is_broken: bool
) -> bytes:
    """The header block that refuses an invalid call; empty if the call is valid."""
    if is_too_large:
        return answers.http_refusal(431, "header list too large")
    content_type = regular.get(b"content-type", b"")
    kind = content_type.lower()
    if pseudo.get(b":method") != b"POST":
        return answers.http_refusal(405, "a gRPC call is a POST", allow=b"POST")
    if kind != b"application/grpc" and not kind.startswith((b"application/grpc+", b"application/grpc;")):
        text = content_type.decode("latin-1")
        return answers.http_refusal(415, f'invalid gRPC request content-type "{text}"')
    encoding = regular.get(b"grpc-encoding", b"")
    if encoding not in _ENCODINGS:
        text = encoding.decode("latin-1")
        return answers.undecodable(f'grpc: Decompressor is not installed for grpc-encoding "{text}"')
    if binary_is_broken:
        return answers.trailers_only(answers.INTERNAL, "malformed binary metadata")
    return b""
