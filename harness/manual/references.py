"""Write the references of flags, commands and metrics: `python -m harness.manual.references`.

Flags and commands come from the definitions behind `--help`. Metrics come from the page /metrics of a real node.
"""

import inspect
import re
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import redirect_stdout
from pathlib import Path
from typing import Final

import click
import httpx

from harness.deadlines import wait_until
from harness.nodes.cluster import quorate_cluster
from harness.nodes.document import DOCS
from quorate.ctl import quoratectl, quorateutl
from quorate.ctl.flags import FILE_GLOBAL, GLOBAL
from quorate.node.settings import features, old_names, usage
from quorate.node.settings.flags import FLAGS, OWN_FLAGS
from quorate.proxy import commands as proxies

NOTICE: Final = "<!-- Generated from the code by `make references`; do not edit. -->"
EXPLAINED: Final = {  # beginning of a flag's name -> the page that explains it
    "backup-key-file": "continuous-backup.md#encryption",
    "backup-": "continuous-backup.md#turn-it-on",
    "console": "console.md",
    "fair-shares": "load.md#beside-a-flood",
    "join": "repairs.md#adding-a-member",
    "record-changes": "operating.md#who-changed-what",
    "replace": "repairs.md#replacing-a-member",
    "restore-at": "roster.md#restore",
    "restore-from-backup": "continuous-backup.md#restore-at-the-start",
    "root-password-file": "roster.md#roots-password",
    "roster": "roster.md",
    "run-dir": "running.md#files",
    "wait-cluster-ready-timeout": "failures.md#a-member-that-has-not-joined",
}
# A member's page is whole when it has these: one of each process, and one that waits for an entry in the log.
LAST_METRICS: Final = {"etcd_cluster_version", "etcd_mvcc_db_total_size_in_bytes", "quorate_watch_groups"}


def flags() -> str:
    """The text of flags.md."""
    parts = []
    for heading in dict.fromkeys(["Quorate", *(flag.heading for flag in FLAGS.values())]):
        rows = [
            (_linked(name), _code(usage.default_text(flag)), _prose(usage.meaning(flag)))
            for name, flag in sorted(FLAGS.items())
            if flag.heading == heading
        ]
        parts += [f"## {heading}", _table(("flag", "default", "meaning"), rows)]
    others = [(_linked(name), _prose(text)) for name, (_kind, text) in OWN_FLAGS.items()]
    gates = [
        (_code(name), _code(str(default).lower()), features.WITHOUT_EFFECT.get(name, ""))
        for name, default in features.FEATURE_GATES.items()
    ]
    old = {name: f"`--{new}`" for name, new in old_names.RENAMED.items()}
    old |= {name: f"`--feature-gates={gate}=true`" for name, gate in old_names.GATES.items()}
    old |= {name: _prose(f"No effect: {each.reason}.") for name, each in old_names.WITHOUT_EFFECT.items()}
    old |= {old_names.DEBUG: "`--log-level=debug`", old_names.PROXY: f"Only `off`: {old_names.PROXY_CURE}."}
    return _page(
        "Flags of a node",
        "`quorate --help` has the same texts. [Settings](settings.md) explains variables and the configuration file.",
        "The first table has Quorate's own flags; all others are etcd's.",
        *parts,
        "## Other",
        _table(("flag", "meaning"), others),
        "## Feature gates",
        _table(("gate", "default", "without effect, because"), gates),
        "## Names of older versions of etcd",
        _table(("flag", "stands for"), [(f"`--{name}`", text) for name, text in sorted(old.items())]),
    )


def _linked(flag: str) -> str:
    page = next((page for start, page in EXPLAINED.items() if flag.startswith(start)), None)
    return f"[`--{flag}`]({page})" if page else f"`--{flag}`"


def commands() -> str:
    """The text of commands.md."""
    return _page(
        "Commands",
        "`--help` after a command prints the same. A node has [its own flags](flags.md).",
        "## quoratectl",
        "[quoratectl](quoratectl.md) calls a running cluster. All its commands have these flags:",
        *_options(GLOBAL),
        *_below("quoratectl", quoratectl.cli),
        "## quorateutl",
        "`quorateutl` works on files. All its commands have these flags:",
        *_options(FILE_GLOBAL),
        *_below("quorateutl", quorateutl.main),
        "## Proxies",
        "The [proxies](proxies.md) stand between clients and a cluster.",
        *_below("quorate", proxies.cli),
    )


def _below(path: str, command: click.Command) -> Iterator[str]:
    """The paragraphs of a command, or of all commands in a group. Each command of a program has a heading."""
    context = click.Context(command)
    if path.count(" ") == 1:
        yield f"### {path}"
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            if (inner := command.get_command(context, name)) and not inner.hidden:
                yield from _below(f"{path} {name}", inner)
    else:
        words = [word for word in command.collect_usage_pieces(context) if word not in ("[flags]", "[OPTIONS]")]
        summary, *details = inspect.cleandoc(command.help or "").split("\n\n")
        yield f"**`{' '.join([path, *words])}`** {_prose(summary)}"
        yield from map(_paragraph, details)
        yield from _options([each for each in command.params if each not in (*GLOBAL, *FILE_GLOBAL)])


def _paragraph(text: str) -> str:
    """A paragraph of help. Click keeps the lines of one that begins with a backspace."""
    if text.startswith("\b"):
        return "```text" + text.removeprefix("\b") + "\n```"
    return _prose(text)


def _options(parameters: Sequence[click.Parameter]) -> Iterator[str]:
    context = click.Context(click.Command(None))
    records = filter(None, (each.get_help_record(context) for each in parameters if isinstance(each, click.Option)))
    if items := [f"- `{names}` {_prose(text)}" for names, text in records]:
        yield "\n".join(items)


def metrics() -> str:
    """The text of metrics.md. Starts a node with the features that add metrics."""
    with tempfile.TemporaryDirectory() as directory:
        extras = ("--metrics=extensive", f"--backup-to={directory}/backup", *_certificate(Path(directory)))
        with quorate_cluster(1, *extras) as cluster:
            found: dict[str, tuple[str, str]] = {}

            def is_whole() -> bool:
                page = httpx.get(f"http://{cluster.endpoints[0]}/metrics", timeout=60).text
                families = re.findall(r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)$", page, re.MULTILINE)
                found.update({name: (kind, text) for name, text, kind in families})
                return found.keys() >= LAST_METRICS

            wait_until(is_whole, "all processes report their metrics")
    rows = [(_code(name), kind, _prose(text)) for name, (kind, text) in sorted(found.items())]
    head = ("metric", "type", "meaning")
    return _page(
        "Metrics of a member",
        "`/metrics` has the same texts. [Monitoring](operating.md#metrics-and-alerts) has the alerts, and the metrics "
        "of etcd that are missing. Those of certificates need TLS, those of the backup `--backup-to`, and the "
        "histograms of calls and requests `--metrics extensive`.",
        "## Quorate's own",
        _table(head, [row for row in rows if row[0].startswith("`quorate_")]),
        "## Under etcd's names",
        _table(head, [row for row in rows if not row[0].startswith(("`quorate_", "`process_"))]),
        "Prometheus' usual metrics of a process, `process_*`, are there too, as far as the system provides them.",
    )


def _certificate(directory: Path) -> list[str]:
    with redirect_stdout(None):
        quorateutl.main(["cert", "cluster", str(directory), "--member", "m=127.0.0.1"], standalone_mode=False)
    return [f"--cert-file={directory}/m-server.pem", f"--key-file={directory}/m-server-key.pem"]


def _page(title: str, *paragraphs: str) -> str:
    return "\n\n".join([f"# {title}", NOTICE, *paragraphs]) + "\n"


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (head, *rows)]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def _code(text: str) -> str:
    return text and f"`{text}`"


def _prose(text: str) -> str:
    """Help as one line of Markdown: flags become code, and other markup is escaped."""
    parts = re.split(r"(`[^`]*`|(?<![\w-])--[a-z][a-z0-9-]*)", " ".join(text.split()))
    parts[0::2] = [part.replace("<", "&lt;").replace("*", r"\*") for part in parts[0::2]]
    parts[1::2] = [_code(part.strip("`")) for part in parts[1::2]]
    return "".join(parts)


if __name__ == "__main__":
    for reference in (flags, commands, metrics):
        (DOCS / f"{reference.__name__}.md").write_text(reference())
