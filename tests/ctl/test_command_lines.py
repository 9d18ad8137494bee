"""Rules for every command: the place of flags, bytes in any locale, names, signals and children."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import click
import pytest

from harness.deadlines import wait_until
from harness.nodes.processes import running
from harness.programs import etcd
from quorate.ctl import quoratectl, quorateutl
from quorate.ctl.flags import GLOBAL
from quorate.proxy import commands as proxies
from quorate.testing import Node
from quorate.testing.ports import free_port
from quorate.wire.versions import ETCD_VERSION

BIN = Path(sys.executable).parent
WAIT_S = 30
PIPES = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
SAMPLES = {"duration": "3s", "boolean": "true", "path": __file__, "file": __file__, "directory": "."}
PROGRAMS = {"etcdctl": quoratectl.cli, "etcdutl": quorateutl.main, "etcd": proxies.cli}


@pytest.fixture(scope="module")
def node():
    with Node() as started:
        yield started


def leaves(command, path=()):
    if not isinstance(command, click.Group):
        yield path, command
        return
    context = click.Context(command)
    for name in command.list_commands(context):
        yield from leaves(command.get_command(context, name), (*path, name))


def spellings(option):
    name = max(option.opts, key=len)
    if option.is_flag:
        return [[name], [f"{name}=true"]]
    value = option.type.choices[0] if isinstance(option.type, click.Choice) else SAMPLES.get(option.type.name, "7")
    value = "3s" if name == "--timeout" else value
    return [[name, value], [f"{name}={value}"]]


def parsed(command, words):
    """The command that the words reach, its values, and the global flags."""
    context = None
    while True:
        context = click.Context(command, parent=context, resilient_parsing=False, **command.context_settings)
        try:
            rest = command.parse_args(context, list(words))
        except click.MissingParameter as missing:
            return command.name, missing.param.name
        if not isinstance(command, click.Group):
            return command.name, context.params, context.obj or context.find_root().obj
        _, command, words = command.resolve_command(context, [*context._protected_args, *rest])


@pytest.mark.parametrize("program", PROGRAMS)
def test_every_flag_of_every_command_may_stand_before_its_last_word(program):
    for path, command in leaves(PROGRAMS[program]):
        for option in command.params:
            if option in GLOBAL and path not in (("get",), ("endpoint", "status")):
                continue
            for flag in spellings(option) if isinstance(option, click.Option) else ():
                expected = parsed(PROGRAMS[program], [*path, *flag])
                is_bare = flag == [max(option.opts, key=len)]  # further in front, cobra reads a command as its value
                for place in range(len(path))[-1 if is_bare and option not in GLOBAL else 0 :]:
                    assert expected == parsed(PROGRAMS[program], [*path[:place], *flag, *path[place:]]), (path, flag)


@pytest.mark.parametrize(
    "line",
    [
        "endpoint --cluster hashkv",
        "--limit 1 get place/ --prefix",
        "--prefix=true get place/",
        "-w fields --count-only=true get place/a",
        "--consistency s member list",
        "--sort-by KEY --order DESCEND get place/a place/z",
        "--hex get -- place/a",
    ],
)
def test_flags_in_other_places_mean_what_they_mean_to_etcdctl(node, line, capfd):
    with node.client() as client:
        client.put_if_absent("place/a", "1")
        client.put_if_absent("place/b", "2")
    words = [f"--endpoints={node.endpoint}", *line.split()]
    theirs = subprocess.run([etcd.generation("3.7").ctl, *words], capture_output=True, text=True, check=True)
    assert (0, theirs.stdout) == (quoratectl.run(words), capfd.readouterr().out)


@pytest.mark.parametrize(
    "locale",
    [{"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}, {"PYTHONIOENCODING": "latin-1"}],
    ids=["ascii", "latin-1"],
)
def test_bytes_stay_bytes_in_any_locale(node, locale):
    def ctl(*words, given=b""):
        command = [BIN / "quoratectl", "--endpoints", node.endpoint, *words]
        return subprocess.run(command, input=given, env=os.environ | locale, capture_output=True, check=True).stdout

    text, name = "größe".encode() + b"\xff", f"rôle-{len(locale)}".encode()
    ctl("txn", given=b"\nput " + text + b" " + text + b"\n\n\n")
    assert ctl("get", text) == text + b"\n" + text + b"\n"
    assert name in ctl("role", "add", name)


@pytest.mark.parametrize(("ours", "theirs"), [("quoratectl", "etcdctl"), ("quorateutl", "etcdutl")])
def test_under_etcds_name_the_version_is_etcds(tmp_path, ours, theirs):
    (tmp_path / theirs).symlink_to(BIN / ours)
    printed = subprocess.run([tmp_path / theirs, "version"], capture_output=True, text=True, check=True).stdout
    assert printed == f"{theirs} version: {ETCD_VERSION}\nAPI version: 3.7\n"


def runs(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


CHILD = "sh -c 'echo $$; exec sleep 300'; echo next line"
ORPHAN = "(setsid sh -c 'echo $$; exec sleep 300' &); sleep 300"


@pytest.mark.parametrize(
    ("words", "script", "cause"),
    [
        (["lock", "--ttl=2", "l1", "--"], CHILD, "lost"),
        (["lock", "--ttl=2", "l2", "--"], ORPHAN, "lost"),
        (["lock", "l3", "--"], CHILD, "signal"),
        (["watch", "--rev=1", "exec", "--"], CHILD, "signal"),
        pytest.param(["lock", "l4", "--"], f"trap '' TERM; {CHILD}", "signal", marks=pytest.mark.thorough),
    ],
)
def test_a_command_takes_its_children_along(node, words, script, cause):
    with (
        node.client() as client,
        running([BIN / "quoratectl", "--endpoints", node.endpoint, *words, "sh", "-c", script], **PIPES) as process,
    ):
        client.put("exec", "v")
        pid = int(next(line for line in process.stdout if line.strip().isdigit()))
        if cause == "lost":
            client.revoke(client.get_prefix(f"{words[-2]}/").kvs[0].lease)
        else:
            process.terminate()
        assert process.wait(WAIT_S) != 0
        wait_until(lambda: not runs(pid), "the child has ended", WAIT_S)
        assert process.stdout.read() == b""
        assert client.get_prefix(f"{words[-2]}/").count == 0


@pytest.mark.parametrize(
    "line",
    [
        "quoratectl watch k",
        "quoratectl watch -i",
        "quoratectl watch k -- true",
        "quoratectl lock l",
        "quoratectl elect e p",
        "quoratectl elect -l e",
        "quoratectl lease keep-alive 1",
        "quoratectl make-mirror {absent}",
        "quoratectl txn",
        "quorateutl snapshot status /dev/stdin",
    ],
)
def test_a_waiting_command_ends_at_sigterm_as_process_1(line):
    """The command is told that it is process 1, and inherits a SIGTERM without effect, as that process has."""
    absent = f"127.0.0.1:{free_port()}"
    program, *words = line.format(absent=absent).split()
    start = f"""
import os, signal, sys
os.getpid = lambda: 1
signal.signal(signal.SIGTERM, signal.SIG_IGN)
from quorate.ctl import start, {program} as loaded
main = loaded.main
loaded.main = lambda: (print(flush=True), main())
start.{program}()
"""
    environment = os.environ | {"ETCDCTL_ENDPOINTS": absent}
    with running([sys.executable, "-c", start, *words], env=environment, **PIPES) as process:
        process.stdout.readline()
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(0.3)
        process.terminate()
        assert process.wait(WAIT_S) in (0, 1, 128 + signal.SIGTERM)
