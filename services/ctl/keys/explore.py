"""`tree`, `find`, `history`, `diff`, `undo`, `usage` and `top`: the console's views in a shell."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from quorate.ctl import go_text, revisions
from quorate.ctl.commands import at_least, between, command, exactly
from quorate.ctl.failures import Failure, bad_arguments
from quorate.ctl.flags import Switch, number, text
from quorate.ctl.output.printers import line
from quorate.ctl.output.table import box
from quorate.ctl.output.visible import cell
from quorate.ctl.rest_calls import Answer, RestClient, bytes_of, field, path_of
from quorate.ctl.settings import Settings

PAGE: Final = 1000
HEAVY_S: Final = 60.0  # computing sums over a large store takes time
UNITS: Final = ("B", "KiB", "MiB", "GiB", "TiB")
SIGNS: Final = {"added": "+", "changed": "~", "deleted": "-"}
ONE_PREFIX: Final = between(0, 1, "too many arguments, only accept one prefix")


def show(settings: Settings, answer: Answer, header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print an answer in the selected format; `rows` are its form for people. A terminal also gets headings."""
    match settings.write_out:
        case "json":
            line(json.dumps(answer, separators=(",", ":")))
        case "table":
            box(header, rows)
        case "fields":
            for row in rows:
                for name, shown in zip(header, row, strict=True):
                    line(f'"{name}" : {go_text.quote(shown.encode(errors="surrogateescape"))}')
        case "simple":
            if rows and len(header) > 1 and sys.stdout.isatty():
                rows = [[title.upper() for title in header], *rows]
            widths = [max((len(row[column]) for row in rows), default=0) for column in range(len(header))]
            for row in rows:
                line("  ".join(shown.ljust(width) for shown, width in zip(row, widths, strict=True)).rstrip())
        case _:
            raise AssertionError("RestClient rejects other formats")


def size(count: int) -> str:
    """Format bytes for people."""
    amount = float(count)
    for unit in UNITS:
        if amount < 1024 or unit == UNITS[-1]:
            return f"{amount:.0f} {unit}" if unit == "B" else f"{amount:.1f} {unit}"
        amount /= 1024
    raise AssertionError("the last unit takes everything")


@command(
    "[prefix]",
    Switch("--deleted", help="also keys that were deleted and can be restored"),
    text("--delimiter", default="/", help="what ends a folder's name"),
    takes=ONE_PREFIX,
)
def tree(settings: Settings, words: tuple[str, ...], deleted: bool, delimiter: str) -> None:
    """List folders and keys below a prefix, with the exact number of keys in each.

    \b
    quoratectl tree /registry/
    quoratectl tree --deleted /app/
    """
    prefix = os.fsencode(words[0] if words else "")
    rest = RestClient(settings)
    answer = rest.get("/tree", prefix=prefix, delimiter=delimiter, deleted=deleted, limit=PAGE)
    while cursor := answer.pop("next", None):
        page = rest.get("/tree", prefix=prefix, delimiter=delimiter, deleted=deleted, limit=PAGE, cursor=cursor)
        answer["children"] += page["children"]
        answer["next"] = page.get("next")
    rows = []
    for child in answer["children"]:
        gone = [f"{child.get('deleted', 0)} deleted"] if deleted else []
        rows.append([str(child["keys"]), *gone, cell(bytes_of(child, "path"))])
    show(settings, answer, ["keys", *(["deleted"] if deleted else []), "path"], rows)


@command(
    "<word> [word...]",
    text("--below", help="only keys that begin so"),
    Switch("--values", help="look for the words in values instead of names"),
    number("--limit", default=100, help="most hits"),
    takes=at_least(1, "find command needs a word to look for"),
)
def find(settings: Settings, words: tuple[str, ...], below: str, values: bool, limit: int) -> None:
    """Find keys whose names hold all words.

    \b
    quoratectl find nginx prod
    quoratectl find --values 10.0.0.7
    """
    where = "values" if values else "keys"
    rest = RestClient(settings, HEAVY_S)
    found: Answer = {"hits": [], "searched": 0}
    cursor: str | None = ""
    while cursor is not None and len(found["hits"]) < limit:
        page = rest.get(
            "/search",
            q=os.fsencode(" ".join(words)),
            prefix=os.fsencode(below),
            in_=where,
            limit=min(limit - len(found["hits"]), PAGE),
            time=1,
            cursor=cursor,
        )
        cursor = page.get("next")
        searched = found["searched"] + page.get("searched", 0)
        found = {**page, "hits": found["hits"] + page["hits"], "searched": searched}
    show(settings, found, ["key"], [[cell(bytes_of(hit))] for hit in found["hits"]])


@command(
    "<key>",
    Switch("--values", help="with the values"),
    number("--limit", default=100, help="most versions"),
    takes=exactly(1, "history command needs a key"),
)
def history(settings: Settings, words: tuple[str, ...], values: bool, limit: int) -> None:
    """List the versions of a key, newest first, deletions too. With --record-changes on the server: by whom and when.

    \b
    quoratectl history /app/config --values
    """
    rest, path = RestClient(settings), f"/history/{path_of(os.fsencode(words[0]))}"
    answer = rest.get(path, values=values, limit=limit)
    while answer.get("next") and (left := limit - len(answer["versions"])) > 0:
        page = rest.get(path, values=values, limit=left, before=answer["next"])
        answer = {**page, "versions": answer["versions"] + page["versions"]}
    is_recorded = any("time" in version for version in answer["versions"])
    rows = []
    for version in answer["versions"]:
        what = "deleted" if version["deleted"] else "created" if version["version"] == 1 else "changed"
        row = [str(version["revision"]), what, "" if version["deleted"] else size(version["size"])]
        if is_recorded:
            user = version.get("user", "")
            row += [_local(version.get("time", "")), user and cell(user.encode()), version.get("cause", "")]
        rows.append([*row, _value(version)] if values else row)
    moment = ["time", "user", "cause"] if is_recorded else []
    show(settings, answer, ["revision", "change", "size", *moment, *(["value"] if values else [])], rows)


@command(
    "<revision or time> [revision or time]",
    text("--below", help="only keys that begin so"),
    Switch("--values", help="with the values before and after"),
    takes=between(1, 2, "diff command needs one or two revisions or times"),
)
def diff(settings: Settings, words: tuple[str, ...], below: str, values: bool) -> None:
    """Compare the keys at two revisions or times; without the second, with now.

    \b
    quoratectl diff 800 --below /app/
    quoratectl diff 800 812 --values
    quoratectl diff 'yesterday 14:05' 10m
    """
    rest = RestClient(settings, HEAVY_S)
    since, until = revisions.of_word(settings, words[0]), revisions.of_word(settings, words[1]) if words[1:] else 0
    found: Answer = {"differences": []}
    cursor: str | None = ""
    while cursor is not None:
        page = rest.get(
            "/diff", since=since, until=until, prefix=os.fsencode(below), values=values, limit=PAGE, cursor=cursor
        )
        cursor, until = page.pop("next", None), page["until"]
        found = {**page, "differences": found["differences"] + page["differences"]}
    show(settings, found, *_differences(found["differences"], values))


@command(
    "<revision> | <key> | --to <revision or time> <key>",
    text("--to", default="0", help="put a key back to what it was at this revision or time"),
    Switch("--prefix", help="with --to: everything that begins with the key"),
    Switch("--dry-run", help="change nothing, show what would be put back"),
    Switch("-y", "--yes", help="on a terminal: do not ask before keys are deleted"),
    takes=exactly(1, "undo command needs a revision or a key"),
)
def undo(settings: Settings, words: tuple[str, ...], to: str, prefix: bool, dry_run: bool, yes: bool) -> None:
    """Undo a revision or the last change of a key, or restore a key or prefix.

    Without --to, a number is a revision, and the command is refused if its keys were changed since. On a terminal,
    it asks before it deletes keys or undoes only a part.

    \b
    quoratectl undo 812
    quoratectl undo /app/config
    quoratectl undo --to 800 --prefix /app/ --dry-run
    quoratectl undo --to 10m /app/config
    """
    wanted: Answer = {}
    if revision := revisions.of_word(settings, to, base=0):
        wanted |= {"to": revision, **field("prefix" if prefix else "key", os.fsencode(words[0]))}
    elif prefix:
        raise bad_arguments("undo --prefix needs --to with the revision or time to go back to")
    elif words[0].isdigit():
        wanted["revision"] = _revision(words[0])
    else:
        key = os.fsencode(words[0])
        (last,) = RestClient(settings).get(f"/history/{path_of(key)}", limit=1)["versions"]
        wanted |= {"revision": last["revision"], **field("key", key)}
    rest = RestClient(settings, HEAVY_S)
    preview = rest.request("POST", "/undo", {**wanted, "dry_run": True})
    deleted = sum(each["change"] == "deleted" for each in preview["differences"])
    print(_effects(preview, deleted), file=sys.stderr)
    if dry_run:
        show(settings, preview, *_differences(preview["differences"], with_values=True))
        return
    if (deleted or preview.get("partial")) and not yes and sys.stdin.isatty() and sys.stdout.isatty():
        print("Go on? [y/N] ", end="", file=sys.stderr, flush=True)
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            raise Failure("nothing was changed")
    if "partial" in preview:  # servers up to 0.2.0 know neither field
        wanted["previewed"] = preview["revision"]
    answer = rest.request("POST", "/undo", wanted)
    rows = [[str(answer["restored"]), str(len(answer["left_out"])), str(answer["revision"])]]
    show(settings, answer, ["restored", "left out", "revision"], rows)
    if settings.write_out == "simple" and not sys.stdout.isatty():  # the row has no headings there
        print("{} restored, {} left out, at revision {}.".format(*rows[0]), file=sys.stderr)


def _effects(preview: Answer, deleted: int) -> str:
    """Describe the effect of an undo in sentences."""
    sentences = [f"Keys to put back: {preview['restored'] - deleted}. Keys to delete: {deleted}."]
    if preview["left_out"]:
        sentences.append(f"Keys on leases, which stay as they are: {len(preview['left_out'])}.")
    if preview.get("partial"):
        sentences.append("This undo is partial: keys that you may not read stay as they are.")
    return " ".join(sentences)


@command("[prefix]", text("--delimiter", default="/", help="what ends a folder's name"), takes=ONE_PREFIX)
def usage(settings: Settings, words: tuple[str, ...], delimiter: str) -> None:
    """Sum up what fills the store by folder: bytes now, and of the history that a compaction frees.

    \b
    quoratectl usage /registry/ -w table
    """
    prefix = os.fsencode(words[0] if words else "")
    answer = RestClient(settings, HEAVY_S).get("/usage", prefix=prefix, delimiter=delimiter)
    rows = [
        [size(each["bytes"]), size(each["history_bytes"]), str(each["keys"]), cell(bytes_of(each, "path"))]
        for each in answer["children"]
    ]
    show(settings, answer, ["now", "history", "keys", "path"], rows)


@command(
    "[prefix]",
    number("--last", default=10_000, help="newest changes to look at"),
    number("--limit", default=20, help="most keys"),
    takes=ONE_PREFIX,
)
def top(settings: Settings, words: tuple[str, ...], last: int, limit: int) -> None:
    """List the keys that are written most.

    \b
    quoratectl top --last 1000
    """
    prefix = os.fsencode(words[0] if words else "")
    answer = RestClient(settings, HEAVY_S).get("/hot", prefix=prefix, last=last, limit=limit)
    rows = [[str(each["changes"]), size(each["bytes"]), cell(bytes_of(each))] for each in answer["keys"]]
    show(settings, answer, ["changes", "size", "key"], rows)


def _differences(differences: Sequence[Answer], with_values: bool) -> tuple[list[str], list[list[str]]]:
    """Header and rows of the table of differences."""
    rows = []
    for each in differences:
        row = [SIGNS[each["change"]], cell(bytes_of(each))]
        sides = [_value(each[side]) if side in each else "" for side in ("before", "after")]
        rows.append([*row, *sides] if with_values else row)
    return ["change", "key", *(["before", "after"] if with_values else [])], rows


def _value(version: Answer) -> str:
    """The value of a version; its size if the answer has left it out."""
    if version.get("deleted"):
        return ""
    if "value" not in version and "value_base64" not in version and version.get("size"):
        return f"({size(version['size'])}, not shown)"
    return cell(bytes_of(version, "value"))


def _local(time: str) -> str:
    """A time of an answer, by the clock of this machine."""
    return datetime.fromisoformat(time).astimezone().strftime("%Y-%m-%d %H:%M:%S") if time else ""


def _revision(word: str) -> int:
    try:
        return int(go_text.parse_int(word))
    except ValueError as error:
        raise bad_arguments(f"bad revision ({error})") from None
