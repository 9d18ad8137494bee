"""Clusters of real etcd whose members are swapped."""

import pytest

from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from harness.programs import etcd, reference

VERSIONS = pytest.mark.parametrize(
    "version", sorted({"3.5", reference.GENERATION} | etcd.generations().keys() - {"3.4"})
)


def of_etcd(version, size, *flags, ready=True):
    return product_cluster(servers.etcd(etcd.generation(version).server), size, *flags, ready=ready)


def swap(node):
    """Start Quorate in the place of a stopped etcd."""
    node.product = servers.quorate()
    node.start()


def ended(node):
    """Start a member that is expected to end with an error. Returns the end of its log."""
    node.start()
    assert node.wait_ended()
    return node.log_tail()
