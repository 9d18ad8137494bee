"""A fault for the robustness tests to find: with this folder on PYTHONPATH, a node drops each fiftieth watch event."""

from quorate.wire import watching
from quorate.wire.messages import main_revision

_changes_of = watching.changes_of


def _with_gaps(body: bytes, position: int, count: int) -> list[watching.Change]:
    return [change for change in _changes_of(body, position, count) if main_revision(change[0]) % 50]


watching.changes_of = _with_gaps
