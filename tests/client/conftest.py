"""Clusters for the tests of the client library, of each server that it has to support."""

import os
from collections.abc import Iterator

import pytest

from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from harness.nodes.servers import Cluster
from harness.programs.etcd import product_or_skip
from quorate.client import Client

# QUORATE_CLIENT_SERVERS adds servers: paths of etcd binaries or checkouts of Quorate, separated by commas.
PRODUCTS = ("etcd", "quorate", *filter(None, os.environ.get("QUORATE_CLIENT_SERVERS", "").split(",")))


@pytest.fixture(scope="module", params=PRODUCTS)
def product(request: pytest.FixtureRequest) -> servers.Product:
    return product_or_skip(request.param)


@pytest.fixture(scope="module")
def node(product: servers.Product) -> Iterator[Cluster]:
    """One member, shared by the tests of a module. Each test uses its own keys."""
    with product_cluster(product) as cluster:
        yield cluster


@pytest.fixture
def client(node: Cluster) -> Iterator[Client]:
    with Client(node.endpoints, timeout_s=20) as client:  # a busy disk is not the library's fault
        yield client
