"""Finds the versions of etcdctl that have recorded transcripts."""

from typing import Final

from harness import reference
from harness.etcd import generations

RECORDED_WITH: Final = (reference.GENERATION, "3.5", "3.4")


def etcdctls() -> dict[str, str]:
    """Path of each installed etcdctl by version (major.minor), the newest first."""
    return {version: generations()[version].ctl for version in RECORDED_WITH if version in generations()}
