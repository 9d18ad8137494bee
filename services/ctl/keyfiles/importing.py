"""`import`: make the store match a file of keys, and say how to undo that."""

from __future__ import annotations

import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import get_args

import click

from quorate.client.connection import Connection
from quorate.client.errors import EtcdError, OutcomeUnknownError
from quorate.ctl.commands import command, exactly
from quorate.ctl.failures import INVALID_INPUT, Failure, bad_arguments
from quorate.ctl.flags import Switch, number
from quorate.ctl.keyfiles.stored import ConnectedKeys
from quorate.ctl.keys.explore import SIGNS, show
from quorate.ctl.keys.mirror import TXN_OPS
from quorate.ctl.output.printers import line
from quorate.ctl.output.visible import cell, sentence
from quorate.ctl.rest_calls import check_format
from quorate.ctl.settings import LISTING_S, Settings
from quorate.keyfiles import changes, outcome, reading
from quorate.keyfiles.changes import ImportPlan, KeyChanged, KeyStore, Newer, Outdated
from quorate.keyfiles.documents import BadFile
from quorate.keyfiles.reading import CannotPrune, KeyFile
from quorate.node import text_files


@command(
    "<file>",
    Switch("--prune", help="delete the keys below the prefix that the file lacks"),
    click.Option(["--prefix"], help="all keys of the file have to be below it [the prefix of an export]; '' is all"),
    click.Option(["--newer"], help="keep or overwrite the keys that were written after the file was made [refuse]"),
    Switch("--dry-run", help="change nothing, list what would change"),
    Switch("--leased", help="also write and delete keys that are on a lease, here or in the file"),
    number("--max-txn-ops", default=TXN_OPS, help="most keys in a transaction, as the members allow"),
    takes=exactly(1, "import command needs one file; - stands for standard input"),
)
def import_(
    settings: Settings,
    words: tuple[str, ...],
    prune: bool,
    prefix: str | None,
    newer: Newer | None,
    dry_run: bool,
    leased: bool,
    max_txn_ops: int,
) -> None:
    """Write the keys of a JSON or YAML file, as far as they differ; `-` is standard input.

    The file is an export, a map or list of keys and values, an answer of /v1/keys, or the output of
    `etcdctl get -w json` or `consul kv export`. A bad or outdated file changes nothing.

    \b
    quoratectl import app.yaml --prune --dry-run
    consul kv export app/ | quoratectl import -
    """
    if max_txn_ops < 1:
        raise bad_arguments("`--max-txn-ops` has to be at least 1")
    if newer not in (None, *get_args(Newer)):
        raise bad_arguments("`--newer` has to be keep or overwrite")
    check_format(settings)
    settings = replace(settings, command_timeout=settings.command_timeout or LISTING_S)
    has_user = bool(settings.user or settings.auth_jwt_token or settings.cert)

    async def work(connection: Connection) -> ImportPlan:
        keys = ConnectedKeys(connection, max_txn_ops)
        plan = await changes.compare(keys, file, pruned, leased)
        await changes.review(keys, file, plan, newer)
        if newer is None:
            try:
                changes.check_newer(plan, "--%s")
            except Outdated as reason:
                if not dry_run:
                    raise Failure(sentence(f"{reason} (nothing was changed)")) from None
                plan.warnings.append(f"The import will be refused, because {reason}.")
        for warning in plan.warnings:
            print(f"Warning: {sentence(warning)}", file=sys.stderr)
        if not dry_run:
            await _write(keys, plan, has_user)
        return plan

    try:
        file = _read(words[0])
        pruned = file.scope(None if prefix is None else os.fsencode(prefix), prune, "--%s")
        plan = settings.run(work)
    except CannotPrune as reason:
        raise bad_arguments(str(reason)) from None
    except BadFile as fault:
        name = "standard input" if words[0] == "-" else words[0]
        raise Failure(sentence(f"{name}, {fault} (nothing was changed)"), INVALID_INPUT) from None
    _report(settings, plan, dry_run)


def _read(name: str) -> KeyFile:
    try:
        text = text_files.decode(sys.stdin.buffer.read() if name == "-" else Path(name).read_bytes())
    except OSError as error:
        raise Failure(f"open {name}: {(error.strerror or str(error)).lower()}") from None
    except ValueError as error:
        raise Failure(f"{name}: {error} (nothing was changed)", INVALID_INPUT) from None
    return reading.read(text, Path(name).suffix.lower())


async def _write(keys: KeyStore, plan: ImportPlan, has_user: bool) -> None:
    """Write all changes. A Failure says how far the import came."""
    batches = list(changes.batches(plan.changes, keys.writes_max))
    await changes.dry_run(keys, batches, has_user)
    if len(batches) > 1:  # a signal ends the command without a word
        print(f"Writing in {len(batches)} transactions. The state before is revision {plan.revision}.", file=sys.stderr)
    try:
        await changes.write(keys, plan, batches)
    except (EtcdError, KeyChanged, BadFile) as error:
        is_unknown = isinstance(error, OutcomeUnknownError)
        if plan.written or is_unknown:
            raise Failure(f"{sentence(str(error))}\n{outcome.interruption(plan, is_unknown)}") from None
        if isinstance(error, KeyChanged):
            raise Failure(sentence(str(error))) from None
        raise


def _report(settings: Settings, plan: ImportPlan, dry_run: bool) -> None:
    answer = outcome.answer(plan)
    summary = ", ".join(f"{answer[kind]} {kind}" for kind in (*outcome.KINDS, "unchanged")) + "."
    if plan.leased:
        summary += f" Keys on leases, which are left out without --leased: {plan.leased}."
    if dry_run:
        print(f"Dry run: {summary}", file=sys.stderr)
        if settings.write_out == "json":
            answer["differences"] = outcome.differences(plan)
        rows = [[SIGNS[change.kind], cell(change.key)] for change in plan.changes]
        if plan.newer:
            for row, change in zip(rows, plan.changes, strict=True):
                row.append("changed after the file was made" * (change.key in plan.newer))
        show(settings, answer, ["change", "key", *["note"] * bool(plan.newer)], rows)
    elif settings.write_out != "simple":
        names = [name for name in answer if name != "warnings"]
        show(settings, answer, names, [[str(answer[name]) for name in names]])
    else:
        scope = "" if outcome.is_one_revision(plan) else " this and all later changes below the prefix"
        line(f"{summary}\nTo undo{scope}: {answer['undo']}" if plan.written else summary)
