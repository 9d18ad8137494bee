"""Precomputed response header blocks: the two of a successful call, trailers with a status, and refusals.

Responses need no HPACK encoder, as a gRPC server sends only a few different header fields. The two blocks of every
successful answer enter the peer's dynamic table once and then take one or two bytes. All others are literals that do
not change the table, so they can be cached for all connections.
"""

from typing import Final

from quorate.proto.frames import integer

OK: Final = 0
UNKNOWN: Final = 2
RESOURCE_EXHAUSTED: Final = 8
UNIMPLEMENTED: Final = 12
INTERNAL: Final = 13

_STATUS_200: Final = b"\x88"  # RFC 7541, static table entry 8
_STATUS_NAME: Final = 8
_CONTENT_TYPE_NAME: Final = 31
_GRPC: Final = b"application/grpc"
_TRAILER_CACHE_MAX: Final = 1_024

_UNRESERVED: Final = frozenset(range(0x20, 0x7F)) - {ord("%")}


def literal(name: bytes | int, value: bytes, *, first: int = 0x00, name_bits: int = 4) -> bytes:
    """Encode a literal header field. `name` is its text or its index in the static table. By default the field is not
    indexed.
    """
    if isinstance(name, int):
        head = integer(name, name_bits, first)
    else:
        head = bytes((first,)) + integer(len(name), 7, 0) + name
    return head + integer(len(value), 7, 0) + value


def indexed_literal(name: bytes | int, value: bytes) -> bytes:
    """Encode a literal header field that enters the peer's dynamic table."""
    return literal(name, value, first=0x40, name_bits=6)


HEAD_PLAIN: Final = _STATUS_200 + literal(_CONTENT_TYPE_NAME, _GRPC)
TAIL_PLAIN: Final = literal(b"grpc-status", b"0")
TABLE_SIZE_ZERO: Final = b"\x20"  # "the dynamic table is empty from here on"

# The first answer of a connection adds the two fields to the peer's table. content-type is entry 62 until
# grpc-status becomes 62 and moves it to 63. After that a block is one or two index bytes.
HEAD_TEACHING: Final = _STATUS_200 + indexed_literal(_CONTENT_TYPE_NAME, _GRPC)
HEAD_TAUGHT_ALONE: Final = b"\x88\xbe"
TAIL_TEACHING: Final = indexed_literal(b"grpc-status", b"0")
HEAD_TAUGHT: Final = b"\x88\xbf"
TAIL_TAUGHT: Final = b"\xbe"


def percent_encoded(message: str) -> bytes:
    """Encode `message` for the grpc-message header: UTF-8, with everything but printable ASCII as %XX."""
    data = message.encode("utf-8", "surrogatepass")
    return b"".join(bytes((byte,)) if byte in _UNRESERVED else b"%%%02X" % byte for byte in data)


_trailers: dict[tuple[int, str], bytes] = {}


def trailers(code: int, message: str) -> bytes:
    """The header block that ends a call whose response headers were sent before."""
    block = _trailers.get((code, message))
    if block is None:
        block = literal(b"grpc-status", b"%d" % code)
        if message:
            block += literal(b"grpc-message", percent_encoded(message))
        if len(_trailers) >= _TRAILER_CACHE_MAX:
            _trailers.clear()
        _trailers[code, message] = block
    return block


def trailers_only(code: int, message: str) -> bytes:
    """The single header block of a call that fails before any response message."""
    return HEAD_PLAIN + trailers(code, message)


def undecodable(message: str) -> bytes:
    """UNIMPLEMENTED for an unsupported compression, with a list of the supported ones."""
    return trailers_only(UNIMPLEMENTED, message) + literal(b"grpc-accept-encoding", b"identity,deflate,gzip")


def http_refusal(status: int, message: str, *, allow: bytes = b"") -> bytes:
    """The header block that refuses a request other than gRPC: an HTTP status and, for gRPC clients, the reason."""
    block = literal(_STATUS_NAME, b"%d" % status)
    if allow:
        block += literal(b"allow", allow)
    return block + literal(_CONTENT_TYPE_NAME, _GRPC) + trailers(UNKNOWN, message)
