"""`python -m harness.suite [--repeat-late] ARGUMENTS OF PYTEST`: run tests; the exit status is 0 only if all passed.

With `--repeat-late`, tests that missed a deadline run once more, one at a time and with the same seed, provided that
nothing else has failed.
"""

import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from harness import seeds
from harness.suite.results import Failures

REPEAT: Final = "--repeat-late"
TESTS_FAILED: Final = 1  # a status of pytest
# Ends a test that also hangs in its clean-up, after its own time limit.
LAST_RESORT: Final = ("-o", "faulthandler_timeout=400", "-o", "faulthandler_exit_on_timeout=true")


def main(arguments: Sequence[str]) -> int:
    """The exit status."""
    seeds.drawn()
    failures = run([argument for argument in arguments if argument != REPEAT])
    if REPEAT in arguments and failures.late and not failures.found:
        repeated = sorted(set(failures.late))
        failures = run(["-m", "", *repeated])
        for test in repeated:
            print(f"REPEATED after a missed deadline, with seed {seeds.drawn()}: {test}")
    for test in failures.late:
        print(f"LATE {test}")
    for test in failures.found:
        print(f"FOUND {test}")
    return 1 if failures.late or failures.found else 0


def run(arguments: Sequence[str]) -> Failures:
    """Run pytest once. An irregular end is a finding."""
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory) / "failures.json"
        status = subprocess.call([sys.executable, "-m", "pytest", *LAST_RESORT, f"--failures={path}", *arguments])
        if not path.exists():
            return Failures(found=[f"pytest ended without a result, with status {status}"])
        failures = Failures.read(path)
    expected = TESTS_FAILED if failures.late else 0
    if status != expected and not failures.found:
        failures.found.append(f"pytest ended with status {status}")
    return failures


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
