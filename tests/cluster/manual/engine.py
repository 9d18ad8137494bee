"""Finds out whether a Docker engine is available."""

import shutil
import subprocess


def engine_answers() -> bool:
    if shutil.which("docker") is None:
        return False
    asked = subprocess.run(["docker", "compose", "ls"], capture_output=True, timeout=60, check=False)
    return asked.returncode == 0
