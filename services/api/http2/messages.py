"""gRPC's message framing inside DATA: a flag byte, four bytes of length, and the message; and its compression."""

import zlib
from struct import Struct
from typing import Final

from quorate.api.http2 import answers

PREFIX_BYTES: Final = 5
prefix: Final = Struct(">BI")  # compressed flag, length

_WINDOW_BITS: Final = {b"gzip": 31, b"deflate": 15}  # zlib's window sizes for the two containers


class MessageRefused(Exception):
    """The server refuses a message. Holds the status of the answer."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message


def pop_message(buffer: bytearray, encoding: bytes, bytes_max: int) -> bytes | None:
    """Remove the first complete message from `buffer` and return it. None if there is no complete one yet.

    Raises MessageRefused as soon as the length exceeds `bytes_max`. Also raises it if the compression was not declared,
    the message is damaged, or its decompressed size exceeds `bytes_max`.
    """
    if len(buffer) < PREFIX_BYTES:
        return None
    compressed, length = prefix.unpack_from(buffer)
    if length > bytes_max:
        raise MessageRefused(
            answers.RESOURCE_EXHAUSTED, f"grpc: received message larger than max ({length} vs. {bytes_max})"
        )
    if compressed > 1:
        raise MessageRefused(answers.INTERNAL, f"grpc: received unexpected payload format {compressed}")
    end = PREFIX_BYTES + length
    if len(buffer) < end:
        return None
    with memoryview(buffer) as view:
        message = bytes(view[PREFIX_BYTES:end])
    del buffer[:end]
    return decompressed(message, encoding, bytes_max) if compressed else message


def decompressed(message: bytes, encoding: bytes, bytes_max: int) -> bytes:
    """Decompress a message of this `encoding`, up to `bytes_max`. Raises MessageRefused."""
    bits = _WINDOW_BITS.get(encoding)
    if bits is None:
        raise MessageRefused(answers.INTERNAL, "grpc: compressed flag set with identity or empty encoding")
    inflater = zlib.decompressobj(bits)
    try:
        out = inflater.decompress(message, bytes_max + 1)
    except zlib.error as error:
        raise MessageRefused(answers.INTERNAL, f"grpc: failed to decompress the received message: {error}") from error
    if len(out) > bytes_max:
        raise MessageRefused(
            answers.RESOURCE_EXHAUSTED, f"grpc: received message after decompression larger than max {bytes_max}"
        )
    if not inflater.eof:
        raise MessageRefused(answers.INTERNAL, "grpc: failed to decompress the received message: it is cut short")
    return out
