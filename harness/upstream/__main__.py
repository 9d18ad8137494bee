"""`make upstream`: etcd's suites `common`, `e2e` and `robustness`, with their own time limits.

The exit status is 0 if exactly the tests in `expected.FAILURES` fail, and if the robustness tests find a planted fault.
"""

from __future__ import annotations

import argparse
import re
import shlex
import shutil
import signal
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from harness.upstream import expected, suites
from harness.upstream.suites import Outcome

WITH_TLS: Final = "|".join(f"{'./' * depth}^Peer(Auto)?TLS_and_" for depth in range(1, 6))  # subtests at any depth
EXPECTED_FAILURE_S: Final = 120  # some wait for ever, and not in silence
PLANTED: Final = "robustness/planted-fault"
PLANTED_IN: Final = "robustness/TestKillOfTheOnlyMember/Put"
PLANTED_FINDING: Final = re.compile("broke (Reliable|Bookmarkable|Resumable)")  # each says that an event is missing


def find_planted_fault() -> Outcome:
    """Passes if etcd's validation reports the events that `planted/sitecustomize.py` drops."""
    log, server = suites.log_of(PLANTED), suites.OUTPUT / "planted"
    command = ["env", f"PYTHONPATH={Path(__file__).with_name('planted')}", str(suites.QUORATE)]
    server.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')  # the tests pass on only etcd's variables
    server.chmod(0o755)
    outcome = suites.run(PLANTED_IN, log, server=server)
    is_found = outcome == Outcome.FAILED and PLANTED_FINDING.search(log.read_text(errors="replace"))
    return Outcome.PASSED if is_found else Outcome.FAILED


def run(name: str, with_tls: bool) -> Outcome:
    """Run one test and print its line."""
    began = time.monotonic()
    if name in expected.LEFT_OUT:
        outcome = Outcome.SKIPPED
    elif name == PLANTED:
        outcome = find_planted_fault()
    else:
        skipped = [f"^{path.replace('/', '$/^')}$" for path in (one.partition("/")[2] for one in expected.LEFT_OUT)]
        flags = [f"-test.skip={'|'.join(skipped if with_tls else [*skipped, WITH_TLS])}"]
        flags += [f"-test.timeout={EXPECTED_FAILURE_S}s"] if name in expected.FAILURES else []
        outcome = suites.run(name, suites.log_of(name), flags)
    reason = (expected.LEFT_OUT | expected.FAILURES).get(name, "")
    print(f"{name}\t{outcome}\t{time.monotonic() - began:.0f} s\t{reason}\n", end="", flush=True)
    return outcome


def surprises(outcomes: dict[str, Outcome]) -> list[str]:
    """A line for each test that fails and is not expected to, or the reverse."""
    return [
        f"{name} {outcome} unexpectedly; its output is in {suites.log_of(name)}"
        for name, outcome in outcomes.items()
        if (outcome == Outcome.FAILED) != (name in expected.FAILURES)
    ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m harness.upstream", description=__doc__)
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression for SUITE/TEST")
    parser.add_argument("--jobs", type=int, default=1, help="the tests' time limits assume an idle machine")
    parser.add_argument("--with-tls", action="store_true", help="also the variants of `common` with TLS")
    arguments = parser.parse_args()
    if missing := [program for program in ("go", "ip", "unshare", "curl") if not shutil.which(program)]:
        sys.exit(f"not on PATH: {', '.join(missing)}")
    signal.signal(signal.SIGINT, signal.default_int_handler)  # the tests must not inherit a background job's SIG_IGN
    known = [*(name for suite in suites.PACKAGES for name in suites.build(suite)), PLANTED]
    if unknown := {"/".join(name.split("/")[:2]) for name in expected.LEFT_OUT | expected.FAILURES} - {*known}:
        sys.exit(f"expected.py names tests that do not exist: {', '.join(sorted(unknown))}")
    if not (names := [name for name in known if re.search(arguments.pattern, name)]):
        sys.exit(f"no test matches {arguments.pattern!r}")
    with ThreadPoolExecutor(arguments.jobs) as pool:
        outcomes = dict(zip(names, pool.map(lambda name: run(name, arguments.with_tls), names), strict=True))
    for suite in suites.PACKAGES:
        if counts := Counter(outcome for name, outcome in outcomes.items() if name.startswith(f"{suite}/")):
            print(f"{suite}: {', '.join(f'{counts[outcome]} {outcome}' for outcome in Outcome)}")
    sys.exit("\n".join(surprises(outcomes)) or 0)


if __name__ == "__main__":
    main()
