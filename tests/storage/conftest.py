"""Fixtures of several modules in this folder."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.storage import commits
from tests.storage.ring import Ring


@pytest.fixture
def ring(monkeypatch: pytest.MonkeyPatch) -> Iterator[Ring]:
    monkeypatch.setattr(commits, "COMMIT_S", 0.02)  # many tests wait for a commit
    directory = Path(tempfile.mkdtemp())
    made = Ring(directory)
    try:
        yield made
    finally:
        made.close()
        shutil.rmtree(directory)
