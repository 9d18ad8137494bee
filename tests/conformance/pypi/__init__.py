"""Client libraries from PyPI. They run in processes of their own, because their generated code conflicts with ours."""

import importlib.util
import sys
from collections.abc import Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Final

import pytest

from tests.conformance.clients import programs

HERE: Final = Path(__file__).parent


def run(
    library: str, scenario: str, endpoint: str, environment: Mapping[str, str] | None = None
) -> AbstractContextManager[programs.Program]:
    """Run the program of a library. etcd3's generated code is so old that it needs protobuf's pure Python
    implementation.
    """
    if importlib.util.find_spec(library) is None:
        pytest.skip(f"no {library} found: `pip install {library}`")
    command = [sys.executable, str(HERE / f"{library}_scenarios.py"), scenario, endpoint]
    part = {"PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "python"} if library == "etcd3" else {}
    return programs.running(command, part | dict(environment or {}))
