"""HashKV compared with a real etcd that has the same history; skipped if no etcd is installed."""

import random
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message

from harness import deadlines, seeds
from harness.programs import reference
from harness.programs.etcd import generation
from quorate.proto import rpc_pb2
from quorate.testing.ports import free_port
from quorate.wire.messages import Op
from tests.storage.member import Member

KV = "/etcdserverpb.KV/"


class Etcd:
    """A real etcd of one member, driven by raw gRPC."""

    def __init__(self, directory: Path) -> None:
        client, peer = free_port(), free_port()
        self._process = subprocess.Popen(
            [
                generation(reference.GENERATION).server,
                f"--data-dir={directory}",
                f"--listen-client-urls=http://127.0.0.1:{client}",
                f"--advertise-client-urls=http://127.0.0.1:{client}",
                f"--listen-peer-urls=http://127.0.0.1:{peer}",
                f"--initial-advertise-peer-urls=http://127.0.0.1:{peer}",
                f"--initial-cluster=default=http://127.0.0.1:{peer}",
                "--log-level=error",
            ]
        )
        self._channel = grpc.insecure_channel(f"127.0.0.1:{client}")

    def wait(self) -> None:
        deadline = time.monotonic() + 20
        while True:
            try:
                self.call(f"{KV}Range", rpc_pb2.RangeRequest(key=b"a"))
                return
            except grpc.RpcError:
                deadlines.check(deadline, "etcd did not start")
                time.sleep(0.05)

    def call(self, method: str, request: Message) -> bytes:
        return self._channel.unary_unary(method)(request.SerializeToString(), timeout=5)

    def hash(self, revision: int = 0) -> rpc_pb2.HashKVResponse:
        request = rpc_pb2.HashKVRequest(revision=revision)
        return rpc_pb2.HashKVResponse.FromString(self.call("/etcdserverpb.Maintenance/HashKV", request))

    def close(self) -> None:
        self._channel.close()
        self._process.terminate()
        self._process.wait(20)


@pytest.fixture
def etcd() -> Iterator[Etcd]:
    with tempfile.TemporaryDirectory() as directory, closing(Etcd(Path(directory))) as made:
        made.wait()
        yield made


def test_the_hash_of_a_history_is_the_one_etcd_computes(member: Member, etcd: Etcd) -> None:
    seed = seeds.drawn()
    dice = random.Random(seed)
    ops = {Op.PUT: "Put", Op.DELETE_RANGE: "DeleteRange", Op.TXN: "Txn"}
    for _ in range(200):
        key = b"k%d" % dice.randrange(20)
        op = dice.choice([Op.PUT, Op.PUT, Op.PUT, Op.DELETE_RANGE, Op.TXN])
        request: Any
        if op is Op.PUT:
            request = rpc_pb2.PutRequest(key=key, value=dice.randbytes(dice.randrange(200)))
        elif op is Op.DELETE_RANGE:
            request = rpc_pb2.DeleteRangeRequest(key=key, range_end=key + b"5")
        else:
            request = rpc_pb2.TxnRequest()
            for name in (b"t1", b"t2"):
                request.success.add().request_put.key = name
        etcd.call(KV + ops[op], request)
        member.apply(op, request)
    member.put(b"last")
    etcd.call(f"{KV}Put", rpc_pb2.PutRequest(key=b"last"))
    revision = member.state.store.revision
    for at in (0, revision, revision // 2, 2):
        assert etcd.hash(at).hash == member.ask(Op.HASH_KV, rpc_pb2.HashKVRequest(revision=at)).hash
    # Compact at a put: etcd's releases differ in whether they keep a tombstone exactly at the compact revision.
    compact_revision = revision // 2
    while not member.range(b"\0", b"\0", revision=compact_revision, min_mod_revision=compact_revision).kvs:
        compact_revision += 1
    etcd.call(f"{KV}Compact", rpc_pb2.CompactionRequest(revision=compact_revision, physical=True))
    member.compact(compact_revision, physical=True)
    for at in (0, revision - 3, compact_revision + 1):
        theirs = etcd.hash(at)
        ours = member.ask(Op.HASH_KV, rpc_pb2.HashKVRequest(revision=at))
        assert (theirs.hash, theirs.compact_revision) == (ours.hash, ours.compact_revision)
