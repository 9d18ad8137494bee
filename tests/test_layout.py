"""Rules for the layout of the source."""

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def test_every_package_on_disk_is_packaged() -> None:
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["setuptools"]["packages"]
    services = ROOT / "services"
    found = {".".join(["quorate", *init.parent.relative_to(services).parts]) for init in services.rglob("__init__.py")}
    assert found == set(declared)


def test_simulated_code_reaches_the_operating_system_through_one_module() -> None:
    direct = re.compile(
        r"from time import|\btime\.(monotonic|time|perf_counter|sleep)|datetime\.now|os\.urandom"
        r"|threading\.Thread\(|ThreadPoolExecutor\(|select\.e?poll\(|zmq\.Context\("
    )
    folders = ("consensus", "storage", "watch", "wire", "api/calls")
    files = [path for folder in folders for path in (ROOT / "services" / folder).rglob("*.py")]
    assert [path.name for path in files if direct.search(path.read_text())] == ["system.py"]
