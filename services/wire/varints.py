"""Protobuf varints, for messages that are encoded or read by hand. Storage writes several for each change."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

_SHORT: Final = [bytes((n,)) if n < 0x80 else bytes((n & 0x7F | 0x80, n >> 7)) for n in range(1 << 10)]


def varint(number: int) -> bytes:
    """`number` as a protobuf varint. A negative int64 takes ten bytes."""
    if 0 <= number < 0x400:
        return _SHORT[number]
    if 0x400 <= number < 0x4000:
        return (number & 0x7F | number << 1 & 0x7F00 | 0x80).to_bytes(2, "little")
    if 0x4000 <= number < 0x200000:
        return (number & 0x7F | number << 1 & 0x7F00 | number << 2 & 0x7F0000 | 0x8080).to_bytes(3, "little")
    if number < 0:
        number += 1 << 64
    octets = []
    while number > 0x7F:
        octets.append(number & 0x7F | 0x80)
        number >>= 7
    octets.append(number)
    return bytes(octets)


def read_varint(data: bytes, position: int) -> tuple[int, int]:
    """(number, position after it). IndexError if there is no varint of at most 64 bits."""
    number = shift = 0
    while shift < 70:
        byte = data[position]
        position += 1
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return number, position
        shift += 7
    raise IndexError("a number of more than 64 bits")


def fields(message: bytes) -> dict[int, Any]:
    """The numbers and byte strings of a message, by field number. ValueError or IndexError if it has anything else."""
    return dict(all_fields(message))


def all_fields(message: bytes) -> Iterator[tuple[int, Any]]:
    """As `fields`, but in order and with each value of a repeated field."""
    at = 0
    while at < len(message):
        tag, at = read_varint(message, at)
        value, at = read_varint(message, at)
        if tag & 7 == 0:
            yield tag >> 3, value
        elif tag & 7 == 2 and at + value <= len(message):
            yield tag >> 3, message[at : at + value]
            at += value
        else:
            raise ValueError("neither a number nor bytes")
