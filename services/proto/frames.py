"""Constants and layouts of RFC 9113: frame kinds, flags, error codes, settings, and the encoding of frames."""

from struct import Struct
from typing import Final

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_PREFACE_START: Final = PREFACE[:3]  # no HTTP/1.1 method begins like this

DATA: Final = 0x0
HEADERS: Final = 0x1
PRIORITY: Final = 0x2
RST_STREAM: Final = 0x3
SETTINGS: Final = 0x4
PUSH_PROMISE: Final = 0x5
PING: Final = 0x6
GOAWAY: Final = 0x7
WINDOW_UPDATE: Final = 0x8
CONTINUATION: Final = 0x9

END_STREAM: Final = 0x1
ACK: Final = 0x1
END_HEADERS: Final = 0x4
PADDED: Final = 0x8
PRIORITY_FLAG: Final = 0x20

NO_ERROR: Final = 0x0
PROTOCOL_ERROR: Final = 0x1
INTERNAL_ERROR: Final = 0x2
FLOW_CONTROL_ERROR: Final = 0x3
SETTINGS_TIMEOUT: Final = 0x4
STREAM_CLOSED: Final = 0x5
FRAME_SIZE_ERROR: Final = 0x6
REFUSED_STREAM: Final = 0x7
CANCEL: Final = 0x8
COMPRESSION_ERROR: Final = 0x9
CONNECT_ERROR: Final = 0xA
ENHANCE_YOUR_CALM: Final = 0xB

HEADER_TABLE_SIZE: Final = 0x1
ENABLE_PUSH: Final = 0x2
MAX_CONCURRENT_STREAMS: Final = 0x3
INITIAL_WINDOW_SIZE: Final = 0x4
MAX_FRAME_SIZE: Final = 0x5
MAX_HEADER_LIST_SIZE: Final = 0x6

FRAME_HEADER_BYTES: Final = 9
FRAME_BYTES_DEFAULT: Final = 16_384  # the smallest maximum that a peer may set, and the default
FRAME_BYTES_LARGEST: Final = (1 << 24) - 1
WINDOW_DEFAULT: Final = 65_535
WINDOW_LARGEST: Final = (1 << 31) - 1
STREAM_ID_LARGEST: Final = (1 << 31) - 1
HEADER_TABLE_DEFAULT: Final = 4_096

frame_header: Final = Struct(">IBI")  # length << 8 | kind, flags, stream id
_uint32: Final = Struct(">I")
_setting: Final = Struct(">HI")


def frame(kind: int, flags: int, stream_id: int, payload: bytes = b"") -> bytes:
    """Encode a complete frame."""
    return frame_header.pack(len(payload) << 8 | kind, flags, stream_id) + payload


def settings(values: dict[int, int]) -> bytes:
    """Encode a SETTINGS frame with these identifiers and values, in their order."""
    return frame(SETTINGS, 0, 0, b"".join(_setting.pack(name, value) for name, value in values.items()))


def window_update(stream_id: int, increment: int) -> bytes:
    """Encode a WINDOW_UPDATE frame. Stream 0 is the connection."""
    return frame(WINDOW_UPDATE, 0, stream_id, _uint32.pack(increment))


def rst_stream(stream_id: int, error_code: int) -> bytes:
    """Encode a RST_STREAM frame."""
    return frame(RST_STREAM, 0, stream_id, _uint32.pack(error_code))


def goaway(last_stream_id: int, error_code: int, reason: bytes) -> bytes:
    """Encode a GOAWAY frame: streams above `last_stream_id` were not and will not be processed."""
    return frame(GOAWAY, 0, 0, _uint32.pack(last_stream_id) + _uint32.pack(error_code) + reason)


def setting_pairs(payload: bytes) -> list[tuple[int, int]]:
    """The (identifier, value) pairs of a SETTINGS payload whose length is a multiple of six."""
    return list(_setting.iter_unpack(payload))


def uint31(payload: bytes) -> int:
    """Decode the first four bytes as a number without the reserved bit."""
    return int(_uint32.unpack_from(payload)[0]) & 0x7FFF_FFFF


def uint32(payload: bytes) -> int:
    """Decode the first four bytes as a number."""
    return int(_uint32.unpack_from(payload)[0])


class ConnectionFailure(Exception):
    """The peer violated the protocol. The answer is GOAWAY, and the connection is closed (RFC 9113, 5.4.1)."""

    def __init__(self, error_code: int, reason: str) -> None:
        super().__init__(reason)
        self.error_code = error_code
        self.reason = reason


class StreamFailure(Exception):
    """An error of one stream. The answer is RST_STREAM, and the connection continues (RFC 9113, 5.4.2)."""

    def __init__(self, stream_id: int, error_code: int) -> None:
        super().__init__(stream_id, error_code)
        self.stream_id = stream_id
        self.error_code = error_code


def unpadded(payload: bytes) -> bytes:
    """The payload of a frame with the PADDED flag."""
    if not payload:
        raise ConnectionFailure(FRAME_SIZE_ERROR, "padded frame without its length")
    if payload[0] >= len(payload):
        raise ConnectionFailure(PROTOCOL_ERROR, "padding longer than its frame")
    return payload[1 : len(payload) - payload[0]]


def is_http2(first: bytes) -> bool | None:
    """Whether a connection that begins with these bytes speaks HTTP/2. None while there are too few of them."""
    if len(first) < len(_PREFACE_START) and _PREFACE_START.startswith(first):
        return None
    return first.startswith(_PREFACE_START)


def has_request(first: bytes) -> bool:
    """Whether the first bytes of an HTTP/2 connection, from the preface on, reach a HEADERS frame."""
    position = len(PREFACE)
    while position + 3 < len(first):  # a frame begins with three bytes of length and one of type
        if first[position + 3] == HEADERS:
            return True
        position += FRAME_HEADER_BYTES + int.from_bytes(first[position : position + 3], "big")
    return False


def integer(value: int, prefix_bits: int, first: int) -> bytes:
    """Encode an integer (RFC 7541, 5.1): `value` in the low `prefix_bits` of a byte whose other bits are `first`."""
    limit = (1 << prefix_bits) - 1
    if value < limit:
        return bytes((first | value,))
    out = bytearray((first | limit,))
    value -= limit
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)
