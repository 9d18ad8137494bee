"""Signals to process 1 of a container."""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from harness.nodes.servers import ROOT


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_the_images_command_ends_at_a_signal_that_came_while_python_started(tmp_path, number) -> None:
    command = shutil.copy(Path(sys.executable).with_name("quorate"), tmp_path)
    (edit,) = re.findall(r"sed -i '(.*)' /usr/local/bin/quorate", (ROOT / "Dockerfile").read_text())
    subprocess.run(["sed", "-i", edit, command], check=True)
    (tmp_path / "sitecustomize.py").write_text(f"import os; os.kill(os.getpid(), {number:d})")
    done = subprocess.run(
        ["unshare", "--map-root-user", "--pid", "--fork", command, "--version"],
        env={**os.environ, "PYTHONPATH": str(tmp_path)},
        capture_output=True,
        check=False,
    )
    assert (128 + number, b"", b"") == (done.returncode, done.stdout, done.stderr)
