"""ZMTP 3.0, ZeroMQ's stream protocol, for PUSH and PULL sockets without security. Pure: bytes in, messages out.

Specification: https://rfc.zeromq.org/spec/23/. Both ends send a greeting and a READY command without waiting for the
other's. Messages follow once both have arrived. A message here is always one frame.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

Frame = bytes | memoryview  # a view, if the message is large

PUSH: Final = b"PUSH"
PULL: Final = b"PULL"

_GREETING_BYTES: Final = 64
_GREETING: Final = b"\xff" + bytes(8) + b"\x7f" + b"\x03\x00" + b"NULL".ljust(20, b"\0") + bytes(32)
_MECHANISM: Final = slice(12, 32)
_MORE, _LONG, _COMMAND = 1, 2, 4  # flags of a frame
_LONG_HEADER: Final = Struct(">BQ")  # flags, size
_LARGE_BYTES: Final = 65_536  # larger messages are not copied out of the bytes that were read
_VALUE_LENGTH: Final = Struct(">I")

pack_header: Final = _LONG_HEADER.pack  # header of the message that follows: `pack_header(MESSAGE, size)`
MESSAGE: Final = _LONG  # the long form is legal for every size


class ZmtpError(ValueError):
    """The other end speaks another protocol, or its socket type does not match ours."""


class ZmtpConnection:
    """Decoder of one connection. Send `opening` first; messages may follow when `is_ready`."""

    def __init__(self, own: bytes, other: bytes) -> None:
        """`own` and `other` are the types of the two sockets."""
        self.opening = _GREETING + _ready(own)
        self.is_ready = False
        self.missing = _GREETING_BYTES  # bytes needed before the next message is complete
        self._other = other
        self._is_greeted = False
        self._rest: list[bytes] = []

    def feed(self, data: bytes) -> list[Frame]:
        """The messages that `data` completes. Takes time in proportion to `data`, however large a message is."""
        if self.missing > len(data):
            self._rest.append(data)
            self.missing -= len(data)
            return []
        if self._rest:
            self._rest.append(data)
            data = b"".join(self._rest)
            self._rest = []
        position = 0
        if not self._is_greeted:
            _check_greeting(data)
            self._is_greeted = True
            position = _GREETING_BYTES
        return self._frames(data, position)

    def _frames(self, data: bytes, position: int) -> list[Frame]:
        messages: list[Frame] = []
        end = len(data)
        missing = 1
        while end - position >= 2:
            flags = data[position]
            if flags & _LONG:
                if end - position < _LONG_HEADER.size:
                    break
                start = position + _LONG_HEADER.size
                after = start + _LONG_HEADER.unpack_from(data, position)[1]
            else:
                start = position + 2
                after = start + data[position + 1]
            if after > end:
                missing = after - end
                break
            if flags == _LONG and self.is_ready:
                messages.append(data[start:after] if after - start <= _LARGE_BYTES else memoryview(data)[start:after])
            else:
                self._on_rare_frame(flags, data[start:after], messages)
            position = after
        if position < end:
            self._rest.append(data[position:])
        self.missing = missing
        return messages

    def _on_rare_frame(self, flags: int, body: bytes, messages: list[Frame]) -> None:
        if flags & _COMMAND:
            if not self.is_ready:
                _check_ready(body, self._other)
                self.is_ready = True
            return  # the specification says to ignore later commands
        if not self.is_ready or flags & _MORE:
            raise ZmtpError("a message came before READY, or in parts")
        messages.append(body)


def _ready(socket_type: bytes) -> bytes:
    body = b"\x05READY\x0bSocket-Type" + _VALUE_LENGTH.pack(len(socket_type)) + socket_type
    return bytes((_COMMAND, len(body))) + body


def _check_greeting(data: bytes) -> None:
    if data[0] != 0xFF or data[9] != 0x7F or data[10] < 3:  # signature, major version
        raise ZmtpError("no greeting of ZMTP 3")
    if data[_MECHANISM].rstrip(b"\0") != b"NULL":
        raise ZmtpError("a security mechanism other than NULL")


def _check_ready(body: bytes, socket_type: bytes) -> None:
    """Check the other end's socket type among the properties, whose names may be in any case."""
    if not body.startswith(b"\x05READY"):
        raise ZmtpError("not READY but another command")
    position = 6
    while position < len(body):
        name_end = position + 1 + body[position]
        name = body[position + 1 : name_end].lower()
        value = name_end + _VALUE_LENGTH.size
        if value > len(body):
            break
        position = value + _VALUE_LENGTH.unpack_from(body, name_end)[0]
        if name == b"socket-type":
            if body[value:position] != socket_type:
                break
            return
    raise ZmtpError("not the socket type that fits")
