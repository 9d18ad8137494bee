"""Clients that the commands of docs/rest.md generate from /openapi.json work with a node that requires a login."""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import httpx
import pytest

from harness.nodes import document
from harness.nodes.cluster import quorate_cluster
from harness.programs import go
from tests.conformance import npm

pytestmark = pytest.mark.timeout(1500)  # they download and compile

HERE: Final = Path(__file__).parent
ROWS: Final = re.findall(
    r"^\| (\w+) \| \S+ ([\d.]+).*? \| `(.*?)` \|", document.section("rest.md", "Generating a client"), re.M
)
ARGUMENTS: Final = {language: command.split()[1:] for language, _, command in ROWS}


@pytest.fixture(scope="module")
def login() -> Iterator[tuple[str, str]]:
    """The URL of a node, and a token."""
    with quorate_cluster(1, "--bcrypt-cost=4", "--auth-token-ttl=7200") as cluster:
        url, root = f"http://{cluster.endpoints[0]}", {"name": "root", "password": "secret"}
        with httpx.Client(base_url=url, timeout=60) as http:
            http.post("/v1/users", json=root | {"roles": ["root"]}).raise_for_status()
            http.post("/v3/auth/enable", json={}).raise_for_status()
            token = http.post("/v1/session", json=root).json()["token"]
        yield url, token


@pytest.fixture
def folder(login: tuple[str, str], tmp_path: Path) -> Path:
    (tmp_path / "openapi.json").write_bytes(httpx.get(f"{login[0]}/openapi.json", timeout=60).content)
    return tmp_path


@pytest.fixture(scope="module")
def python_tools(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The environment in which Python finds the packages of requirements.txt."""
    target = tmp_path_factory.mktemp("tools")
    options = ["--quiet", "--disable-pip-version-check", "--no-deps", "--no-compile", "--target", target]
    run(HERE, sys.executable, "-m", "pip", "install", *options, "--requirement", "requirements.txt")
    return {"PYTHONPATH": str(target), "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}


def run(folder: Path, *command: str | Path, **variables: str) -> str:
    """All output of a command, which has to succeed."""
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(command, cwd=folder, env=os.environ | variables, text=True, check=False, **output)
    assert done.returncode == 0, done.stdout
    return done.stdout


def outcome(output: str) -> Any:
    return json.loads(output.splitlines()[-1])


def expected(prefix: str) -> dict[str, Any]:
    return {
        "created": True,
        "values": ["one", "two"],
        "watched": ["two"],
        "undone": 1,
        "succeeded": [True, False],
        "imported": 1,
        "renewed": 600,
        "listed": [f"{prefix}/{name}" for name in ("a b", "held", "i", "t")],
        "problem": [404, "tag:quorate,2026:not-found"],
        "deleted": 1,
        "members": ["default"],
    }


def test_the_manual_names_the_pinned_versions() -> None:
    versions = {language: version for language, version, _ in ROWS}
    assert f"openapi-python-client=={versions['Python']}\n" in (HERE / "requirements.txt").read_text()
    assert f'"openapi-typescript": "{versions["TypeScript"]}"' in (HERE / "package.json").read_text()
    assert f"oapi-codegen/v2 v{versions['Go']}" in (go.PROGRAMS / "openapi" / "go.mod").read_text()


def test_the_document_is_valid(folder: Path, python_tools: dict[str, str]) -> None:
    verdict = run(folder, sys.executable, "-m", "openapi_spec_validator", "openapi.json", **python_tools)
    assert "openapi.json: OK" in verdict


def test_python(folder: Path, login: tuple[str, str], python_tools: dict[str, str]) -> None:
    report = run(folder, sys.executable, "-m", "openapi_python_client", *ARGUMENTS["Python"], **python_tools)
    assert re.findall(r"^(?:WARNING|Unable|Cannot|Unsupported) .*", report, re.MULTILINE) == [
        line
        for operation in ("PUT /v1/keys/{key}", "POST /v1/import")
        for line in (f"WARNING parsing {operation} within keys.", "Unsupported content type text/plain")
    ]
    shutil.copy(HERE / "scenario.py", folder)
    assert expected("python") == outcome(run(folder, sys.executable, "scenario.py", *login, **python_tools))


def test_typescript(folder: Path, login: tuple[str, str]) -> None:
    (folder / "node_modules").symlink_to(npm.installed(HERE))
    shutil.copy(HERE / "scenario.mts", folder)
    run(folder, "node_modules/.bin/openapi-typescript", *ARGUMENTS["TypeScript"])
    options = ["--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022"]
    run(folder, "node_modules/.bin/tsc", *options, "scenario.mts")
    assert expected("typescript") == outcome(run(folder, "node", "scenario.mjs", *login))


def test_go(folder: Path, login: tuple[str, str]) -> None:
    if not go.is_installed():
        pytest.skip("needs Go")
    shutil.copytree(go.PROGRAMS / "openapi", folder, dirs_exist_ok=True)
    # Without optimisation, the modules compile faster. The standard library stays that of the other Go programs.
    quick = [f"-gcflags={modules}=-N -l" for modules in ("github.com/...", "golang.org/...", "go.yaml.in/...", ".")]
    go_run = ["go", "run", "-trimpath", *quick]
    generator = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen"
    run(folder, *go_run, generator, *ARGUMENTS["Go"], **go.VARIABLES)
    assert expected("go") == outcome(run(folder, *go_run, ".", *login, **go.VARIABLES))
