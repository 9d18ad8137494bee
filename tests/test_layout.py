"""Rules for the layout of the source."""

import ast
import graphlib
import re
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FOLDER_FILES_MAX = 20  # about 15 is the aim; the modules of the client library are public and cannot move
SOURCE = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts).replace("services", "quorate", 1): path
    for top in ("services", "harness", "bench")
    for path in (ROOT / top).rglob("*.py")
    if path.stem != "__init__"
}


def imported_by(path: Path) -> set[str]:
    """Modules of the source, wherever the file imports them: also in functions, and for types only."""
    statements = [node for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, ast.ImportFrom)]
    names = {
        name for node in statements for alias in node.names for name in (node.module, f"{node.module}.{alias.name}")
    }
    return names & SOURCE.keys()


def test_no_modules_import_each_other() -> None:
    graph = {module: imported_by(path) for module, path in SOURCE.items()}
    assert "quorate.wire.errors" in graph["quorate.api.calls.ring"]
    graphlib.TopologicalSorter(graph).prepare()  # raises CycleError with the modules of a circle


def test_a_folder_has_few_enough_modules_to_see_at_once() -> None:
    sizes = Counter(module.rpartition(".")[0] for module in SOURCE)
    assert {} == {folder: size for folder, size in sizes.items() if size > FOLDER_FILES_MAX}


def test_each_class_of_the_server_has_a_name_of_its_own() -> None:
    """Published names cannot change: those of the libraries, of the OpenAPI models, and of the headings of `--help`."""
    published = ("quorate.client.", "quorate.testing.", "quorate.api.http.rest.routes.", "quorate.node.settings.config")
    paths = (path for name, path in SOURCE.items() if name.startswith("quorate.") and not name.startswith(published))
    names = Counter(name for path in paths for name in re.findall(r"^class ([A-Z]\w*)", path.read_text(), re.MULTILINE))
    assert [] == [name for name, count in names.items() if count > 1]


def test_simulated_code_reaches_the_operating_system_through_one_module() -> None:
    direct = re.compile(
        r"from time import|\btime\.(monotonic|time|perf_counter|sleep)|datetime\.now|os\.urandom"
        r"|threading\.Thread\(|ThreadPoolExecutor\(|select\.e?poll\(|zmq\.Context\("
    )
    folders = ("consensus", "storage", "watch", "wire", "api/calls")
    files = [path for folder in folders for path in (ROOT / "services" / folder).rglob("*.py")]
    assert [path.name for path in files if direct.search(path.read_text())] == ["system.py"]
