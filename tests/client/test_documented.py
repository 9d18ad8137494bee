"""The examples of docs/clients.md use calls and options that exist, and the derived files are up to date."""

import ast
import inspect
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from harness.generators import blocking_calls
from quorate.client import AsyncClient, Client
from quorate.client.blocking.handles import Election, Lease, View

DOCUMENTS = Path(__file__).resolve().parents[2] / "docs"
EXAMPLES = {
    f"{name}-{number}": text
    for name in ("clients", "recipes")
    for number, text in enumerate(re.findall(r"```python\n(.*?)```", (DOCUMENTS / f"{name}.md").read_text(), re.DOTALL))
}
KINDS = {"client": Client, "lease": Lease, "election": Election, "services": View, "servers": View, "view": View}


def calls(example: str) -> Iterator[tuple[type, ast.Call, str]]:
    """Every call of a library method, recognised by the usual names of its objects."""
    is_async = "AsyncClient" in example
    for node in ast.walk(ast.parse(example)):
        if (
            isinstance(node, ast.Call)
            and isinstance(node.func, ast.Attribute)
            and isinstance(node.func.value, ast.Name)
        ):
            kind = KINDS.get(node.func.value.id)
            if kind is not None:
                yield AsyncClient if is_async and kind is Client else kind, node, node.func.attr


@pytest.mark.parametrize("example", EXAMPLES.values(), ids=EXAMPLES)
def test_every_example_uses_calls_and_options_that_exist(example: str) -> None:
    compile(example, "example", "exec")
    for kind, call, name in calls(example):
        signature = inspect.signature(getattr(kind, name))
        signature.bind(None, *call.args, **{keyword.arg: None for keyword in call.keywords if keyword.arg})


def example(wanted: str) -> dict[str, Any]:
    """The names that an example defines."""
    names: dict[str, Any] = {}
    exec(next(text for text in EXAMPLES.values() if wanted in text), names)
    return names


def test_an_order_is_created_once(client: Client) -> None:
    create = example("def create_order")["create_order"]
    assert [create(client, "7", "tea"), create(client, "7", "coffee")] == [True, False]
    assert client.value("orders/7") == b"tea"


def test_an_amount_is_moved(client: Client) -> None:
    client.put("accounts/a", "10")
    client.put("accounts/b", "0")
    example("def move")["move"](client, 3)
    assert client.values("accounts/") == {"a": b"7", "b": b"3"}


def test_derived_files_match_their_source() -> None:
    assert blocking_calls.TARGET.read_text() == blocking_calls.generated(), f"run python -m {blocking_calls.__name__}"


def test_a_typing_error_in_an_answer_is_found_by_mypy(tmp_path: Path) -> None:
    program = "from quorate.client import Client\nprint(Client().get('x').kvs[0].value)\nClient().get('x').kvz\n"
    (tmp_path / "typing_error.py").write_text(program)
    checked = subprocess.run(
        [sys.executable, "-m", "mypy", "--cache-dir", str(tmp_path), "typing_error.py"],
        cwd=tmp_path,
        env={"MYPYPATH": str(DOCUMENTS.parent / "build" / "typing")},
        capture_output=True,
        text=True,
        check=False,
    )
    assert 'typing_error.py:3: error: "RangeResponse" has no attribute "kvz"' in checked.stdout
    assert "typing_error.py:2" not in checked.stdout
