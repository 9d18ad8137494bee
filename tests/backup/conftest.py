"""Fixtures of several modules in this folder."""

import os

import pytest

from tests.backup.world import World


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)
    made = World(tmp_path)
    yield made
    made.close()
