"""Fixtures of several modules in this folder."""

import pytest

from harness.fakes.http2_peer import RawClient


@pytest.fixture
def client() -> RawClient:
    """A client after its preface, connected to a server with the default limits."""
    return RawClient()
