"""Retries after a lost answer: only calls that cannot take effect twice are repeated."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from quorate.client import Client, OutcomeUnknownError, Txn, methods, txn
from quorate.proto import rpc_pb2 as rpc

REPEATS = 3


class Forgetful(grpc.GenericRpcHandler):  # type: ignore[misc]  # grpc has no types
    """Records each call and closes the connection instead of answering. Reads are answered after some attempts."""

    def __init__(self) -> None:
        self.taken: list[str] = []

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        path = str(details.method)

        def handle(_request: bytes, context: grpc.ServicerContext) -> bytes:
            self.taken.append(path)
            if path != methods.RANGE.path or self.taken.count(path) <= REPEATS:
                context.abort(grpc.StatusCode.UNAVAILABLE, "transport is closing")
            return b""

        return grpc.unary_unary_rpc_method_handler(handle)


@pytest.fixture
def forgetful() -> Iterator[tuple[Forgetful, Client]]:
    handler = Forgetful()
    with ThreadPoolExecutor(2) as threads:
        server = grpc.server(threads, handlers=(handler,))
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        try:
            with Client(f"127.0.0.1:{port}", timeout_s=20) as client:
                yield handler, client
        finally:
            server.stop(None).wait()


WRITES: dict[str, Callable[[Client], object]] = {
    "txn": lambda client: client.commit(Txn().when(txn.version("a").equals(0)).then(txn.put("a", "1"))),
    "put": lambda client: client.put("a", "1"),
    "delete": lambda client: client.delete("a"),
    "grant": lambda client: client.call(methods.LEASE_GRANT, rpc.LeaseGrantRequest(TTL=60)),
}


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_a_write_with_a_lost_answer_is_not_repeated(forgetful, write):
    """jetcd #1444, etcd #18424 and #14890: transactions with a lost answer were applied twice."""
    handler, client = forgetful
    with pytest.raises(OutcomeUnknownError):
        write(client)
    assert len(handler.taken) == 1


def test_a_read_with_a_lost_answer_is_repeated(forgetful: tuple[Forgetful, Client]) -> None:
    handler, client = forgetful
    assert client.get("a").count == 0
    assert len(handler.taken) == REPEATS + 1
