"""No test draws random numbers that a seed cannot replay."""

import ast

import pytest

from harness.nodes.servers import ROOT

UNSEEDED = {"os.urandom", "random.SystemRandom", "uuid.uuid1", "uuid.uuid4"}
ALLOWED = {
    "harness/seeds.py": "draws the seed of a run",
    "harness/chaos/__main__.py": "draws and prints the default of --seed",
    "harness/fuzzing/__main__.py": "draws and prints the default of --seed",
}


def unseeded(source: str) -> list[int]:
    """Numbers of the lines that call a source of randomness without a seed."""
    nodes = list(ast.walk(ast.parse(source)))
    imported = {}
    for node in nodes:
        if isinstance(node, ast.Import | ast.ImportFrom):
            prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            imported |= {alias.asname or alias.name: prefix + alias.name for alias in node.names}
    lines = []
    for node in nodes:
        if isinstance(node, ast.Call):
            first, dot, rest = ast.unparse(node.func).partition(".")
            name = imported.get(first, "") + dot + rest
            is_seeded = name.startswith("random.Random(") or (name == "random.Random" and node.args)
            if name in UNSEEDED or (name.startswith(("random.", "secrets.")) and not is_seeded):
                lines.append(node.lineno)
    return sorted(set(lines))


def test_all_randomness_of_the_tests_has_a_seed() -> None:
    files = [path.relative_to(ROOT) for folder in ("tests", "harness") for path in (ROOT / folder).rglob("*.py")]
    found = {str(path): lines for path in files if (lines := unseeded((ROOT / path).read_text()))}
    assert {} == {path: lines for path, lines in found.items() if path not in ALLOWED}, "use harness.seeds"
    assert ALLOWED.keys() <= found.keys()


@pytest.mark.parametrize(
    ("source", "lines"),
    [
        ("import random\nrandom.randrange(9)", [2]),
        ("import random\nrandom.Random().random()", [2]),
        ("from random import SystemRandom as Dice\nDice()", [2]),
        ("import os\nos.urandom(9)", [2]),
        ("import random\nrandom.Random(1).random()", []),
        ("from random import Random\nrandom = Random(1)\nrandom.random()", []),
    ],
)
def test_unseeded_calls_are_recognised(source: str, lines: list[int]) -> None:
    assert lines == unseeded(source)
