"""The same requests of etcd's v2 API put to etcd 3.4 and to Quorate: statuses, headers and bodies are the same."""

import os
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from random import Random
from typing import Final
from urllib.request import urlopen

import pytest

from harness.callers.v2 import Asker
from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from harness.programs import etcd
from harness.programs.etcd import etcdctls
from tests.conformance.v2 import scenarios
from tests.conformance.v2.commands import COMMANDS
from tests.conformance.v2.walk import walk

STEPS: Final = 150
SEEDS: Final = range(4)


@pytest.fixture(scope="module")
def both() -> Iterator[tuple[Asker, Asker]]:
    """Etcd and Quorate, both new."""
    products = (servers.etcd(etcd.generation("3.4").server), servers.quorate())
    with ExitStack() as stack:
        clusters = [stack.enter_context(product_cluster(product, 1, "--enable-v2")) for product in products]
        theirs, ours = (
            stack.enter_context(closing(Asker(each.nodes[0].endpoint, each.nodes[0].peer_url))) for each in clusters
        )
        version = f"http://{clusters[0].nodes[0].endpoint}/version"
        wait_until(lambda: b'"etcdcluster":"3.4' in urlopen(version).read(), "etcd writes nothing more by itself")
        yield theirs, ours


def compare(both: tuple[Asker, Asker], steps: str, *note: str) -> None:
    """Fails with the first step that is answered differently, those before it, and the note."""
    for asker in both:
        asker.clear()
        asker.mark()
    done = []
    with ThreadPoolExecutor(2) as threads:
        for step in filter(None, map(str.strip, steps.splitlines())):
            done.append(step)
            theirs, ours = threads.map(Asker.perform, both, (step, step))
            assert theirs == ours, "\n".join([*note, *done[-12:], "--- etcd", theirs, "--- quorate", ours])


@pytest.mark.parametrize("seed", SEEDS)
def test_a_random_walk(both: tuple[Asker, Asker], seed: int) -> None:
    compare(both, "\n".join(walk(Random(seed), STEPS)), f"seed {seed}")


@pytest.mark.parametrize("name", scenarios.KEYS)
def test_keys(both: tuple[Asker, Asker], name: str) -> None:
    compare(both, scenarios.KEYS[name])


@pytest.mark.parametrize("name", scenarios.WAITING)
def test_waiting(both: tuple[Asker, Asker], name: str) -> None:
    compare(both, scenarios.WAITING[name])


@pytest.mark.parametrize("name", scenarios.REFUSED)
def test_refused(both: tuple[Asker, Asker], name: str) -> None:
    compare(both, scenarios.REFUSED[name])


@pytest.mark.parametrize("name", scenarios.AROUND)
def test_other_pages(both: tuple[Asker, Asker], name: str) -> None:
    compare(both, scenarios.AROUND[name])


@pytest.mark.clients
def test_etcdctl(both: tuple[Asker, Asker]) -> None:
    if "3.4" not in etcdctls():
        pytest.skip("needs Debian's etcd-client 3.4")
    for asker in both:
        urlopen(f"http://{asker.endpoint}/health").close()  # the first answer takes Quorate long on a busy machine
        asker.clear()
        asker.mark()
    with ThreadPoolExecutor(2) as threads:
        for line in filter(None, map(str.strip, COMMANDS.splitlines())):
            theirs, ours = threads.map(run, both, (line, line))
            assert theirs == ours, line


def run(asker: Asker, line: str) -> tuple[int, str, str]:
    """Exit status, output and errors of a command."""
    command = [etcdctls()["3.4"], "--endpoints", f"http://{asker.endpoint}", *asker.filled(line).split()]
    environment = os.environ | {"ETCDCTL_API": "2"}
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=20, env=environment)
    output, errors = (asker.comparable(text, is_sorted=True) for text in (done.stdout, done.stderr))
    return done.returncode, output, errors
