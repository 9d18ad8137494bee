"""A client that writes continuously while a cluster is damaged, and records the acknowledged writes."""

import itertools
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import grpc

from harness.callers.rpc import Caller, calling
from harness.deadlines import wait_until
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2

PAUSE_S = 0.02  # delay after a refusal, before the next member is tried
CALL_S_MAX = 8.0  # etcd answers or refuses within its request timeout of 7 s


class Writer:
    """Puts w/0, w/1, ... in sequence. A refused put is not repeated; the next one goes to another member."""

    def __init__(self, endpoints: list[str]) -> None:
        self.acknowledged: dict[bytes, int] = {}  # key -> revision of its put
        self.refusals: list[str] = []
        self._endpoints = itertools.cycle(endpoints)
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)

    def __enter__(self) -> "Writer":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join(2 * CALL_S_MAX)

    def wait_for(self, more: int, within_s: float = 30.0) -> None:
        """Return when this many further writes have been acknowledged."""
        enough = len(self.acknowledged) + more
        wait_until(lambda: len(self.acknowledged) >= enough, f"{more} more writes are acknowledged", within_s)

    def _write(self) -> None:
        numbers = itertools.count()
        while not self._stop.is_set():
            with calling(next(self._endpoints)) as caller:
                while not self._stop.is_set() and self._put(caller, next(numbers)):
                    pass

    def _put(self, caller: Caller, number: int) -> bool:
        key = b"w/%d" % number
        request = rpc_pb2.PutRequest(key=key, value=b"%d" % number)
        try:
            answer = caller.unary("KV/Put", request, timeout_s=CALL_S_MAX)
        except grpc.RpcError as error:
            self.refusals.append(str(error))
            self._stop.wait(PAUSE_S)
            return False
        self.acknowledged[key] = answer.header.revision
        return True


@contextmanager
def writing(cluster: Cluster) -> Iterator[Writer]:
    """Write to all members in turn until the end of the block."""
    with Writer(cluster.endpoints) as writer:
        yield writer


def written(node: Node, *, serializable: bool = False) -> dict[bytes, int]:
    """The revision of each key of a writer. Waits until the node answers."""
    request = rpc_pb2.RangeRequest(key=b"w/", range_end=b"w0", serializable=serializable)
    answer = rpc_pb2.RangeResponse.FromString(node.wait_answer("/etcdserverpb.KV/Range", request.SerializeToString()))
    return {kv.key: kv.mod_revision for kv in answer.kvs}


def assert_nothing_lost(node: Node, writer: Writer) -> None:
    """Check that every acknowledged write is present at its own revision, without gaps."""
    acknowledged = dict(writer.acknowledged)
    found = written(node)
    assert len(set(acknowledged.values())) == len(acknowledged)
    assert acknowledged.items() <= found.items()
    revisions = sorted(found.values())
    assert revisions == list(range(revisions[0], revisions[0] + len(revisions))), "revisions have holes"
