"""Nothing that a node leaves after a stop or a kill hinders the next start, and SIGTERM ends a node at any moment."""

import os
import shutil
import signal
import stat
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.nodes import processes
from harness.nodes.cluster import page, restart_service, single_node
from quorate.testing import members

OTHER_USER = 2379


@pytest.fixture
def node():
    """A node with sockets of all kinds, whose run directory is beside its data."""
    with single_node(ready=False) as node:
        node.kill()
        flags = list(node.flags)
        for flag, name in (("--listen-client-urls", "client"), ("--listen-peer-urls", "peer")):
            flags[flags.index(flag) + 1] += f",unix://{name}:0"
        node.flags = tuple(flags)
        node.product = node.product.with_environment(TMPDIR=str(node.directory))
        yield node


def start(node, umask: int = 0o022) -> None:
    before = os.umask(umask)
    try:
        node.start()
    finally:
        os.umask(before)
    node.wait_ready()


def files_of(node) -> list[Path]:
    return [path for path in node.directory.rglob("*") if not path.is_symlink()]


def as_fs_group(node) -> None:
    for path in files_of(node):
        path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))


def as_other_user(node) -> None:
    if os.getuid():
        pytest.skip("only root can change an owner")
    for path in files_of(node):
        os.chown(path, OTHER_USER, OTHER_USER)


def as_directories(node) -> None:
    """Put a directory in the place of the link and of each file in the run directory, as a careless copy does."""
    link = node.data_dir / "run"
    for path in [*(link.iterdir() if link.exists() else ()), link]:
        if path.is_symlink() or not path.is_dir():
            path.unlink(missing_ok=True)
            path.mkdir()


@pytest.mark.parametrize("change", [as_fs_group, as_other_user, as_directories])
def test_a_node_starts_on_its_changed_leftovers(node, change) -> None:
    start(node)
    assert page(node, "/v3/kv/put", '{"key": "aw=="}')[0] == 200
    for end in (node.kill, node.stop):
        page(node, "/metrics")
        end()
        change(node)
        start(node)
        assert '"count":"1"' in page(node, "/v3/kv/range", '{"key": "aw=="}')[1]


def test_sockets_have_the_operators_mode_and_a_stop_leaves_only_the_data(node) -> None:
    start(node, umask=0o007)
    restart_service(node, "consensus")
    wait_until(lambda: page(node, "/health")[0] == 200, "a healthy node")
    assert {0o770} == {stat.S_IMODE((node.directory / name).stat().st_mode) for name in ("client:0", "peer:0")}
    assert 0o700 == stat.S_IMODE((node.data_dir / "member").stat().st_mode)
    node.stop()
    assert ["member"] == [path.name for path in node.data_dir.iterdir()]


def test_a_restore_accepts_what_a_killed_node_left_beside_its_data(node) -> None:
    node.flags = (*node.flags, f"--run-dir={node.data_dir}/.run")  # as with a read-only root file system
    start(node)
    programs, backup = Path(sys.executable).parent, node.directory / "backup.db"
    subprocess.run([programs / "quoratectl", "--endpoints", node.endpoint, "snapshot", "save", backup], check=True)
    node.kill()
    shutil.rmtree(node.data_dir / "member")
    assert {".run", "run"} == {path.name for path in node.data_dir.iterdir()}
    subprocess.run([programs / "quorateutl", "snapshot", "restore", backup, "--data-dir", node.data_dir], check=True)


@pytest.mark.parametrize("moment", ["launcher", "exec", "quorate.node.supervise", "quorate.api"])
def test_sigterm_ends_process_1_at_any_moment(node, moment) -> None:
    alone = ("unshare", "--map-root-user", "--pid", "--fork")
    node.product = replace(node.product, command=(*alone, *node.product.command))
    shutil.rmtree(node.data_dir, ignore_errors=True)
    node.start()

    def has_come() -> bool:
        if moment == "launcher":
            return node.data_dir.exists()
        if moment == "exec":
            return (node.data_dir / "run" / "config.json").exists()
        return any(moment in processes.command_line(pid) for pid in members.marked(node.mark))

    wait_until(has_come, moment)
    first = int(Path(f"/proc/{node.process.pid}/task/{node.process.pid}/children").read_text())
    os.kill(first, signal.SIGTERM)
    wait_until(lambda: node.process.poll() is not None and not members.marked(node.mark), "the end of all processes")


def test_under_the_name_etcd_the_first_process_has_that_name_and_supervisorctl_finds_it(node) -> None:
    quorate = Path(sys.executable).with_name("quorate")
    (node.directory / "etcd").symlink_to(quorate)
    node.product = replace(node.product, command=(str(node.directory / "etcd"),))
    start(node)
    assert Path(f"/proc/{node.process.pid}/cmdline").read_bytes().startswith(b"etcd\0--name\0default\0")
    assert "etcd\n" == Path(f"/proc/{node.process.pid}/comm").read_text()

    def control(*words):
        return subprocess.run([quorate, "supervisorctl", *words], capture_output=True, text=True, check=False)

    wait_until(lambda: control("--data-dir", node.data_dir, "status").stdout.count("RUNNING") == 4, "four services")
    assert "storage: started" in control(f"--data-dir={node.data_dir}", "restart", "storage").stdout
    unknown = control("--name", "nobody", "status")
    assert 1 == unknown.returncode
    assert f"--data-dir {node.data_dir}" in unknown.stderr
