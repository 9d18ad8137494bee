"""Each path, name and flag in backticks exists, in the manual and in the design pages."""

import os
import re
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FOLDERS = ("services", "harness", "tests", "bench", "deploy", "docs", "packaging", ".ci", ".github")
UNREAD = {"__pycache__", "node_modules", "corpus", "golden", "vendor"}
GENERATED = ("flags.md", "commands.md", "metrics.md")
UNCHECKED = (*GENERATED, "CHANGELOG.md", "helm.md")  # one names what is gone; test_chart.py checks the chart's values
# Names of other programs, and examples of a form.
FOREIGN = {
    *("nocto", "root_squash", "EtcdRangeStream", "WatchList", "SCHED_BATCH"),
    *("--etcd-compaction-interval", "--experimental-leasing-prefix", "--preload", "--data-binary"),
    *("etcd_debugging_mvcc_range_total", "etcd_server_apply_duration_seconds", "etcd_server_go_version"),
    *("REGION", "QUORATE_NAME", "_S", "maybe_x"),
}
WORDS_ONLY = bytes(code if re.fullmatch(rb"\w", bytes([code])) else ord(" ") for code in range(256))


@cache
def tree() -> list[Path]:
    """The files and folders of the repository."""
    found = [path for path in ROOT.iterdir() if path.is_file()]
    for top in FOLDERS:
        for folder, below, files in os.walk(ROOT / top):
            found += [Path(folder, name) for name in (".", *below, *files)]
            below[:] = set(below) - UNREAD
    return found


@cache
def source() -> bytes:
    """All code and the generated references, which have the names that the code puts together."""
    files = [path for path in tree() if path.suffix not in (".md", ".png") or path.name in GENERATED]
    return b"\n".join(path.read_bytes() for path in files if path.is_file() and path.name != Path(__file__).name)


@cache
def quoted() -> list[tuple[str, str]]:
    """Each text in backticks, with its page."""
    pages = [path for path in tree() if path.suffix == ".md" and path.name not in UNCHECKED]
    return [
        (str(page.relative_to(ROOT)), text)
        for page in pages
        for text in re.findall(r"`([^`]+)`", re.sub(r"(?s)```.*?```", "", page.read_text()))
        if text not in FOREIGN
    ]


def test_every_path_exists() -> None:
    """A path may begin at any folder, and may lack `.py`."""
    paths = [str(path).removeprefix(f"{ROOT}/").split("/") for path in tree()]
    known = {"/".join(parts[start:]) for parts in paths for start in range(len(parts))}
    folders = {name for parts in paths for name in parts[:-1]}
    named = [
        (page, path.rstrip("/"))
        for page, text in quoted()
        if re.fullmatch(r"[\w./-]+", path := text.partition("::")[0])
        and (path.endswith(".py") or ("/" in path and path.partition("/")[0] in folders))
    ]
    assert len(named) > 200
    assert [] == [(page, path) for page, path in named if known.isdisjoint({path, f"{path}.py"})]


def test_every_name_is_in_the_code() -> None:
    known = {word.decode() for word in set(source().translate(WORDS_ONLY).split())}
    known |= {word for path in tree() for word in re.findall(r"\w+", path.name)}
    named = [(page, text) for page, text in quoted() if re.fullmatch(r"[A-Za-z_][\w.]*(\(\))?", text)]
    assert len(named) > 1000
    assert [] == [(page, name) for page, name in named if not known.issuperset(re.findall(r"\w+", name))]


def test_every_flag_is_in_the_code() -> None:
    known = {flag.decode() for flag in re.findall(rb"--[a-z][\w-]*", source())}
    calls = [(page, text) for page, text in quoted() if text.startswith(("--", "quorate"))]
    named = [(page, flag) for page, text in calls for flag in re.findall(r"--[a-z][\w-]*", text)]
    assert len(named) > 200
    assert [] == [(page, flag) for page, flag in named if flag not in known and not flag.endswith("-")]
