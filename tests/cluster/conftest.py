"""Nodes with default flags. The tests of a module share them and leave them running."""

from collections.abc import Iterator

import pytest

from harness.callers.rpc import Caller, calling
from harness.nodes.cluster import quorate_cluster
from harness.nodes.servers import Cluster, Node


@pytest.fixture(scope="module")
def one() -> Iterator[Cluster]:
    with quorate_cluster(1) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def three() -> Iterator[Cluster]:
    with quorate_cluster(3) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def node(one: Cluster) -> Node:
    return one.nodes[0]


@pytest.fixture
def caller(node: Node) -> Iterator[Caller]:
    with calling(node.endpoint) as connected:
        yield connected
