"""The output of `version`."""

import sys
from importlib import metadata
from pathlib import Path

from quorate.wire.versions import API_VERSION, ETCD_VERSION


def version_text(program: str, etcd_name: str) -> str:
    """The program's version. Started under etcd's name, it reports etcd's version, which scripts compare."""
    if Path(sys.argv[0]).name == etcd_name:
        program, version = etcd_name, ETCD_VERSION
    else:
        try:
            version = metadata.version("quorate")
        except metadata.PackageNotFoundError:
            version = "unknown"
    return f"{program} version: {version}\nAPI version: {API_VERSION}"
