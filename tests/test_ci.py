"""The workflows, `.ci/run`, the image and the constraints agree with each other."""

import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import yaml
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from harness.nodes.servers import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
WORKFLOWS = ROOT / ".github" / "workflows"
CLEAN = {"name": "a", "version": "1", "vulns": []}
UNKNOWN = {"name": "b", "skip_reason": "not found"}
VULNERABLE = {"name": "c", "version": "1", "vulns": [{"id": "X-1", "fix_versions": ["2"]}]}


def test_workflows_call_only_targets_that_exist() -> None:
    targets = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))
    calls = [call for path in WORKFLOWS.iterdir() for call in re.findall(r"make((?: [a-z-]+)+)", path.read_text())]
    assert calls
    assert set() == {word for call in calls for word in call.split()} - targets


def test_no_failure_gets_a_second_command() -> None:
    assert [] == [path.name for path in (ROOT / ".ci" / "run", *WORKFLOWS.iterdir()) if "||" in path.read_text()]


def test_the_oldest_python_and_that_of_the_image_are_tested() -> None:
    tested = yaml.safe_load((WORKFLOWS / "ci.yml").read_text())["jobs"]["checks"]["strategy"]["matrix"]["python"]
    (of_image,) = re.findall(r"^FROM python:([\d.]+)", (ROOT / "Dockerfile").read_text(), re.MULTILINE)
    assert {PROJECT["requires-python"].removeprefix(">="), of_image} <= set(tested)


def test_every_dependency_has_a_tested_version_within_its_bounds() -> None:
    pins = re.findall(r"^([\w.-]+)==(\S+)", (ROOT / "constraints.txt").read_text(), re.MULTILINE)
    tested = {canonicalize_name(name): version for name, version in pins}
    extras = [each for name, extra in PROJECT["optional-dependencies"].items() if name != "dev" for each in extra]
    for wanted in map(Requirement, (*PROJECT["dependencies"], *extras)):
        assert tested[canonicalize_name(wanted.name)] in wanted.specifier, wanted


@pytest.mark.parametrize(
    ("packages", "options", "status", "said"),
    [
        ([CLEAN], [], 0, "no known vulnerability"),
        ([CLEAN, UNKNOWN], [], 1, "NOT CHECKED"),
        (None, [], 1, "NOT CHECKED"),
        ([UNKNOWN], ["--allow-unchecked"], 0, "NOT CHECKED"),
        ([UNKNOWN, VULNERABLE], ["--allow-unchecked"], 1, "X-1"),
    ],
)
def test_the_audit_says_what_it_could_not_check(tmp_path: Path, packages, options, status, said) -> None:
    answer = "" if packages is None else json.dumps({"dependencies": packages})
    (tmp_path / "pip_audit.py").write_text(f"print({answer!r})")
    command = [sys.executable, ROOT / ".ci" / "audit", *options]
    ran = subprocess.run(command, env=os.environ | {"PYTHONPATH": str(tmp_path)}, capture_output=True, text=True)
    assert status == ran.returncode, ran.stdout + ran.stderr
    assert said in ran.stdout
