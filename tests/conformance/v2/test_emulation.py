"""`--experimental-enable-v2v3`: what v2 clients write is the same for v3 clients as with etcd 3.4."""

from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from harness.callers.rpc import Caller, calling
from harness.callers.v2 import Asker
from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from harness.programs import etcd
from quorate.proto import rpc_pb2 as rpc

PREFIX = b"/old"
WRITES = """
    PUT /a value=one
    PUT /a value=two
    PUT /d/e/f value=three
    PUT /g?dir=true
    PUT /b?prevExist=false value=four
    PUT /b?prevExist=true value=five
    PUT /b?prevValue=five value=six
    PUT /gone value=x
    DELETE /gone
    PUT /_hidden value=x
    DELETE /b?prevValue=six
"""


class Server:
    """A client of each API."""

    def __init__(self, v2: Asker, v3: Caller) -> None:
        self.v2 = v2
        self.v3 = v3

    def keys(self) -> dict[bytes, bytes]:
        """What a v3 client sees below the prefix."""
        return {
            kv.key: kv.value for kv in self.v3.unary("KV/Range", rpc.RangeRequest(key=PREFIX, range_end=b"/ole")).kvs
        }


@pytest.fixture(scope="module")
def both() -> Iterator[tuple[Server, Server]]:
    products = (servers.etcd(etcd.generation("3.4").server), servers.quorate())
    flags = ("--enable-v2", f"--experimental-enable-v2v3={PREFIX.decode()}")
    with ExitStack() as stack:
        nodes = [stack.enter_context(product_cluster(product, 1, *flags)).nodes[0] for product in products]
        theirs, ours = (
            Server(stack.enter_context(closing(Asker(node.endpoint))), stack.enter_context(calling(node.endpoint)))
            for node in nodes
        )
        yield theirs, ours


def test_v3_clients_see_the_same_keys(both: tuple[Server, Server]) -> None:
    for line in filter(None, map(str.strip, WRITES.splitlines())):
        for server in both:
            server.v2.ask(line)
        theirs, ours = (server.keys() for server in both)
        assert theirs == ours, line


def test_v2_clients_see_their_keys(both: tuple[Server, Server]) -> None:
    quorate = both[1].v2
    quorate.mark()
    steps = {
        "PUT /x/y value=one": '"action":"set","node":{"key":"/x/y","value":"one","modifiedIndex":+1,"createdIndex":+1}',
        "GET /x": '"nodes":[{"key":"/x/y","value":"one","modifiedIndex":+1,"createdIndex":+1}]',
        "PUT /x/y/z value=two": '"Not a directory","cause":"/x/y"',
        "PUT /x/y?prevValue=two value=two": '"cause":"[two != one]"',
        "PUT /x/y?ttl=5 value=two": '"cause":"TTLs are unsupported"',
        "POST /x value=two": '"key":"/x/{2:020}"',
        "DELETE /x?dir=true": '"Directory not empty","cause":"/x"',
        "GET /x?wait=true&recursive=true&waitIndex={2}": '"action":"create"',
        "DELETE /x?recursive=true": '"node":{"key":"/x","dir":true,"modifiedIndex":+3,"createdIndex":+1}',
        "GET /x/y": '"Key not found","cause":"/x/y","index":+3',
        "GET /x?wait=true&recursive=true&waitIndex={3}": '"action":"delete","node":{"key":"/x","dir":true',
    }
    for line, expected in steps.items():
        assert expected.replace("{2:020}", "+2") in quorate.ask(line), line


def test_v2_clients_are_told_what_changes(both: tuple[Server, Server]) -> None:
    quorate = both[1].v2
    quorate.open("GET /w?wait=true&recursive=true&stream=true")
    quorate.ask("PUT /w/a value=one")
    quorate.ask("PUT /w/a value=two")
    assert ['"value":"one"' in quorate.read(), '"prevNode":{"key":"/w/a","value":"one"' in quorate.read()] == [
        True,
        True,
    ]
