"""Fixtures of several modules in this folder."""

import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from quorate.storage import commits
from tests.storage.guarded import Guarded
from tests.storage.member import Member
from tests.storage.ring import Ring


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Member]:
    """An empty member. A module that needs keys in it extends this fixture."""
    with closing(Member(tmp_path / "db")) as member:
        yield member


@pytest.fixture
def other(tmp_path: Path) -> Iterator[Member]:
    with closing(Member(tmp_path / "other")) as member:
        yield member


@pytest.fixture
def guarded(tmp_path: Path) -> Iterator[Guarded]:
    with closing(Guarded(tmp_path / "db")) as member:
        yield member


@pytest.fixture
def ring(monkeypatch: pytest.MonkeyPatch) -> Iterator[Ring]:
    monkeypatch.setattr(commits, "COMMIT_S", 0.02)  # many tests wait for a commit
    with tempfile.TemporaryDirectory() as directory, closing(Ring(Path(directory))) as made:
        yield made
