"""The outcome of an import: its counts, and the command that undoes it."""

from __future__ import annotations

import shlex
from collections import Counter
from typing import Any, Final

from quorate.keyfiles.changes import ImportPlan
from quorate.keyfiles.writing import field_of

PROGRAM: Final = "quoratectl"
KINDS: Final = ("added", "changed", "deleted")
UNDO_KEYS_MAX: Final = 10_000  # the limits of one undo on a member
UNDO_BYTES_MAX: Final = 256 << 20


def answer(plan: ImportPlan) -> dict[str, Any]:
    """The fields that `import -w json` and /v1/import have in common."""
    kinds = Counter(change.kind for change in plan.changes)
    found: dict[str, Any] = {kind: kinds[kind] for kind in KINDS}
    found |= {
        "unchanged": plan.unchanged,
        "left_out": plan.leased,
        "newer": len(plan.newer),
        "revision": max(plan.written, default=plan.revision),
    }
    if plan.warnings:
        found["warnings"] = plan.warnings
    if plan.written:
        found["revision_before"] = plan.revision_before
        found["undo"] = f"{PROGRAM} undo {plan.written[0]}" if is_one_revision(plan) else undo_command(plan)
    return found


def differences(plan: ImportPlan) -> list[dict[str, Any]]:
    """The list of a dry run."""
    return [
        {"change": change.kind, **field_of("key", change.key), **({"newer": True} if change.key in plan.newer else {})}
        for change in plan.changes
    ]


def is_one_revision(plan: ImportPlan) -> bool:
    """Whether the undo of a single revision takes the import back, and nothing else."""
    return len(plan.written) == 1 and not plan.replaces_leased


def interruption(plan: ImportPlan, is_unknown: bool) -> str:
    """Says how far a failed import came. `is_unknown`: its last transaction may have been written."""
    done = f"{'At least ' * is_unknown}{plan.done} of {len(plan.changes)} changes were made"
    return f"{done}. Run the import again to complete it, or go back: {undo_command(plan)}"


def undo_command(plan: ImportPlan) -> str:
    """A command line that restores the common prefix of the changed keys to the state before the import."""
    revision = plan.revision_before
    first, last = min(change.key for change in plan.changes), max(change.key for change in plan.changes)
    length = next((at for at, (one, other) in enumerate(zip(first, last, strict=False)) if one != other), len(first))
    prefix = _shell_word(first[:length])
    size = plan.replaced_bytes + sum(change.size for change in plan.changes)
    if len(plan.changes) <= UNDO_KEYS_MAX and size <= UNDO_BYTES_MAX and not plan.replaces_leased:
        return f"{PROGRAM} undo --to {revision} --prefix -- {prefix}"
    leased = " --leased" * plan.replaces_leased
    return f"{PROGRAM} export --rev {revision} -- {prefix} | {PROGRAM} import --prune --newer=overwrite{leased} -"


def _shell_word(prefix: bytes) -> str:
    """The prefix for a shell, up to a zero byte, which no argument can hold."""
    prefix = prefix.partition(b"\0")[0]
    text = prefix.decode(errors="surrogateescape")
    return shlex.quote(text) if text.isprintable() else "$'" + "".join(f"\\x{byte:02x}" for byte in prefix) + "'"
