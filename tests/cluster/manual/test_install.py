"""The ways of docs/install.md give working commands outside the checkout. Needs a package index, as `make dev` does."""

import shutil
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from harness.nodes.servers import ROOT
from quorate.testing import Node

pytestmark = pytest.mark.timeout(900)


def run(directory: Path, *command: str | Path) -> str:
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with a `repository` of the tracked files, the wheels in its `dist`, and an empty `venv`."""
    home = tmp_path_factory.mktemp("install")
    repository = home / "repository"
    for name in run(ROOT, "git", "ls-files").splitlines():
        if (ROOT / name).exists():
            (repository / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, repository / name, follow_symlinks=False)
    author = ("-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false")
    for step in (["init"], ["add", "."], ["commit", "--message", "all"]):
        run(repository, "git", *author, *step)
    run(repository, "make", "dist", f"PYTHON={sys.executable}", f"VENV={home}/venv")
    return home


@pytest.mark.parametrize("way", ["wheel", "git"])
def test_an_installed_node_serves(home: Path, way: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONPATH", raising=False)
    programs, repository = home / "venv" / "bin", home / "repository"
    (wheel,) = repository.glob("dist/quorate-*.whl")
    source = {"wheel": wheel, "git": f"git+{repository.as_uri()}"}[way]
    run(home, programs / "pip", "uninstall", "--yes", "quorate")  # the dependencies stay for the other way
    run(home, programs / "pip", "install", "--no-compile", "--constraint", ROOT / "constraints.txt", source)
    node = Node(command=[str(programs / "quorate")])
    try:
        node.start(wait=False).wait_ready(within_s=180)
        ctl = (programs / "quoratectl", f"--endpoints={node.endpoint}", "--dial-timeout=90s", "--command-timeout=90s")
        assert run(home, *ctl, "put", "way", way) == "OK\n"
        with httpx.Client(base_url=f"http://{node.endpoint}", timeout=90) as http:
            assert http.get("/v1/keys/way").json()["value"] == way
            assert [200, 200] == [http.get(page).status_code for page in ("/console/", "/openapi.json")]
    finally:
        node.remove()
    assert "quorateutl version" in run(home, programs / "quorateutl", "version")


def test_the_client_has_a_wheel_of_the_same_version(home: Path) -> None:
    server, client = sorted(path.name for path in home.glob("repository/dist/*"))
    assert client == server.replace("quorate", "quorate_client")
