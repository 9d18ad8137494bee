"""The servers under test: Quorate always, the reference etcd if it is built."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from harness.callers.rpc import Caller, calling
from harness.nodes import servers
from harness.nodes.cluster import product_cluster, single_node
from harness.programs import reference
from harness.programs.etcd import generation


def etcd_or_skip() -> servers.Product:
    """The version of etcd that recorded the golden transcripts."""
    return servers.etcd(generation(reference.GENERATION).server)


@pytest.fixture(scope="session", params=["quorate", "etcd"])
def product(request: pytest.FixtureRequest) -> servers.Product:
    """The server that a test runs against."""
    return servers.quorate() if request.param == "quorate" else etcd_or_skip()


@pytest.fixture(scope="module")
def both() -> Iterator[tuple[Caller, Caller]]:
    """Callers of a new etcd and a new Quorate."""
    products = (etcd_or_skip(), servers.quorate())
    with ExitStack() as stack:
        clusters = [stack.enter_context(product_cluster(product, 1, "--bcrypt-cost=4")) for product in products]
        etcd, ours = (stack.enter_context(calling(cluster.nodes[0].endpoint)) for cluster in clusters)
        yield etcd, ours


@pytest.fixture(scope="module")
def node(product: servers.Product) -> Iterator[servers.Node]:
    """One running node, shared by the tests of a module."""
    with product_cluster(product) as cluster:
        yield cluster.nodes[0]


@pytest.fixture(scope="module")
def quorate_node() -> Iterator[servers.Node]:
    """One running Quorate node, for tests whose expected answers do not come from etcd."""
    with single_node() as node:
        yield node
