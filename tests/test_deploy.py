"""The files of deploy/ are valid for systemd and Kubernetes, and kubeadm's flags are accepted."""

import importlib.util
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

import kubernetes_validate
import pytest
import yaml

from quorate.node.settings import sources, validation
from quorate.node.settings.flags import parse_arguments

ROOT = Path(__file__).resolve().parent.parent
KUBEADM = """
  --advertise-client-urls=https://10.0.1.10:2379
  --cert-file=/etc/kubernetes/pki/etcd/server.crt
  --client-cert-auth=true
  --data-dir=/var/lib/etcd
  --experimental-initial-corrupt-check=true
  --experimental-watch-progress-notify-interval=5s
  --feature-gates=InitialCorruptCheck=true
  --initial-advertise-peer-urls=https://10.0.1.10:2380
  --initial-cluster=master=https://10.0.1.10:2380
  --key-file=/etc/kubernetes/pki/etcd/server.key
  --listen-client-urls=https://127.0.0.1:2379,https://10.0.1.10:2379
  --listen-metrics-urls=http://127.0.0.1:2381
  --listen-peer-urls=https://10.0.1.10:2380
  --name=master
  --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
  --peer-client-cert-auth=true
  --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
  --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
  --snapshot-count=10000
  --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
  --watch-progress-notify-interval=5s
"""  # with the names of etcd 3.5 and of 3.6 for the same settings


def documents() -> list[dict[str, Any]]:
    return list(yaml.safe_load_all((ROOT / "deploy" / "kubernetes.yaml").read_text()))


@pytest.mark.parametrize("document", documents(), ids=lambda document: document["kind"])
def test_the_manifest_is_valid_for_kubernetes(document: dict[str, Any]) -> None:
    kubernetes_validate.validate(document, kubernetes_validate.latest_version(), strict=True)


def test_the_flags_of_kubeadm_are_accepted() -> None:
    for other_times in ("--experimental", ("--watch", "--feature")):
        given = [word for word in KUBEADM.split() if not word.startswith(other_times)]
        config = sources.gather(parse_arguments(given), {}).config()
        validation.check(config)
        assert config.watch_progress_notify_interval == 5000


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd-analyze is not installed")
def test_the_unit_is_valid_for_systemd(tmp_path: Path) -> None:
    unit = (ROOT / "deploy" / "quorate.service").read_text()
    (program,) = re.findall(r"^ExecStart=(\S+)", unit, re.MULTILINE)
    placed = tmp_path / "quorate.service"
    placed.write_text(unit.replace(program, str(shutil.which("true"))))
    verified = subprocess.run(
        ["systemd-analyze", "verify", str(placed)], capture_output=True, text=True, timeout=60, check=False
    )
    assert (verified.returncode, verified.stdout + verified.stderr) == (0, "")
    assert re.search(r"^Type=notify$", unit, re.MULTILINE)


def test_a_node_is_not_started_if_its_ports_are_in_use(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    local = load_local()
    other = local.Local("other", tmp_path, 1, 2)
    monkeypatch.setattr(local, "SINGLE", other)
    monkeypatch.setattr(local, "LOGS", tmp_path / "logs")
    other.socket.parent.mkdir()
    with socket.socket(socket.AF_UNIX) as supervisor:
        supervisor.bind(str(other.socket))
        supervisor.listen()
        assert local.start(local.TRIO) == 1
    assert capsys.readouterr().err == "other is running on the same ports; stop it with: make down\n"
    assert not (tmp_path / "logs").exists()


def test_a_node_that_ended_does_not_count_as_started(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    local = load_local()
    node = local.Local("node", tmp_path, 1, 2)
    monkeypatch.setattr(local, "LOGS", tmp_path / "logs")
    monkeypatch.setattr(local, "health", lambda _address: (True, ""))

    def launch(node: Any) -> "subprocess.Popen[bytes]":
        with node.log.open("a") as log:
            log.write("cannot listen\n")
        return subprocess.Popen("false")

    monkeypatch.setattr(local, "launch", launch)
    (tmp_path / "logs").mkdir()
    node.log.write_text("an earlier run\n")
    assert local.start([node]) == 1
    assert capsys.readouterr().err == f"node did not start; the end of {node.log}:\ncannot listen\n"


@pytest.mark.parametrize(("given", "expected"), [({}, True), ({"ETCD_RECORD_CHANGES": "false"}, False)])
def test_local_nodes_record_changes_unless_told_otherwise(tmp_path, monkeypatch, given, expected):
    local = load_local()
    monkeypatch.setattr(local, "LOGS", tmp_path)
    monkeypatch.setattr(local.os, "environ", given)
    monkeypatch.setattr(local.subprocess, "Popen", lambda command, env, **_: (command[4:], env))
    for node in (local.SINGLE, *local.TRIO):
        flags, environment = local.launch(node)
        assert expected == sources.gather(parse_arguments(flags), environment).config().record_changes


def load_local() -> Any:
    specification = importlib.util.spec_from_file_location("local", ROOT / "deploy" / "local.py")
    assert specification is not None
    assert specification.loader is not None
    module = importlib.util.module_from_spec(specification)
    sys.modules["local"] = module  # dataclasses search their module there
    specification.loader.exec_module(module)
    return module


def test_a_node_whose_supervisor_was_killed_does_not_count_as_running(tmp_path: Path) -> None:
    local = load_local()
    node = local.Local("node", tmp_path, 1, 2)
    node.socket.parent.mkdir()
    with socket.socket(socket.AF_UNIX) as supervisor:
        supervisor.bind(str(node.socket))
        supervisor.listen()
        assert local.runs(node)
    assert node.socket.exists()
    assert not local.runs(node)


def test_a_running_node_keeps_its_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """`make clean` checks this first, even with a Python that has nothing of Quorate installed."""
    local = load_local()
    node = local.Local("node", tmp_path, 1, 2)
    assert local.idle([node]) == 0
    monkeypatch.setattr(local, "runs", lambda _node: True)
    assert local.idle([node]) == 1
    assert capsys.readouterr().err == "node is running; stop it with: make down\n"
    alone = subprocess.run(
        [sys.executable, "-I", "-S", ROOT / "deploy" / "local.py", "idle"], capture_output=True, text=True, check=False
    )
    assert "Traceback" not in alone.stderr


def test_make_run_names_a_command_that_was_installed_with_it(capsys: pytest.CaptureFixture[str]) -> None:
    local = load_local()
    local.report([local.SINGLE])
    (command,) = re.findall(r"^try: (\S+)", capsys.readouterr().out, re.MULTILINE)
    assert Path(command).resolve().is_file()


def test_git_ignores_private_keys() -> None:
    if not (ROOT / ".git").exists():
        pytest.skip("this is no checkout")
    keys = ["certificates/root-key.pem", "certs/ca-key.pem", "server.key"]
    ignored = subprocess.run(["git", "check-ignore", *keys], cwd=ROOT, capture_output=True, text=True, check=False)
    assert ignored.stdout.split() == keys


@pytest.mark.skipif(shutil.which("make") is None, reason="make is not installed")
def test_a_moved_checkout_gets_a_new_environment(tmp_path: Path) -> None:
    """Programs of a virtual environment contain the path of the directory in which it was created."""
    shutil.copy(ROOT / "Makefile", tmp_path)
    marker = tmp_path / ".venv" / ".installed"
    marker.parent.mkdir()
    for made_in, stays in ((str(tmp_path), True), ("", True), ("/elsewhere", False)):
        marker.write_text(f"{made_in}\n")
        ran = subprocess.run(["make", "help"], cwd=tmp_path, capture_output=True, text=True, check=True)
        assert marker.exists() == stays
        assert ("this checkout was moved from /elsewhere" in ran.stdout) == (not stays)
