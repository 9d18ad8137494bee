"""Runs the commands of a page as a reader would type them, with other ports and program paths.

- A block of `sh` that begins with `quorate --` is a node in its own terminal. A running node of the same name is
  stopped first. The node is ready before the next block that starts no node.
- Any other block of `sh` runs to its end. Its output must match the block of `text` that follows it, where `…` stands
  for any text within a line.
- A block of `yaml` whose first line is `# name` is the content of that file.
- Consecutive blocks with `$PEER` run once for each member of "Three members" in deploying.md, with its variables.
"""

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from typing import Final, NamedTuple

from harness.deadlines import wait_until
from harness.nodes import servers
from harness.programs.etcd import etcdctls
from quorate.testing import members
from quorate.testing.ports import free_port

ROOT: Final = Path(__file__).resolve().parents[2]
DOCS: Final = ROOT / "docs"
PROGRAMS: Final = {
    "quorate": "from quorate.node.launch import main; main()",
    "quoratectl": "from quorate.ctl.quoratectl import main; main()",
    "quorateutl": "from quorate.ctl.quorateutl import main; main()",
}
READY: Final = "ready to serve client requests"
READY_WITHIN_S: Final = 90.0
BLOCK_S_MAX: Final = 300
PLAIN_FRAMES: Final = str.maketrans("│─┌┬┐├┼┤└┴┘", "|-+++++++++")  # etcdctl 3.7 draws its tables with boxes


@dataclass(frozen=True)
class Block:
    """The text between two fences."""

    language: str
    text: str

    @property
    def is_node(self) -> bool:
        return self.language == "sh" and self.text.startswith("quorate --")


class Running(NamedTuple):
    """A node in its terminal."""

    name: str
    process: subprocess.Popen[bytes]
    log: Path


def _name_of(text: str) -> str:
    found = re.search(r"--name (\S+)", text)
    return found[1] if found else ""


def section(page: str, heading: str) -> str:
    """The text below a heading of the second level, up to the next one."""
    return (DOCS / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]


def blocks(page: str, heading: str) -> list[Block]:
    """The blocks below a heading, in order."""
    fenced = re.findall(r"^```(\w+)\n(.*?)^```$", section(page, heading), re.DOTALL | re.MULTILINE)
    assert fenced, heading
    story = []
    for is_of_each, group in groupby(fenced, lambda block: "$PEER" in block[1]):
        texts = list(group)
        for variables in _terminals() if is_of_each else [{}]:
            story += [Block(language, _filled(text, variables)) for language, text in texts]
    return story


def _terminals() -> list[dict[str, str]]:
    lines = re.findall(r"^    (NAME=.*)$", section("deploying.md", "Three members"), re.MULTILINE)
    assert lines
    return [dict(word.split("=") for word in line.split()) for line in lines]


def _filled(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$(\w+)", lambda found: variables.get(found[1], found[0]), text)


def headings(page: str) -> list[str]:
    """The headings of the second level."""
    return re.findall(r"^## (.*)$", (DOCS / page).read_text(), re.MULTILINE)


class Shell:
    """A directory in which blocks are run, with the programs under their usual names and with free ports."""

    def __init__(self, directory: Path, environment: dict[str, str] | None = None) -> None:
        self.directory = directory
        self.mark = members.new_mark()
        self._nodes: list[Running] = []
        self._started = 0
        self._ports: dict[str, str] = {}
        programs = directory / "bin"
        programs.mkdir()
        for name, code in PROGRAMS.items():
            program = programs / name
            program.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -c "{code}" "$@"\n')
            program.chmod(0o755)
        (programs / "python").write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} "$@"\n')
        (programs / "python").chmod(0o755)
        if etcdctls():
            (programs / "etcdctl").symlink_to(next(iter(etcdctls().values())))
        path = f"{programs}{os.pathsep}{os.environ['PATH']}"
        own = {**servers.quorate().environment, "PATH": path, members.MARK: self.mark}
        given = {name: self.placed(value) for name, value in (environment or {}).items()}
        self._environment = {**os.environ, **own, **given}

    def run(self, text: str) -> str:
        """Run to the end and return the output. Fails if the exit status is not 0."""
        done = subprocess.run(
            ["/bin/sh", "-euc", self.placed(text)],
            cwd=self.directory,
            env=self._environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=BLOCK_S_MAX,
            check=False,
        )
        assert done.returncode == 0, done.stdout
        return done.stdout

    def start(self, text: str) -> None:
        """Start a node that runs until the shell is closed or a node of the same name is started."""
        self._end_of_name(text)
        self._started += 1
        log = self.directory / f"node{self._started}.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                ["/bin/sh", "-euc", f"exec {self.placed(text)}"],
                cwd=self.directory,
                env=self._environment,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self._nodes.append(Running(_name_of(text), process, log))

    def _end_of_name(self, text: str) -> None:
        name = _name_of(text)
        for running in [running for running in self._nodes if running.name == name]:
            running.process.send_signal(signal.SIGINT)
            wait_until(lambda: running.process.poll() is not None, f"{name} has ended", READY_WITHIN_S)  # noqa: B023 - called in its turn
            self._nodes.remove(running)

    def wait_ready(self) -> None:
        """Return when all nodes serve."""
        for _name, process, log in self._nodes:
            wait_until(lambda: READY in log.read_text() or process.poll() is not None, "a node serves", READY_WITHIN_S)  # noqa: B023 - called in its turn
            assert process.poll() is None, log.read_text()

    def write(self, text: str) -> None:
        """Write the file that a block of yaml describes."""
        name = text.partition("\n")[0].removeprefix("# ")
        (self.directory / name).write_text(self.placed(text))

    def placed(self, text: str) -> str:
        """The text with the ports of this shell."""
        return re.sub(r"127\.0\.0\.1:(\d+)", lambda match: f"127.0.0.1:{self._port(match[1])}", text)

    def play(self, story: list[Block]) -> None:
        """Run the blocks in order and compare their output."""
        said = ""
        for block in story:
            if block.is_node:
                self.start(block.text)
            elif block.language == "sh":
                self.wait_ready()
                said = self.run(block.text)
            elif block.language == "yaml":
                self.write(block.text)
            elif block.language == "text":
                assert is_shown(said, self.placed(block.text)), f"{said}\nis not\n{block.text}"

    def close(self) -> None:
        for running in self._nodes:
            if running.process.poll() is None:
                running.process.terminate()
        for running in self._nodes:
            members.end(running.process, self.mark)

    def _port(self, named: str) -> str:
        if named not in self._ports:
            self._ports[named] = str(free_port())
        return self._ports[named]


@contextmanager
def shell(directory: Path, environment: dict[str, str] | None = None) -> Iterator[Shell]:
    """A shell whose nodes are stopped afterwards. Their logs are printed if the block failed."""
    opened = Shell(directory, environment)
    try:
        yield opened
    except BaseException:
        for log in sorted(directory.glob("node*.log")):
            print(f"--- {log.name}\n{log.read_text()[-3000:]}", file=sys.stderr)
        raise
    finally:
        opened.close()


def is_shown(said: str, text: str) -> bool:
    """Whether the output matches the documented text, where `…` stands for any text within a line."""
    pattern = r"[^\n]*".join(map(re.escape, text.rstrip().split("…")))
    return re.fullmatch(pattern, said.rstrip().translate(PLAIN_FRAMES)) is not None
