"""Sessions of etcdctl and of the JSON gateway give the same output as with real etcd, line by line.

The golden transcripts were recorded with etcd 3.7 (tests/conformance/record.py). They are played against Quorate and,
if etcd is installed, against etcd itself, so that a wrong transcript is detected.
"""

import itertools
from collections.abc import Iterator

import pytest

from harness.nodes import servers
from harness.programs import etcd, reference
from harness.programs.etcd import generation
from tests.conformance import gateway, session
from tests.conformance.conftest import etcd_or_skip
from tests.conformance.session import differences
from tests.conformance.sessions import ALL, GATEWAY, GOLDEN, SUPPORTED, SUPPORTED_GATEWAY


def plays() -> Iterator[object]:
    """Each session with each etcdctl that has its flags, against Quorate and against etcd."""
    for server, client, name in itertools.product(("quorate", "etcd"), etcd.RECORDED_WITH, SUPPORTED):
        if client >= session.read(name).since:
            is_usual = client == reference.GENERATION
            yield pytest.param(server, client, name, marks=() if is_usual else pytest.mark.clients)


@pytest.mark.parametrize(("server", "client", "name"), list(plays()))
def test_etcdctl_session_has_the_output_of_real_etcd(server: str, client: str, name: str) -> None:
    product = servers.quorate() if server == "quorate" else etcd_or_skip()
    etcdctl, script = generation(client).ctl, session.read(name)
    expected = (GOLDEN / f"etcdctl-{client}" / f"{name}.txt").read_text()
    assert not (found := differences(expected, session.play(script, product, etcdctl))), found


@pytest.mark.parametrize("name", SUPPORTED_GATEWAY)
def test_gateway_session_has_the_output_of_real_etcd(product: servers.Product, name: str) -> None:
    expected = (GOLDEN / "gateway" / f"{name}.txt").read_text()
    assert not (found := differences(expected, gateway.play(name, product))), found


def test_every_session_has_its_golden_transcripts() -> None:
    missing = [
        f"etcdctl-{client}/{name}"
        for client in etcd.RECORDED_WITH
        for name in ALL
        if client >= session.read(name).since and not (GOLDEN / f"etcdctl-{client}" / f"{name}.txt").exists()
    ]
    missing += [name for name in GATEWAY if not (GOLDEN / "gateway" / f"{name}.txt").exists()]
    assert missing == []
    assert ALL.issuperset(SUPPORTED)
    assert GATEWAY.issuperset(SUPPORTED_GATEWAY)
