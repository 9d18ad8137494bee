"""Collects the client's files from the repository, or from a source distribution that holds copies of them."""

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

FILES = ("LICENSE", "services/__init__.py", "services/py.typed", "services/client", "services/proto")


class Files(BuildHookInterface):
    """Adds the files to a wheel or to a source distribution."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        here = Path(self.root)
        top = here if (here / "PKG-INFO").exists() else here.parents[1]
        included = build_data["force_include"]
        included[str(here / "quorate_client.pth")] = "quorate_client.pth"
        for name in FILES:
            in_wheel = "quorate_client/" + name.replace("services", "quorate")
            included[str(top / name)] = in_wheel if self.target_name == "wheel" else name
