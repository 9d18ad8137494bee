"""The text of docs/client-reference.md, from signatures and docstrings."""

import ast
import inspect
import textwrap
from collections.abc import Callable, Iterator
from dataclasses import is_dataclass
from typing import Any, Final

from quorate.client import endpoints, errors, history, lease, sync, tls, txn, view, waiters
from quorate.client.blocking import handles

HEAD: Final = """# Every call of the Python client

Made from the docstrings by `python -m quorate.client.generate`. `AsyncClient` has the same calls, to be awaited; its
iterators and blocks are used with `async for` and `async with`. A key or value (`Key`) is text or bytes.
[Clients](clients.md) explains how to use them.
"""
CLASSES: Final = (
    *(
        sync.Client,
        handles.Watch,
        handles.View,
        view.Change,
        handles.Lease,
        lease.AsyncLease,
        handles.Lock,
        handles.Election,
    ),
    *(waiters.Hold, history.Version, txn.Txn, txn.Number, txn.Value, tls.TlsFiles, endpoints.ChannelOptions),
)
OPERATIONS: Final = (txn.put, txn.get, txn.reading, txn.delete, txn.nested)
CONDITIONS: Final = (txn.version, txn.create_revision, txn.mod_revision, txn.lease, txn.value)


def text() -> str:
    """The whole page."""
    parts = [HEAD]
    for kind in CLASSES:
        parts.append(f"## {kind.__name__}\n\n{_described(kind)}\n")
        parts += _members(kind)
    parts.append("## Conditions and operations of a transaction\n\nFrom `quorate.client.txn`.\n")
    parts += [_entry(function.__name__, function) for function in (*CONDITIONS, *OPERATIONS)]
    parts.append("## Errors\n\n| error | when |\n|---|---|\n" + "\n".join(_errors()) + "\n")
    return "\n".join(parts)


def _members(kind: type) -> Iterator[str]:
    if kind is sync.Client or is_dataclass(kind):
        yield f"```python\n{_signature(kind.__name__, kind)}\n```\n"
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


def _errors() -> Iterator[str]:
    for name, kind in vars(errors).items():
        if isinstance(kind, type) and issubclass(kind, errors.EtcdError):
            described = " ".join(_described(kind).split())
            yield f"| `{name}` | {described} |"
