"""Builds the Go programs of tests/conformance/go outside this tree."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import Final

PROGRAMS: Final = Path(__file__).parents[2] / "tests" / "conformance" / "go"
BUILT: Final = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "quorate"
VARIABLES: Final = {"CGO_ENABLED": "0", "GOWORK": "off"}
BUILD_S: Final = 3000  # Kubernetes' libraries take this long on two busy cores


def is_installed() -> bool:
    """Whether there is a Go toolchain."""
    return shutil.which("go") is not None


def build(module: str, package: str, program: Path) -> None:
    """Build a package of the module with the flags of etcd's releases. Go itself rebuilds only after a change."""
    program.parent.mkdir(parents=True, exist_ok=True)
    run(module, "build", "-trimpath", "-o", str(program), package)


def run(module: str, *arguments: str) -> str:
    """The output of a Go command in the directory of the module. Raises CalledProcessError if it fails."""
    environment = os.environ | VARIABLES
    return subprocess.check_output(
        ["go", *arguments], cwd=PROGRAMS / module, env=environment, text=True, timeout=BUILD_S
    )
