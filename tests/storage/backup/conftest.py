"""Fixtures of several modules in this folder."""

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.nodes import servers
from tests.storage.backup.files import KEYS, VALUE
from tests.storage.member import Member


@pytest.fixture
def member(member: Member, monkeypatch: pytest.MonkeyPatch) -> Member:
    monkeypatch.setenv("PYTHONPATH", servers.quorate().environment["PYTHONPATH"])
    for number in range(KEYS):
        member.put(b"k%03d" % number, VALUE)
    member.state.commit()
    return member


@pytest.fixture
def listener(tmp_path: Path) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX) as one:
        one.bind(str(tmp_path / "s"))
        one.listen(1)
        yield one
