"""Protobuf varints, for messages that are encoded or read by hand.

Storage has its own encoder with tables for all short numbers, because it writes several for each change.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any


def varint(number: int) -> bytes:
    """Encode a non-negative `number` in base 128, low end first."""
    if number < 0x80:
        return bytes((number,))
    if number < 0x4000:
        return bytes((number & 0x7F | 0x80, number >> 7))
    octets = bytearray()
    while number >= 0x80:
        octets.append(number & 0x7F | 0x80)
        number >>= 7
    octets.append(number)
    return bytes(octets)


def fields(message: bytes) -> dict[int, Any]:
    """The numbers and byte strings of a message, by field number. ValueError or IndexError if it has anything else."""
    return dict(all_fields(message))


def all_fields(message: bytes) -> Iterator[tuple[int, Any]]:
    """As `fields`, but in order and with each value of a repeated field."""
    at = 0
    while at < len(message):
        tag, at = _read(message, at)
        value, at = _read(message, at)
        if tag & 7 == 0:
            yield tag >> 3, value
        elif tag & 7 == 2 and at + value <= len(message):
            yield tag >> 3, message[at : at + value]
            at += value
        else:
            raise ValueError("neither a number nor bytes")


def _read(message: bytes, at: int) -> tuple[int, int]:
    number = shift = 0
    while message[at] & 0x80:
        number, shift, at = number | (message[at] & 0x7F) << shift, shift + 7, at + 1
    return number | message[at] << shift, at + 1
