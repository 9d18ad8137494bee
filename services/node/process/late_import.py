"""Imports modules that few nodes need, at their first use."""

from __future__ import annotations

from collections.abc import Callable
from importlib import import_module
from threading import Thread


class LateImport:
    """The import of a module in a thread. The process serves meanwhile: on a busy machine an import takes a second."""

    def __init__(self, name: str, on_end: Callable[[], None] = lambda: None) -> None:
        """`on_end` is called from the thread."""
        self.is_done = False
        self._name = name
        self._on_end = on_end
        Thread(target=self._run, name="late import", daemon=True).start()

    def _run(self) -> None:
        try:
            import_module(self._name)
        finally:  # the next import raises the same error where it can be handled
            self.is_done = True
            self._on_end()
