"""Backups as files, and as they arrive on a socket."""

import random
import socket
from hashlib import sha256
from pathlib import Path

from quorate.proto import rpc_pb2
from quorate.storage.backup.etcd_writer import etcd_file
from quorate.storage.db import schema
from quorate.wire.backups import DIGEST_BYTES, SIZE
from tests.storage.member import Member

MEMBERS = rpc_pb2.MemberListResponse(
    members=[
        rpc_pb2.Member(ID=0xA, name="a", peerURLs=["http://a:2380"], clientURLs=["http://a:2379"]),
        rpc_pb2.Member(ID=2**64 - 1, peerURLs=["http://b:2380"], isLearner=True),
    ]
)


def written(member: Member, path: Path) -> Path:
    member.state.commit()
    connection = schema.open_reader(member.path)
    connection.execute("BEGIN")
    with path.open("wb") as file:
        file.writelines(etcd_file(connection, MEMBERS).pages())
    connection.close()
    return path


VALUE = random.Random(0).randbytes(50_000)
KEYS = 200


def received(stream: socket.socket) -> bytes:
    with stream.makefile("rb") as file:
        return file.read()


def content_of(stream: bytes) -> bytes:
    """The received file, after a check that it is complete."""
    (size,) = SIZE.unpack(stream[: SIZE.size])
    content, digest = stream[SIZE.size : -DIGEST_BYTES], stream[-DIGEST_BYTES:]
    assert (size, sha256(content).digest()) == (len(content), digest)
    return content
