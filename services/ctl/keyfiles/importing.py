"""`import`: make the store match a file of keys, and say how to undo that."""

from __future__ import annotations

import os
import shlex
import sys
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Final

import click

from quorate.client.connection import Connection
from quorate.client.errors import EtcdError, OutcomeUnknownError
from quorate.ctl.commands import PROGRAM, command
from quorate.ctl.failures import INVALID_INPUT, Failure, bad_arguments
from quorate.ctl.flags import Switch, number
from quorate.ctl.keyfiles import changes, reading
from quorate.ctl.keyfiles.changes import Change, Plan
from quorate.ctl.keyfiles.documents import BadFile
from quorate.ctl.keyfiles.reading import KeyFile
from quorate.ctl.keys.explore import SIGNS, show
from quorate.ctl.keys.mirror import TXN_OPS
from quorate.ctl.output.printers import line
from quorate.ctl.output.progress import progress_bar
from quorate.ctl.output.visible import cell, sentence
from quorate.ctl.rest_calls import Answer, check_format, field
from quorate.ctl.settings import LISTING_S, Settings
from quorate.node import text_files

UNDO_KEYS_MAX: Final = 10_000  # the limits of one undo on a member
UNDO_BYTES_MAX: Final = 256 << 20


@command(
    "<file>",
    Switch("--prune", help="delete the keys below the prefix that the file lacks"),
    click.Option(["--prefix"], help="all keys of the file have to be below it [the prefix of an export]"),
    Switch("--dry-run", help="change nothing, list what would change"),
    Switch("--leased", help="also write and delete keys that are on a lease, here or in the file"),
    number("--max-txn-ops", default=TXN_OPS, help="most keys in a transaction, as the members allow"),
)
def import_(
    settings: Settings,
    words: tuple[str, ...],
    prune: bool,
    prefix: str | None,
    dry_run: bool,
    leased: bool,
    max_txn_ops: int,
) -> None:
    """Write the keys of a JSON or YAML file, as far as they differ; `-` is standard input.

    The file is an export, a map of keys to values, or the output of `etcdctl get -w json` or `consul kv export`.
    A bad file changes nothing.

    \b
    quoratectl import app.yaml --prune --dry-run
    consul kv export app/ | quoratectl import -
    """
    if len(words) != 1:
        raise bad_arguments("import command needs one file; - stands for standard input")
    if max_txn_ops < 1:
        raise bad_arguments("`--max-txn-ops` has to be at least 1")
    check_format(settings)
    settings = replace(settings, command_timeout=settings.command_timeout or LISTING_S)
    has_user = bool(settings.user or settings.auth_jwt_token or settings.cert)

    async def work(connection: Connection) -> tuple[Plan, list[int]]:
        plan = await changes.compare(connection, file, pruned, leased, max_txn_ops)
        batches = changes.batches(plan.changes, max_txn_ops)
        if len(batches) > 1 and not dry_run:  # one transaction is whole by itself
            await changes.rehearse(connection, batches, has_user)
        return plan, [] if dry_run else await _write(connection, plan, batches)

    try:
        file = _read(words[0])
        pruned = _scope(file, None if prefix is None else os.fsencode(prefix), prune)
        plan, revisions = settings.run(work)
    except BadFile as fault:
        name = "standard input" if words[0] == "-" else words[0]
        raise Failure(sentence(f"{name}, {fault} (nothing was changed)"), INVALID_INPUT) from None
    if file.flagged:
        print(f"Warning: keys whose flags of Consul are dropped: {file.flagged}.", file=sys.stderr)
    _report(settings, plan, revisions, dry_run)


def _read(name: str) -> KeyFile:
    try:
        text = text_files.decode(sys.stdin.buffer.read() if name == "-" else Path(name).read_bytes())
    except OSError as error:
        raise Failure(f"open {name}: {(error.strerror or str(error)).lower()}") from None
    except ValueError as error:
        raise Failure(f"{name}: {error} (nothing was changed)", INVALID_INPUT) from None
    return reading.read(text, Path(name).suffix.lower())


def _scope(file: KeyFile, prefix: bytes | None, prune: bool) -> bytes | None:
    """The prefix to prune, if any. BadFile for a key outside it."""
    if prune and prefix is None:
        if file.prefix is None:
            raise bad_arguments("`--prune` needs `--prefix`, because the file names none; '' stands for all keys")
        prefix = file.prefix
    if prune and file.is_partial:
        raise bad_arguments("`--prune` needs all keys, but the file has `more`: make it again without --limit")
    if prefix is not None:
        file.check_below(prefix)
    return prefix if prune else None


async def _write(connection: Connection, plan: Plan, batches: list[list[Change]]) -> list[int]:
    """Write all transactions and return their revisions. A Failure says how far the import came."""
    revisions: list[int] = []
    if len(batches) > 1:  # a signal ends the command without a word
        print(f"Writing in {len(batches)} transactions. The state before is revision {plan.revision}.", file=sys.stderr)
    try:
        with progress_bar("Importing", len(plan.changes)) as advance:
            for batch in batches:
                revisions.append(await changes.write(connection, batch))
                advance(len(batch))
    except (EtcdError, Failure, BadFile) as error:
        is_unknown = isinstance(error, OutcomeUnknownError)
        if not revisions and not is_unknown:
            raise
        done = f"{'At least ' * is_unknown}{sum(map(len, batches[: len(revisions)]))} of {len(plan.changes)} changes"
        back = undo_command(plan, revisions[0] - 1 if revisions else plan.revision)
        raise Failure(f"{error}\n{done} were made. Run the import again to complete it, or go back: {back}") from None
    return revisions


def _report(settings: Settings, plan: Plan, revisions: list[int], dry_run: bool) -> None:
    kinds = Counter(change.kind for change in plan.changes)
    counts = {kind: kinds[kind] for kind in SIGNS} | {"unchanged": plan.unchanged}
    answer: Answer = {**counts, "left_out": plan.leased, "revision": revisions[-1] if revisions else plan.revision}
    summary = ", ".join(f"{count} {kind}" for kind, count in counts.items()) + "."
    if plan.leased:
        summary += f" Keys on leases, which are left out without --leased: {plan.leased}."
    if dry_run:
        print(f"Dry run: {summary}", file=sys.stderr)
        answer["differences"] = [{"change": change.kind, **field("key", change.key)} for change in plan.changes]
        show(settings, answer, ["change", "key"], [[SIGNS[change.kind], cell(change.key)] for change in plan.changes])
        return
    is_exact = len(revisions) == 1 and not plan.replaces_leased
    if revisions:
        answer["revision_before"] = revisions[0] - 1
        answer["undo"] = f"{PROGRAM} undo {revisions[0]}" if is_exact else undo_command(plan, revisions[0] - 1)
    if settings.write_out != "simple":
        show(settings, answer, list(answer), [[str(value) for value in answer.values()]])
    else:
        scope = "" if is_exact else " this and all later changes below the prefix"
        line(f"{summary}\nTo undo{scope}: {answer['undo']}" if revisions else summary)


def undo_command(plan: Plan, revision: int) -> str:
    """A command line that restores the common prefix of the changed keys to a revision."""
    first, last = min(change.key for change in plan.changes), max(change.key for change in plan.changes)
    length = next((at for at, (one, other) in enumerate(zip(first, last, strict=False)) if one != other), len(first))
    prefix = _shell_word(first[:length])
    size = plan.replaced_bytes + sum(change.size for change in plan.changes)
    if len(plan.changes) <= UNDO_KEYS_MAX and size <= UNDO_BYTES_MAX and not plan.replaces_leased:
        return f"{PROGRAM} undo --to {revision} --prefix -- {prefix}"
    leased = " --leased" * plan.replaces_leased
    return f"{PROGRAM} export --rev {revision} -- {prefix} | {PROGRAM} import --prune{leased} -"


def _shell_word(prefix: bytes) -> str:
    """The prefix for a shell, up to a zero byte, which no argument can hold."""
    prefix = prefix.partition(b"\0")[0]
    text = prefix.decode(errors="surrogateescape")
    return shlex.quote(text) if text.isprintable() else "$'" + "".join(f"\\x{byte:02x}" for byte in prefix) + "'"
