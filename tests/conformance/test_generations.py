"""Data can be moved between all versions of etcd and Quorate: by backup, by mirror and by import."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import product as pairs_of
from pathlib import Path
from typing import Final

import pytest

from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from harness.nodes.processes import running
from harness.nodes.servers import Cluster, Node, restore_flags
from harness.programs import reference
from harness.programs.etcd import generation
from quorate.client import Client, methods
from quorate.proto import rpc_pb2 as rpc
from tests.ctl.importing import LEASE, LEASE_TTL_S, fill, imported, pairs

GENERATIONS: Final = ("3.4", "3.5", reference.GENERATION, "quorate")
COMMAND_S: Final = 60
# Moves between two versions of etcd confirm what docs/backup.md says, but run little code of Quorate.
DIRECTIONS: Final = [
    pytest.param(*pair, marks=pytest.mark.clients if "quorate" not in pair else ())
    for pair in pairs_of(GENERATIONS, repeat=2)
]
directions = pytest.mark.parametrize(("source", "target"), DIRECTIONS)


class Side:
    """The server of one version, its client tool and its tool for files."""

    def __init__(self, name: str) -> None:
        if name == "quorate":
            self.product = servers.quorate()
            python = (sys.executable, "-m")
            self.ctl, self.offline = (*python, "quorate.ctl.quoratectl"), (*python, "quorate.ctl.quorateutl")
        else:
            found = generation(name)
            self.product = servers.etcd(found.server)
            self.ctl, self.offline = (found.ctl,), (found.offline,)

    def run(self, program: tuple[str, ...], *words: str | Path) -> str:
        """The output of a tool. Raises AssertionError if it fails."""
        ran = subprocess.run(
            [*program, *map(str, words)],
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=COMMAND_S,
        )
        assert ran.returncode == 0, ran.stderr[-3000:]
        return ran.stdout

    @property
    def environment(self) -> dict[str, str]:
        return {**os.environ, **self.product.environment, "ETCDCTL_API": "3"}


class Running:
    """One member of each version, started on first use."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self._clusters: dict[str, Cluster] = {}

    def node(self, name: str) -> Node:
        """A node with the keys, leases and users of `fill`."""
        if name not in self._clusters:
            cluster = self._clusters[name] = self._stack.enter_context(product_cluster(Side(name).product))
            with Client(cluster.endpoints) as client:
                fill(client)
                client.delete("ready")
                client.compact(client.get("k/0001").kvs[0].mod_revision)
        with Client(self._clusters[name].endpoints) as client:
            client.renew(LEASE)  # the other tests may have taken long
            client.renew(LEASE + 1)
        return self._clusters[name].nodes[0]


@pytest.fixture(scope="module")
def sources() -> Iterator[Running]:
    with ExitStack() as stack:
        yield Running(stack)


@directions
def test_a_backup_can_be_restored_by_every_version(sources: Running, tmp_path: Path, source: str, target: str) -> None:
    old, new = Side(source), Side(target)
    node = sources.node(source)
    backup = tmp_path / "backup.db"
    old.run(old.ctl, "--endpoints", node.endpoint, "snapshot", "save", backup)
    new.run(new.offline, "snapshot", "status", backup)
    with product_cluster(new.product, ready=False) as cluster, Client(node.endpoint) as was:
        new.run(new.offline, "snapshot", "restore", backup, *restore_flags(cluster.nodes[0].flags))
        cluster.start()
        with Client(cluster.endpoints) as now:
            now.delete("ready")
            assert list(was.get_prefix("").kvs) == list(now.get_prefix("").kvs)
            listed = now.call(methods.LEASE_LEASES, rpc.LeaseLeasesRequest()).leases
            assert {LEASE, LEASE + 1} == {lease.ID for lease in listed}
            left = now.time_to_live(LEASE, keys=True)
            assert (LEASE_TTL_S, 5) == (left.grantedTTL, len(left.keys))
            now.call(methods.AUTH_ENABLE, rpc.AuthEnableRequest())
        with Client(cluster.endpoints, user="alice", password="alice's") as alice:
            assert alice.get("k/0001").kvs[0].value == b"second"


@directions
def test_every_version_can_mirror_every_other(sources: Running, source: str, target: str) -> None:
    tool = Side(source)
    node, other = sources.node(source), sources.node(target)
    copied = f"copy of {source} in {target}/"
    words = ("--endpoints", node.endpoint, "make-mirror", "--prefix", "k/", "--dest-prefix", copied, other.endpoint)
    with Client(node.endpoint) as was, Client(other.endpoint) as now:

        def is_equal() -> bool:
            here, there = was.get_prefix("k/").kvs, now.get_prefix(copied).kvs
            return [(kv.key[2:], kv.value) for kv in here] == [(kv.key[len(copied) :], kv.value) for kv in there]

        with running([*tool.ctl, *words], env=tool.environment):
            wait_until(is_equal, "the keys are there")
            was.put("k/0005", f"for {target}")
            was.delete("k/0006")
            wait_until(is_equal, "the changes are there")


@directions
def test_an_import_copies_every_version_into_every_other(
    sources: Running, tmp_path: Path, source: str, target: str
) -> None:
    node = sources.node(source)
    with (
        product_cluster(Side(target).product) as cluster,
        Client(cluster.endpoints) as now,
        Client(node.endpoint) as was,
    ):
        now.delete("ready")
        imported(node.endpoint, cluster.endpoints[0], tmp_path)
        assert pairs(was) == pairs(now)
        assert now.time_to_live(LEASE, keys=True).keys
