"""Modules that are started or loaded by name keep to the layers of the import contracts."""

import ast
import re
import tomllib
from pathlib import Path

from quorate.node.launcher.exec_chain import Program

ROOT = Path(__file__).resolve().parents[3]
SOURCE = ROOT / "services"


def depths() -> dict[str, int]:
    """The layer of each folder of the source; 0 is the highest."""
    contracts = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]["contracts"]
    (layers,) = [contract["layers"] for contract in contracts if contract.get("containers") == ["quorate"]]
    return {folder: depth for depth, layer in enumerate(layers) for folder in layer.split(" | ")}


def test_only_the_declared_programs_are_named_against_the_layers() -> None:
    depth, found = depths(), set()
    module = re.compile(rf"quorate\.({'|'.join(depth)})([.:][\w.:]*)?")
    for path in SOURCE.glob("*/**/*.py"):
        file = path.relative_to(SOURCE)
        own = file.parts[0]
        for node in ast.walk(ast.parse(path.read_text())):
            named = isinstance(node, ast.Constant) and isinstance(node.value, str) and module.fullmatch(node.value)
            if named and named[1] != own and depth[named[1]] <= depth[own]:
                found.add((str(file), named[0]))
    assert {("node/launcher/exec_chain.py", program.value) for program in Program} == found
