"""Keeps protobuf from loading a module that it does not use. Programs import this first; libraries never do."""

import sys
from importlib import import_module
from types import ModuleType
from typing import Any


class _ImportedAtFirstUse(ModuleType):
    """Stands for a module until something of it is needed."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        if sys.modules.get(self.__name__) is self:
            del sys.modules[self.__name__]
        return getattr(import_module(self.__name__), name)


# protobuf imports its implementation in Python even where it uses the one in C: over a megabyte in each process.
_UNUSED = "google.protobuf.internal.python_message"
sys.modules.setdefault(_UNUSED, _ImportedAtFirstUse(_UNUSED))
