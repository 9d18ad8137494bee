"""Fixtures of several modules in this folder."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.storage.ring import Ring


@pytest.fixture
def ring() -> Iterator[Ring]:
    directory = Path(tempfile.mkdtemp())
    made = Ring(directory)
    try:
        yield made
    finally:
        made.close()
        shutil.rmtree(directory)
