"""Plays scripted sessions of etcdctl and records a transcript. A session has one command per line:

    nodes 3                  number of members (default 1)
    since 3.5                the first etcdctl with the flags used here
    sorted yes               sort the lines of each output: members are listed by id, and ids are random
    flags --x y              additional flags for every member
    # text                   a heading that goes into the transcript
    $ put foo bar            run etcdctl to its end
    < text                   a line of its standard input (after `$` or `&`)
    @ NAME regex             store the first group found in the output of the last command as $NAME
    & NAME watch foo         run etcdctl beside the session
    > NAME text              write a line to its standard input
    ? NAME text              wait until its standard output contains this text, with \\n for the end of a line
    ! NAME                   interrupt it and show its output
    . NAME                   wait until it ends by itself and show its output
    ~ NAME put foo bar       repeat a command until NAME has printed its effect more than once, then continue as `!`
    = regex get foo          repeat a command until its output matches

Programs write line by line. The text of a `?` before a `!` must therefore reach to the end of the expected output.
A `=` that puts a key must separate two membership changes: etcd answers the first change shortly before it has applied
it, and drops a second one that arrives in between, without an answer.

In arguments, $EP stands for all endpoints, $EP1 for the first member's, $LEADER and $FOLLOWER for endpoints, $ID1 for a
member id, $DIR for a directory of the session, and $$ for a dollar.
"""

import difflib
import os
import re
import shlex
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from harness import deadlines
from harness.callers import messages
from harness.deadlines import wait_until
from harness.nodes import servers
from quorate.proto import rpc_pb2
from quorate.testing.ports import HOST
from tests.conformance import normalise

COMMAND_S: Final = 30.0
PATIENT: Final = ("--command-timeout", "25s", "--dial-timeout", "10s")  # generous, for a busy machine
POLL_S: Final = 0.05
SESSIONS: Final = Path(__file__).parent / "sessions"


def _interruptible() -> None:
    """Restore SIGINT, which a shell's background jobs and their children ignore: these commands are ended by it."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


@dataclass(slots=True)
class Background:
    """A command that runs beside the session."""

    process: subprocess.Popen[bytes]
    out: Path
    err: Path

    def printed(self) -> str:
        """Its standard output so far."""
        return self.out.read_text()


@dataclass(slots=True)
class Session:
    """One run of a session against one cluster with one etcdctl."""

    etcdctl: tuple[str, ...]
    cluster: servers.Cluster
    directory: Path
    variables: dict[str, str]
    names: normalise.Names
    sorted: bool = False
    transcript: list[str] = field(default_factory=list)
    backgrounds: dict[str, Background] = field(default_factory=dict)
    last_output: str = ""

    def play(self, lines: list[str]) -> str:
        """Run all steps and return the normalised transcript."""
        try:
            for step, stdin in _steps(lines):
                self._step(step, stdin)
        finally:
            for background in self.backgrounds.values():
                background.process.kill()
                background.process.wait()
        return "".join(self.transcript)

    def _step(self, step: str, stdin: str) -> None:
        kind, _, rest = step.partition(" ")
        name, _, tail = rest.partition(" ")
        match kind:
            case "#":
                self.transcript.append(f"\n{step}\n")
            case "$":
                self._show(step, stdin, *self._run(rest, stdin))
            case "@":
                found = re.search(tail, self.last_output)
                assert found is not None, f"{step!r}: nothing like that in {self.last_output!r}"
                self.variables[name] = found[1]
            case "&":
                self._start(name, tail, stdin)
                self.transcript.append(f"{step}\n{_quoted(stdin)}")
            case ">":
                pipe = self.backgrounds[name].process.stdin
                assert pipe is not None
                pipe.write(f"{tail}\n".encode())
                pipe.flush()
                self.transcript.append(f"{step}\n")
            case "?":
                text = self._expand(tail).replace(r"\n", "\n")
                self._wait(lambda: text in self.backgrounds[name].printed(), step)
                self.last_output = self.backgrounds[name].printed()
            case "!":
                self._finish(step, name)
            case ".":
                self._wait(lambda: self.backgrounds[name].process.poll() is not None, step)
                self._finish(step, name)
            case "~":
                self._wait(lambda: bool(self._run(tail, "") and _repeats(self.backgrounds[name].printed())), step)
                self._finish(step, name)
            case "=":
                self._wait(lambda: re.search(name, self._run(tail, "")[1]) is not None, step)
            case _:
                raise AssertionError(f"not a step: {step!r}")

    def _arguments(self, text: str) -> list[str]:
        arguments = shlex.split(self._expand(text))
        chosen = any(argument.startswith("--endpoints") for argument in arguments)
        endpoints = [] if chosen else ["--endpoints", self.variables["EP1"]]
        return [*self.etcdctl, *PATIENT, *endpoints, *arguments]

    def _expand(self, text: str) -> str:
        return re.sub(r"\$(\$|[A-Z]+\d*)", lambda found: self.variables[found[1]], text)

    def _run(self, text: str, stdin: str) -> tuple[int, str, str]:
        ran = subprocess.run(
            self._arguments(text),
            input=stdin.encode(),
            capture_output=True,
            check=False,
            timeout=COMMAND_S,
            env=_environment(),
            cwd=self.directory,
        )
        self.last_output = ran.stdout.decode(errors="backslashreplace")
        return ran.returncode, self.last_output, ran.stderr.decode(errors="backslashreplace")

    def _start(self, name: str, text: str, stdin: str) -> None:
        out, err = self.directory / f"{name}.out", self.directory / f"{name}.err"
        with out.open("wb") as out_file, err.open("wb") as err_file:
            process = subprocess.Popen(
                self._arguments(text),
                stdin=subprocess.PIPE,
                stdout=out_file,
                stderr=err_file,
                env=_environment(),
                cwd=self.directory,
                preexec_fn=_interruptible,
            )
        if stdin:
            assert process.stdin is not None
            process.stdin.write(stdin.encode())
            process.stdin.flush()
        self.backgrounds[name] = Background(process, out, err)

    def _finish(self, step: str, name: str) -> None:
        background = self.backgrounds.pop(name)
        if background.process.poll() is None:
            background.process.send_signal(signal.SIGINT)
        background.process.wait(COMMAND_S)
        printed = background.printed()
        if step.startswith("~"):
            printed = _once(printed)
        self.last_output = printed
        self._show(step, "", background.process.returncode, printed, background.err.read_text())

    def _wait(self, condition: object, step: str) -> None:
        assert callable(condition)
        deadline = time.monotonic() + COMMAND_S
        while not condition():
            shown = {name: one.printed() for name, one in self.backgrounds.items()}
            deadlines.check(deadline, f"{step!r} did not come true: {shown} {self.last_output!r}")
            time.sleep(POLL_S)

    def _show(self, step: str, stdin: str, status: int, out: str, err: str) -> None:
        shown = normalise.output(out, self.names)
        if self.sorted:
            shown = "".join(sorted(shown.splitlines(keepends=True)))
        self.transcript.append(f"{step}\n{_quoted(stdin)}{shown}")
        for line in normalise.errors(err, self.names).splitlines():
            self.transcript.append(f"! {line}\n")
        if status:
            self.transcript.append(f"exit {status}\n")


def _once(printed: str) -> str:
    """One period of repeated output. It repeats because its cause was repeated."""
    lines = printed.splitlines(keepends=True)
    for period in range(1, len(lines) + 1):
        if all(line == lines[number % period] for number, line in enumerate(lines)):
            return "".join(lines[:period])
    return printed


def _repeats(printed: str) -> bool:
    """Whether the first period is complete: etcdctl prints line by line."""
    return _once(printed) != printed


def _quoted(stdin: str) -> str:
    return "".join(f"< {line}".rstrip() + "\n" for line in stdin.splitlines())


def _steps(lines: list[str]) -> Iterator[tuple[str, str]]:
    step, stdin = "", ""
    for line in lines:
        if line == "<" or line.startswith("< "):
            stdin += line[2:] + "\n"
        elif line.strip():
            if step:
                yield step, stdin
            step, stdin = line.rstrip(), ""
    if step:
        yield step, stdin


def _environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}


@dataclass(frozen=True, slots=True)
class Script:
    """A parsed session file."""

    nodes: int
    flags: list[str]
    since: str
    sorted: bool
    lines: list[str]


def read(name: str) -> Script:
    """The session of that name."""
    lines = (SESSIONS / f"{name}.session").read_text().splitlines()
    options = {"nodes": "1", "flags": "", "since": "3.4", "sorted": "no"}
    while lines and lines[0].split(" ")[0] in options:
        word, _, rest = lines.pop(0).partition(" ")
        options[word] = rest
    return Script(
        nodes=int(options["nodes"]),
        flags=shlex.split(options["flags"]),
        since=options["since"],
        sorted=options["sorted"] == "yes",
        lines=lines,
    )


def play(script: Script, product: servers.Product, *etcdctl: str, kind: type[Session] = Session) -> str:
    """Start a cluster, play a session with that program and its first arguments, and stop everything. Returns the
    transcript.
    """
    with (
        servers.cluster(product, script.nodes, flags=script.flags) as cluster,
        tempfile.TemporaryDirectory() as directory,
    ):
        for node in cluster.nodes:
            node.start()
        for node in cluster.nodes:
            node.wait_answer(messages.KV_RANGE, messages.range_(b"a"))
            wait_until(partial(_has_final_storage_version, node), f"{node.name} has migrated its storage")
        session = _session(kind, etcdctl, cluster, Path(directory))
        session.sorted = script.sorted
        return session.play(script.lines)


def _has_final_storage_version(node: servers.Node) -> bool:
    """Since 3.6, etcd serves with storage version 3.5 for a moment, and then raises it to its own."""
    status = rpc_pb2.StatusResponse.FromString(node.call(messages.STATUS, b""))
    generation = status.version.rpartition(".")[0]
    return generation in ("3.4", "3.5") or status.storageVersion.startswith(generation)


def _session(kind: type[Session], etcdctl: tuple[str, ...], cluster: servers.Cluster, directory: Path) -> Session:
    leader = cluster.leader()
    status = {node.name: node.status() for node in cluster.nodes}
    known = {leader.status()["cluster_id"]: "<cluster>"}
    texts = {}
    variables = {"$": "$", "EP": ",".join(cluster.endpoints), "LEADER": leader.endpoint, "DIR": str(directory)}
    texts[str(directory)] = "<dir>"
    ordered = sorted(cluster.nodes, key=lambda node: node is not leader)  # the leader always comes first
    for number, node in enumerate(ordered, 1):
        member_id = status[node.name]["member_id"]
        known[member_id] = f"<member{number}>"
        texts[node.endpoint] = f"<client{number}>"
        texts[f"{HOST}:{node.peer_port}"] = f"<peer{number}>"
        variables |= {f"EP{number}": node.endpoint, f"ID{number}": f"{member_id:x}"}
        if len(ordered) > 1:
            texts[node.name] = f"<name{number}>"
    variables["FOLLOWER"] = ordered[-1].endpoint
    return kind(etcdctl, cluster, directory, variables, normalise.Names(known, texts))


def differences(expected: str, actual: str) -> str:
    """A unified diff, empty when both are equal."""
    return "\n".join(
        difflib.unified_diff(expected.splitlines(), actual.splitlines(), "real etcd", "this server", "", "", 2, "")
    )
