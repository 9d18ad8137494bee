"""Fixtures of several modules in this folder."""

import os

import pytest

from tests.backup.world import BackupWorld


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)
    made = BackupWorld(tmp_path)
    yield made
    made.close()


@pytest.fixture
def node(world):
    """The only member of the world."""
    return world.node("m1")
