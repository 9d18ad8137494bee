"""KeyValue bytes: each change of a key is encoded once, when it is made.

A *blob* is the mvccpb.KeyValue preceded by the tag and length of field 2. RangeResponse (kvs), PutResponse (prev_kv)
and Event (kv) all hold the KeyValue in field 2, so an answer is a concatenation of blobs. The blob of a tombstone holds
only the key and mod_revision, which is what a watcher sees of a deletion.
"""

from __future__ import annotations

from typing import Final

from quorate.proto import kv_pb2
from quorate.wire.varints import read_varint, varint

BLOB_TAG: Final = b"\x12"
KEY_TAG: Final = b"\x0a"
CREATE_TAG: Final = b"\x10"
MOD_TAG: Final = b"\x18"
VERSION_TAG: Final = b"\x20"
VALUE_TAG: Final = b"\x2a"
LEASE_TAG: Final = b"\x30"


# Data of a key's newest record that the next put needs: the create_revision field as encoded in the KeyValue,
# and the version. A plain tuple, because each put makes one.
Facts = tuple[bytes, int]


def bytes_field(tag: bytes, content: bytes) -> bytes:
    """A length-delimited field, omitted when empty, as in proto3."""
    return tag + varint(len(content)) + content if content else b""


def integer_field(tag: bytes, number: int) -> bytes:
    """A varint field, omitted when zero, as in proto3."""
    return tag + varint(number) if number else b""


def message_field(tag: bytes, message: bytes) -> bytes:
    """An embedded message. It is present even if it is empty."""
    return tag + varint(len(message)) + message


def frame_bytes(blob_bytes: int) -> int:
    """Number of bytes before the KeyValue in a blob of this size."""
    if blob_bytes <= 0x81:
        return 2
    if blob_bytes <= 0x4002:
        return 3
    if blob_bytes <= 0x200003:
        return 4
    return 5 if blob_bytes <= 0x10000004 else 6


def key_value_of(blob: bytes) -> bytes:
    """The KeyValue of a blob, without tag and length."""
    return blob[frame_bytes(len(blob)) :]


def key_field_bytes(key_bytes: int) -> int:
    """The size of the key field of a KeyValue."""
    return 1 + len(varint(key_bytes)) + key_bytes


def tombstone_blob(key: bytes, main: int) -> bytes:
    """The blob of a deletion at revision `main`."""
    return message_field(BLOB_TAG, bytes_field(KEY_TAG, key) + MOD_TAG + varint(main))


def facts_of(blob: bytes, key_bytes: int) -> Facts:
    """Read the facts of a key from the blob of a put."""
    start = frame_bytes(len(blob)) + key_field_bytes(key_bytes)
    position = read_varint(blob, start + 1)[1]
    create_field = blob[start:position]
    position = read_varint(blob, position + 1)[1]
    return create_field, read_varint(blob, position + 1)[0]


def tail_position(blob: bytes, key_bytes: int) -> int:
    """Position of the value field, or of the field after it, in the blob of a put."""
    position = frame_bytes(len(blob)) + key_field_bytes(key_bytes)
    for _ in range(3):
        position = read_varint(blob, position + 1)[1]
    return position


def value_field_of(blob: bytes, key_bytes: int) -> bytes:
    """The encoded value field of a put, empty if the value is."""
    start = tail_position(blob, key_bytes)
    if blob[start : start + 1] != VALUE_TAG:
        return b""
    length, position = read_varint(blob, start + 1)
    return blob[start : position + length]


def key_of(blob: bytes) -> bytes:
    """The key of a pair."""
    key_bytes, position = read_varint(blob, frame_bytes(len(blob)) + 1)
    return blob[position : position + key_bytes]


def without_value(blob: bytes) -> bytes:
    """The same pair with an empty value."""
    start = frame_bytes(len(blob))
    key_bytes, position = read_varint(blob, start + 1)
    position += key_bytes
    for _ in range(3):  # create_revision, mod_revision, version
        position += 2
        while blob[position - 1] > 0x7F:
            position += 1
    pair = blob[start:position]
    if blob[position : position + 1] == VALUE_TAG:
        value_bytes, position = read_varint(blob, position + 1)
        position += value_bytes
    return message_field(BLOB_TAG, pair + blob[position:])


def parsed(blob: bytes) -> kv_pb2.KeyValue:
    """The KeyValue as a message, for access to single fields."""
    return kv_pb2.KeyValue.FromString(key_value_of(blob))
