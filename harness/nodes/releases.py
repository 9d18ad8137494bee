"""Earlier releases of this repository, so that their members can run beside those of this tree."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from harness.nodes import servers
from harness.nodes.servers import ROOT, NotInstalledError, Product

COMMITS: Final = {"0.1.0": "506c74f", "0.2.0": "0927024", "0.3.0": "faf61f0f"}  # by version
ALL: Final = tuple(COMMITS)
FIRST, SECOND, THIRD = ALL[:3]
PLACE: Final = ROOT / "build" / "releases"


def release(version: str) -> Product:
    """A release, or any commit. NotInstalledError if this clone lacks it."""
    return replace(servers.quorate(files(version)), version=version)


def files(version: str) -> Path:
    """The checkout of a release or commit, which stays in `build/releases`."""
    commit = COMMITS.get(version, version)
    directory = PLACE / commit
    if not directory.exists():
        _unpack(commit, directory)
    return directory


def states(product: Product, database: Path, cluster_version: str, payloads: list[bytes]) -> list[str]:
    """The states after each log entry, as the state machine of a release applies them (`harness.state_machine`)."""
    done = subprocess.run(
        [sys.executable, "-P", str(servers.ROOT / "harness" / "state_machine.py"), str(database), cluster_version],
        input="\n".join(payload.hex() for payload in payloads),
        env={**os.environ, **product.environment},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    return done.stdout.splitlines()


def _unpack(commit: str, directory: Path) -> None:
    packed = subprocess.run(["git", "-C", str(ROOT), "archive", commit], capture_output=True, check=False)
    if packed.returncode:
        raise NotInstalledError(f"commit {commit} is needed: clone the repository with its history")
    PLACE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=PLACE) as place:
        unpacked = Path(place) / "files"
        unpacked.mkdir()
        subprocess.run(["tar", "-x", "-C", str(unpacked)], input=packed.stdout, check=True)
        with suppress(OSError):  # another process was faster
            unpacked.rename(directory)
