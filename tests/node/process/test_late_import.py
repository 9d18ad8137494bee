"""Modules that are imported at their first use."""

import sys
import threading
from pathlib import Path

import pytest

from quorate.node.process.late_import import LateImport


def test_the_process_goes_on_while_a_module_is_imported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "heavy_module.py").write_text(
        "import tests.node.process.test_late_import as test\ntest.may_end.wait(30)\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setitem(sys.modules, "tests.node.process.test_late_import", sys.modules[__name__])
    may_end.clear()
    has_ended = threading.Event()
    late = LateImport("heavy_module", has_ended.set)
    assert not late.is_done
    may_end.set()
    assert has_ended.wait(30)
    assert late.is_done
    assert "heavy_module" in sys.modules


may_end = threading.Event()
