"""Derive the blocking calls from the asynchronous client: `python -m harness.generators.blocking_calls`.

`blocking/calls.py` has every call once more without `async`, so that both clients have the same names, options and
docstrings.
"""

import ast
import subprocess
import sys
from pathlib import Path
from typing import Final

FOLDER: Final = Path(__file__).resolve().parents[2] / "services" / "client"
SOURCES: Final = ("requests.py", "aio.py")
TARGET: Final = FOLDER / "blocking" / "calls.py"
# These are written by hand in sync.py: they call the user's own functions, or take and return what belongs to a thread.
BY_HAND: Final = frozenset({"close", "election", "lease", "lock", "lock_on", "namespace", "update"})
WRAPPED: Final = {"AsyncWatch": "Watch", "AsyncView": "View"}
HEAD: Final = '''"""The calls of the asynchronous client for callers without an event loop.

Generated from requests.py and aio.py by `python -m harness.generators.blocking_calls`; do not edit.
"""

from __future__ import annotations

'''
CLASS: Final = '''

class Calls:
    """Every call of AsyncClient that needs nothing but a wait."""

    _client: AsyncClient
    _portal: Portal
'''


def generated() -> str:
    """The text of blocking/calls.py."""
    imports, methods = [], []
    for name in SOURCES:
        tree = ast.parse((FOLDER / name).read_text())
        imports += [ast.unparse(node) for node in tree.body if isinstance(node, (ast.Import, ast.ImportFrom))]
        imports += [
            f"from quorate.client.{name.removesuffix('.py')} import {node.target.id}"
            for node in tree.body
            if isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name)
        ]
        for node in ast.walk(tree):
            if isinstance(node, ast.ClassDef) and node.name.startswith("Async"):
                methods += [without_async(each) for each in node.body if is_call(each)]
    imports += [
        "from quorate.client.blocking.handles import View, Watch",
        "from quorate.client.blocking.portal import Portal",
    ]
    imports += ["from quorate.client.aio import AsyncClient", "from collections.abc import Iterator"]
    lines = sorted({line for line in imports if "__future__" not in line})
    return _tidied(HEAD + "\n".join(lines) + "\n\nD = TypeVar('D')\n" + CLASS + "\n".join(methods))


def is_call(node: ast.stmt) -> bool:
    """Whether a member of a class is a call that this module generates."""
    return (
        isinstance(node, (ast.AsyncFunctionDef, ast.FunctionDef))
        and not node.name.startswith("_")
        and node.name not in BY_HAND
    )


def without_async(node: ast.stmt) -> str:
    """Generate a method that runs the asynchronous one."""
    assert isinstance(node, (ast.AsyncFunctionDef, ast.FunctionDef))
    answer = ast.unparse(node.returns) if node.returns else "None"
    positional = [argument.arg for argument in node.args.args[1:]]
    named = [f"{argument.arg}={argument.arg}" for argument in node.args.kwonlyargs]
    call = f"self._client.{node.name}({', '.join([*positional, *named])})"
    if answer in WRAPPED:
        answer = WRAPPED[answer]
        body = f"return {answer}(self._portal, {call})"
    elif answer.startswith("AsyncIterator"):
        answer = answer.removeprefix("Async")
        body = f"return self._portal.iterate({call})"
    else:
        body = f"{'' if answer == 'None' else 'return '}self._portal.run({call})"
    docstring = ast.get_docstring(node, clean=False)
    if any(ast.unparse(decorator) == "overload" for decorator in node.decorator_list):
        head, body = "    @overload\n", "..."
    else:
        head = ""
    text = f"{head}    def {node.name}({ast.unparse(node.args)}) -> {answer}:\n"
    if docstring:
        text += f'        """{docstring.replace("async with", "with")}"""\n'
    return f"{text}        {body}\n"


def _tidied(text: str) -> str:
    """Format the source and remove unused imports."""
    name = ["--stdin-filename", str(TARGET), "-"]
    for command in (["check", "--quiet", "--fix-only", "--select", "F401,F811,I"], ["format", "--quiet"]):
        ran = subprocess.run(
            [sys.executable, "-m", "ruff", *command, *name], input=text, capture_output=True, text=True, check=True
        )
        text = ran.stdout
    return text


if __name__ == "__main__":
    TARGET.write_text(generated())
