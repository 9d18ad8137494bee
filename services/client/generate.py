"""Write what is derived from the asynchronous client: `python -m quorate.client.generate [--check]`.

`blocking/calls.py` has every call once more without `async`, so that both clients have the same names, options and
docstrings. docs/client-reference.md has the docstrings as a page.
"""

import argparse
import ast
import inspect
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from dataclasses import is_dataclass
from pathlib import Path
from typing import Any, Final

HERE: Final = Path(__file__).resolve().parent
SOURCES: Final = ("requests.py", "aio.py")
TARGET: Final = HERE / "blocking" / "calls.py"
PAGE: Final = HERE.parents[1] / "docs" / "client-reference.md"
# These are written by hand in sync.py: they call the user's own functions, or take and return what belongs to a thread.
BY_HAND: Final = frozenset({"close", "election", "lease", "lock", "lock_on", "namespace", "update"})
WRAPPED: Final = {"AsyncWatch": "Watch", "AsyncView": "View"}
HEAD: Final = '''"""The calls of the asynchronous client for callers without an event loop.

Generated from requests.py and aio.py by `python -m quorate.client.generate`; do not edit.
"""

from __future__ import annotations

'''
CLASS: Final = '''

class Calls:
    """Every call of AsyncClient that needs nothing but a wait."""

    _client: AsyncClient
    _portal: Portal
'''
PAGE_HEAD: Final = """# Every call of the Python client

Made from the docstrings by `python -m quorate.client.generate`. `AsyncClient` has the same calls, to be awaited; its
iterators and blocks are used with `async for` and `async with`. A key or value (`Key`) is text or bytes.
[Clients](clients.md) explains how to use them.
"""


def main() -> int:
    """Write the generated files, or with --check compare them; the result is the exit status."""
    parser = argparse.ArgumentParser(prog="python -m quorate.client.generate", description=__doc__)
    parser.add_argument("--check", action="store_true", help="change nothing, fail on a difference")
    only_check = parser.parse_args().check
    status = _write_or_check(TARGET, generated(), only_check)
    return _write_or_check(PAGE, reference(), only_check) or status


def _write_or_check(target: Path, fresh: str, only_check: bool) -> int:
    if only_check and (not target.exists() or fresh != target.read_text()):
        print(f"{target.name} is not what its sources say", file=sys.stderr)
        return 1
    if not only_check:
        target.write_text(fresh)
    return 0


def generated() -> str:
    """The text of blocking/calls.py."""
    imports, methods = [], []
    for name in SOURCES:
        tree = ast.parse((HERE / name).read_text())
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


def reference() -> str:
    """The text of docs/client-reference.md. The client is imported only now, when its generated part is written."""
    from quorate.client import endpoints, errors, history, lease, sync, tls, txn, view, waiters

    parts = [PAGE_HEAD]
    for kind in (
        *(sync.Client, sync.Watch, sync.View, view.Change, sync.Lease, lease.AsyncLease, sync.Lock, sync.Election),
        *(waiters.Hold, history.Version, txn.Txn, txn.Number, txn.Value, tls.TlsFiles, endpoints.ChannelOptions),
    ):
        parts.append(f"## {kind.__name__}\n\n{_described(kind)}\n")
        if kind is sync.Client or is_dataclass(kind):
            parts.append(f"```python\n{_signature(kind.__name__, kind)}\n```\n")
        parts += _members(kind)
    parts.append("## Conditions and operations of a transaction\n\nFrom `quorate.client.txn`.\n")
    conditions = (txn.version, txn.create_revision, txn.mod_revision, txn.lease, txn.value)
    operations = (txn.put, txn.get, txn.reading, txn.delete, txn.nested)
    parts += [_entry(function.__name__, function) for function in (*conditions, *operations)]
    parts.append("## Errors\n\n| error | when |\n|---|---|")
    for name, error in vars(errors).items():
        if isinstance(error, type) and issubclass(error, errors.EtcdError):
            parts.append(f"| `{name}` | {' '.join(_described(error).split())} |")
    return "\n".join(parts) + "\n"


def _members(kind: type) -> Iterator[str]:
    names = [name for each in reversed(kind.__mro__) for name in vars(each) if each.__module__.startswith("quorate")]
    for name in dict.fromkeys(names):
        member = inspect.getattr_static(kind, name)
        if name.startswith("_") or name in ("request", "within"):
            continue
        if isinstance(member, property):
            yield f"### {name}\n\n{_described(member)}\n"
        elif isinstance(member, classmethod | staticmethod):
            continue
        elif callable(member) and member.__doc__:
            yield _entry(name, member)


def _entry(name: str, function: Callable[..., Any]) -> str:
    return f"### {name}\n\n```python\n{_signature(name, function)}\n```\n\n{_described(function)}\n"


def _signature(name: str, function: Callable[..., Any]) -> str:
    """A signature as in the source, wrapped to a readable width."""
    node = _source(function)
    arguments = [argument for argument in _arguments(node) if argument != "self"]
    returns = f" -> {ast.unparse(node.returns)}" if node.returns and name != "Client" else ""
    line = f"{name}({', '.join(arguments)}){returns}"
    if len(line) <= 100:
        return line
    return f"{name}(\n" + "".join(f"    {argument},\n" for argument in arguments) + f"){returns}"


def _source(function: Callable[..., Any]) -> ast.FunctionDef | ast.AsyncFunctionDef:
    if isinstance(function, type):
        if is_dataclass(function):
            fields = inspect.signature(function).parameters.values()
            arguments = ", ".join(str(field).replace("'", "").replace("<factory>", "...") for field in fields)
            node = ast.parse(f"def made({arguments}): ...").body[0]
            assert isinstance(node, ast.FunctionDef)
            return node
        function = vars(function)["__init__"]
    node = ast.parse(textwrap.dedent(inspect.getsource(inspect.unwrap(function)))).body[0]
    assert isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))
    return node


def _arguments(node: ast.FunctionDef | ast.AsyncFunctionDef) -> list[str]:
    given = ast.unparse(node.args)
    parts, depth, start = [], 0, 0
    for position, sign in enumerate(given):
        depth += (sign in "([{") - (sign in ")]}")
        if sign == "," and depth == 0:
            parts.append(given[start:position].strip())
            start = position + 1
    return [*parts, given[start:].strip()] if given else []


def _described(thing: object) -> str:
    return inspect.getdoc(thing) or ""


if __name__ == "__main__":
    sys.exit(main())
