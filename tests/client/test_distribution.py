"""The separate distribution of the client is complete, small, and shares no file with the server's."""

from __future__ import annotations

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
IMPORT = """
import site, sys
site.addsitedir(sys.argv[1])
import quorate.client
print(quorate.client.__file__)
print(*sorted({name.partition(".")[0] for name in sys.modules} & {"grpc", "cryptography", "click", "pydantic", "zmq"}))
"""


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel, built from the source distribution and unpacked as an installer does."""
    directory = tmp_path_factory.mktemp("wheel")
    build = [sys.executable, "-m", "hatchling", "build", "--directory", str(directory), "--target"]
    subprocess.run([*build, "sdist"], cwd=ROOT / "packaging" / "client", check=True)
    (source,) = directory.glob("*.tar.gz")
    subprocess.run(["tar", "--extract", "--file", source], cwd=directory, check=True)
    subprocess.run([*build, "wheel"], cwd=directory / source.name.removesuffix(".tar.gz"), check=True)
    (wheel,) = directory.glob("*.whl")
    assert wheel.stat().st_size < 300_000
    with zipfile.ZipFile(wheel) as files:
        files.extractall(directory / "site")
    return directory / "site"


def test_no_file_is_shared_with_the_server(installed: Path) -> None:
    names = {path.name for path in installed.iterdir() if not path.name.endswith(".dist-info")}
    assert names == {"quorate_client", "quorate_client.pth"}


def test_the_client_can_be_imported_without_the_server(installed: Path, tmp_path: Path) -> None:
    command = [sys.executable, "-I", "-c", IMPORT, str(installed)]
    ran = subprocess.run(command, capture_output=True, text=True, check=True, cwd=tmp_path)
    assert ran.stdout.split() == [str(installed / "quorate_client" / "quorate" / "client" / "__init__.py")]
