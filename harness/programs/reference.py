"""The etcd that Quorate is compared with. `python -m harness.programs.reference` builds it; this needs Go.

The version is the one in `tests/conformance/go/etcd/go.mod`. Server, etcdctl and etcdutl are kept in the user's cache.
"""

import re
import sys
from typing import Final

from harness.programs import go

PACKAGES: Final = {"etcd": "server", "etcdctl": "etcdctl", "etcdutl": "etcdutl"}  # by the name of the program
VERSION: Final = re.findall(r"go\.etcd\.io/etcd/server/v3 v(\S+)", (go.PROGRAMS / "etcd" / "go.mod").read_text())[0]
GENERATION: Final = VERSION.rpartition(".")[0]  # major.minor
DIRECTORY: Final = go.BUILT / f"etcd-{VERSION}"


def server() -> str | None:
    """Path of the server; None until all programs are built."""
    return str(DIRECTORY / "etcd") if all((DIRECTORY / name).exists() for name in PACKAGES) else None


def build() -> None:
    """Build the programs that are missing. Without Go, only print a note. A failed build raises CalledProcessError."""
    missing = [name for name in PACKAGES if not (DIRECTORY / name).exists()]
    if missing and not go.is_installed():
        print(f"etcd {VERSION} is not built, because Go is not installed", file=sys.stderr)
        return
    for name in missing:
        print(f"building {name} {VERSION} once, into {DIRECTORY}", file=sys.stderr)
        unfinished = DIRECTORY / f"{name}.unfinished"
        go.build("etcd", f"go.etcd.io/etcd/{PACKAGES[name]}/v3", unfinished)
        unfinished.replace(DIRECTORY / name)


if __name__ == "__main__":
    build()
