"""quoratectl prints the same as etcdctl in the same sessions.

The transcripts were recorded with etcdctl 3.7. DIFFERENCES lists where quoratectl deviates, each with its reason.
"""

import io
import re
import sys
from typing import Final

import pytest

from harness.nodes import servers
from harness.programs import reference
from quorate.ctl import quoratectl
from quorate.ctl.commands import version_text
from quorate.ctl.keys import kv
from tests.conformance import session
from tests.conformance.conftest import etcd_or_skip
from tests.conformance.session import differences
from tests.conformance.sessions import ALL, GOLDEN

Rule = tuple[str, str]  # (text in the transcript of etcdctl, text that quoratectl prints instead)

EVERYWHERE: Final[tuple[Rule, ...]] = (
    # log lines of etcd's Go client, which repeat the error
    (r"! warn: retrying of unary invoker failed: .*\n", ""),
)
IGNORED: Final = "! Warning: ignoring 'c'; put quotes around a key or value with spaces.\n"  # etcdctl says nothing
DIFFERENCES: Final[dict[str, tuple[Rule, ...]]] = {
    "get": ((r"(?=\$ get a -w nonsense)", IGNORED),),
    "put": ((r"(?<=\$ put a b c\nOK\n)", IGNORED),),
    # --range does more than skip the pause
    "del": ((r"to avoid the delay", "to avoid the warning"),),
    # log lines of etcd's Go client
    "snapshot": ((r"! info: .*\n", ""),),
    # the program has its own name and version
    "global_flags": (
        (r"etcdctl version: \S+\nAPI version: \S+", version_text("quoratectl", "etcdctl")),
        (r"etcdctl(?=\"| --help)", "quoratectl"),
    ),
}
RUNS_PROGRAMS: Final = frozenset({"lock"})  # these programs write to the process's standard output, not to Python's


class InThisProcess(session.Session):
    """Runs commands within this process. Those beside the session still get processes."""

    def _run(self, text: str, stdin: str) -> tuple[int, str, str]:
        stdout, stderr = io.TextIOWrapper(out := io.BytesIO()), io.StringIO()
        arguments = self._arguments(text)[len(self.etcdctl) :]
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin.encode())))
            patch.setattr(sys, "stdout", stdout)
            patch.setattr(sys, "stderr", stderr)
            patch.setattr(kv, "WARNING_S", 0.0)
            status = quoratectl.run(arguments)
        stdout.flush()
        self.last_output = out.getvalue().decode(errors="backslashreplace")
        return status, self.last_output, stderr.getvalue()


def expected(name: str) -> str:
    """The output that quoratectl should have in this session."""
    text = (GOLDEN / f"etcdctl-{reference.GENERATION}" / f"{name}.txt").read_text()
    for pattern, replacement in EVERYWHERE + DIFFERENCES.get(name, ()):
        text = re.sub(pattern, replacement, text, flags=re.MULTILINE)
    return text


@pytest.mark.parametrize("name", sorted(ALL))
def test_session_has_the_output_of_etcdctl(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for variable, value in servers.quorate().environment.items():
        monkeypatch.setenv(variable, value)
    kind = session.Session if name in RUNS_PROGRAMS else InThisProcess
    program = (sys.executable, "-m", "quorate.ctl.quoratectl")
    actual = session.play(session.read(name), etcd_or_skip(), *program, kind=kind)
    assert not (found := differences(expected(name), actual)), found
