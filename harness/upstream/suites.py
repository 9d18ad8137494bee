"""Builds etcd's suites and runs one test of them. The tests use fixed ports, so each gets namespaces of its own."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from enum import StrEnum
from functools import cache
from pathlib import Path
from typing import Final

from harness.nodes.namespaces import isolated
from harness.nodes.servers import ROOT
from harness.programs import go, reference

MODULE: Final = "go.etcd.io/etcd/tests/v3"  # pinned in tests/conformance/go/upstream
PACKAGES: Final = {"common": f"{MODULE}/common", "e2e": f"{MODULE}/e2e", "robustness": "."}
SAMPLE_MODULE: Final = "go.etcd.io/etcd/v3@v3.7.3"
SAMPLE: Final = "etcd.conf.yml.sample"
QUORATE: Final = Path(sys.executable).with_name("quorate")
OUTPUT: Final = ROOT / "build" / "upstream"
TEST_S: Final = 1800  # etcd's limit for a whole suite
SILENCE_S: Final = 120  # many tests wait without a limit for a line in the server's log
OWN_ADDRESS: Final = 'ip address add 10.0.0.12/32 dev lo && exec "$@"'  # a test adds a member there


class Outcome(StrEnum):
    PASSED = "passed"
    SKIPPED = "skipped"
    FAILED = "failed"


def build(suite: str) -> list[str]:
    """Build the program of a suite. Returns its tests as `suite/TestName`."""
    go.run("upstream", "test", "-c", "-vet=off", "-tags=e2e", "-o", str(_program(suite)), PACKAGES[suite])
    listed = subprocess.check_output([_program(suite), "-test.list=^Test"], text=True)
    return [f"{suite}/{test}" for test in listed.split() if test.startswith("Test")]


def log_of(name: str) -> Path:
    return OUTPUT / f"{name.replace('/', '-')}.log"


def run(name: str, log: Path, flags: Sequence[str] = (), server: Path = QUORATE) -> Outcome:
    """Run `suite/TestName`, or `suite/TestName/Subtest`, with its output in `log`. `flags` override ours."""
    suite, *path = name.split("/")
    with tempfile.TemporaryDirectory(prefix="u") as scratch, log.open("w") as output:  # short, for socket paths
        directory = _lay_out(Path(scratch), server)
        selection = "/".join(f"^{part}$" for part in path)
        flags = [f"-bin-dir={scratch}/bin", "-test.v", f"-test.timeout={TEST_S}s", f"-test.run={selection}", *flags]
        environment = {"PATH": os.environ["PATH"], "TMPDIR": scratch, "EXPECT_DEBUG": "1"}
        with subprocess.Popen(
            isolated("sh", "-c", OWN_ADDRESS, "sh", str(_program(suite)), *flags),
            cwd=directory,
            env=environment | {"PYTHON": sys.executable, "CHECKOUT": str(ROOT)},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        ) as process:
            _await_or_kill(process, log)
    return outcome_of(path[0], log.read_text(errors="replace"))


def outcome_of(test: str, output: str) -> Outcome:
    """Go's verdict. The exit status is none: some tests leave goroutines behind when they run alone."""
    verdicts = {name: word for word, name in re.findall(r"--- (PASS|FAIL|SKIP): (\S+) \(", output)}
    if verdicts.get(test, "FAIL") == "FAIL":
        return Outcome.FAILED
    leaves = {word for name, word in verdicts.items() if not any(other.startswith(f"{name}/") for other in verdicts)}
    return Outcome.SKIPPED if leaves == {"SKIP"} else Outcome.PASSED


def _program(suite: str) -> Path:
    return OUTPUT / f"{suite}.test"


def _await_or_kill(process: subprocess.Popen[bytes], log: Path) -> None:
    while process.poll() is None:
        if time.time() - log.stat().st_mtime > SILENCE_S:
            process.kill()
        with suppress(subprocess.TimeoutExpired):
            process.wait(1)


def _lay_out(root: Path, server: Path) -> Path:
    """Link the parts of etcd's repository that the tests use. Returns their working directory."""
    links = {
        "bin/etcd": server,
        "bin/etcdctl": reference.DIRECTORY / "etcdctl",
        "bin/etcdutl": reference.DIRECTORY / "etcdutl",
        "tests/fixtures": _files_of(MODULE) / "fixtures",
        SAMPLE: _files_of(SAMPLE_MODULE) / SAMPLE,
    }
    for directory in ("bin", "tests/suite"):
        (root / directory).mkdir(parents=True)
    for link, target in links.items():
        (root / link).symlink_to(target)
    return root / "tests/suite"


@cache
def _files_of(module: str) -> Path:
    return Path(json.loads(go.run("upstream", "mod", "download", "-json", module))["Dir"])
