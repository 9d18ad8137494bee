"""LIBRARY: temporary nodes for the tests of applications. Needs the server; pytest only for the fixtures.

    from quorate.testing import Node

    with Node() as node, node.client() as client:
        client.put("greeting", "hello")

If pytest is installed, it finds the fixtures `quorate_node`, `quorate_client` and `quorate_cluster` by itself.
"""

from quorate.testing.members import NotReadyError
from quorate.testing.nodes import Cluster, Node

__all__ = ["Cluster", "Node", "NotReadyError"]
