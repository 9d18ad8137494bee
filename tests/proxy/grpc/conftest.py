"""A member of each product, and a proxy in front of it."""

from collections.abc import Iterator

import pytest

from harness.nodes.cluster import product_cluster
from harness.nodes.proxies import Proxy, proxy
from harness.nodes.servers import Cluster
from harness.programs.etcd import product_or_skip

NAMESPACE = "team/"


@pytest.fixture(scope="module", params=["quorate", "etcd"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with product_cluster(product_or_skip(request.param)) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def spaced(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Proxy]:
    """A proxy with a namespace."""
    words = ["--endpoints", cluster.endpoints[0], "--namespace", NAMESPACE]
    with proxy(tmp_path_factory.mktemp("spaced"), "grpc-proxy", "start", *words) as started:
        yield started
