"""`make upstream`: etcd's own test suite `common`, with Quorate in the place of the server. Needs Go and `unshare`.

The suite is a Go module, pinned in `tests/conformance/go/upstream`. Its tests use fixed ports, so each runs in network
and process namespaces of its own. There it reaches no other host and leaves no process behind. The exit status is 0 if
exactly the tests in `EXPECTED_FAILURES` fail.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from harness.nodes.servers import ROOT
from harness.programs import go, reference

MODULE: Final = "go.etcd.io/etcd/tests/v3"
PROGRAM: Final = go.BUILT / f"etcd-common-{reference.VERSION}.test"
LOGS: Final = ROOT / "build" / "upstream"
TEST_S: Final = 300
ISOLATED: Final = ("--net", "--pid", "--fork", "--kill-child", "--mount-proc")
FIRST_PROCESS: Final = 'ip link set lo up && "$@"; exit $?'  # the shell stays, to collect orphans
WITH_TLS: Final = "|".join(f"{'./' * depth}^Peer(Auto)?TLS_and_" for depth in range(1, 4))  # subtests at any depth
EXPECTED_FAILURES: Final = {
    "TestAuthority": "it reads the debug output of Go's HTTP/2 server",
    "TestVerifyHashKVAfterCompactAndDefrag": "a known difference: no hash is kept of a compacted revision",
}


def isolated(*command: str) -> list[str]:
    """The command in network and process namespaces of its own."""
    as_root = ["--map-root-user"] if os.getuid() else []
    return ["unshare", *as_root, *ISOLATED, "sh", "-c", FIRST_PROCESS, "sh", *command]


def fixtures() -> Path:
    """The directory with the suite's certificates."""
    return Path(go.run("upstream", "list", "-m", "-f", "{{.Dir}}", MODULE).strip()) / "fixtures"


def outcome(test: str, certificates: Path, with_tls: bool) -> str:
    """Run one test with its subtests: `passed`, `skipped` or `failed`. Its output goes to a file in LOGS."""
    log = LOGS / f"{test}.log"
    with tempfile.TemporaryDirectory(prefix="u") as name, log.open("w") as output:
        root = Path(name)
        (root / "common").mkdir()
        (root / "fixtures").symlink_to(certificates)
        (root / "etcd").symlink_to(Path(sys.executable).with_name("quorate"))
        for tool in ("etcdctl", "etcdutl"):
            (root / tool).symlink_to(reference.DIRECTORY / tool)
        flags = [f"-bin-dir={root}", "-test.v", f"-test.timeout={TEST_S}s", f"-test.run=^{test}$"]
        flags += [] if with_tls else [f"-test.skip={WITH_TLS}"]
        done = subprocess.run(
            isolated(str(PROGRAM), *flags),
            cwd=root / "common",
            env={"PATH": os.environ["PATH"], "TMPDIR": name, "EXPECT_DEBUG": "1"},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            check=False,
        )
    if done.returncode:
        return "failed"
    return "skipped" if f"--- SKIP: {test} " in log.read_text(errors="replace") else "passed"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m harness.upstream", description=__doc__)
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression for the names of tests")
    parser.add_argument("--jobs", type=int, default=1, help="the tests' time limits assume an idle machine")
    parser.add_argument("--with-tls", action="store_true", help="also the variants with three members and TLS")
    arguments = parser.parse_args()
    if not go.is_installed():
        sys.exit("etcd's tests need Go")
    if not PROGRAM.exists():
        go.run("upstream", "test", "-c", "-vet=off", "-tags=e2e", "-o", str(PROGRAM), f"{MODULE}/common")
    listed = subprocess.run([PROGRAM, "-test.list=^Test"], capture_output=True, text=True, check=True).stdout.split()
    tests = [test for test in listed if test.startswith("Test") and re.search(arguments.pattern, test)]
    if not tests:
        sys.exit(f"no test matches {arguments.pattern!r}")
    LOGS.mkdir(parents=True, exist_ok=True)
    certificates, outcomes, surprises = fixtures(), [], []
    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = pool.map(lambda test: outcome(test, certificates, arguments.with_tls), tests)
        for test, result in zip(tests, results, strict=True):
            print(test, result, EXPECTED_FAILURES.get(test, ""), flush=True)
            outcomes.append(result)
            if (result == "failed") != (test in EXPECTED_FAILURES):
                surprises.append(test)
    print(", ".join(f"{outcomes.count(kind)} {kind}" for kind in ("passed", "skipped", "failed")))
    if surprises:
        print(f"not as expected: {', '.join(surprises)}; the output of each test is in {LOGS}")
    return 1 if surprises else 0


if __name__ == "__main__":
    sys.exit(main())
