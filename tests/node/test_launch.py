"""The command `quorate` with real supervisor and stand-ins for the services."""

import ctypes
import fcntl
import json
import os
import queue
import re
import resource
import shutil
import signal
import socket
import stat
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path
from struct import Struct
from typing import Any

import pytest

from harness.deadlines import wait_until
from quorate.node.launcher import preparation, run_directory
from quorate.node.launcher.etcd_data import BBOLT_MARK
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from quorate.testing.ports import free_port

pytestmark = pytest.mark.slow  # a real node for most tests

ROOT = Path(__file__).resolve().parent.parent.parent
SECONDS_MAX = 20.0
CREDENTIALS = Struct("3i")  # pid, uid and gid of a datagram's sender


class Running:
    """One `quorate` process and its output lines."""

    def __init__(self, process: "subprocess.Popen[str]") -> None:
        self.process = process
        self.passed: list[dict[str, Any]] = []
        self.text: list[str] = []
        self._queue: queue.Queue[str | None] = queue.Queue()
        if process.stderr is not None:
            threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stderr is not None
        for line in self.process.stderr:
            self._queue.put(line)
        self._queue.put(None)

    def line(self, message: str, **facts: object) -> dict[str, Any]:
        """Wait for a new line with this message and these fields."""

        def fits(line: dict[str, Any]) -> bool:
            return bool(line["msg"] == message and facts.items() <= line.items())

        for number, passed in enumerate(self.passed):
            if fits(passed):
                return self.passed.pop(number)
        deadline = time.monotonic() + SECONDS_MAX
        while (text := self._queue.get(timeout=max(deadline - time.monotonic(), 0.01))) is not None:
            self.text.append(text)
            if text.startswith("{"):
                line: dict[str, Any] = json.loads(text)
                if fits(line):
                    return line
                self.passed.append(line)
        raise AssertionError(f"{message} was not logged:\n" + "".join(self.text))

    def end(self) -> int:
        """Wait for the end and return Python's exit status."""
        status = self.process.wait(SECONDS_MAX)
        while (text := self._queue.get(timeout=SECONDS_MAX)) is not None:
            self.text.append(text)
        return status

    def stop(self) -> int:
        """The same after SIGTERM."""
        self.process.terminate()
        return self.end()

    def refusal(self) -> str:
        """Wait for the end with status 1 and return the last line."""
        assert self.end() == 1, self.text
        return self.text[-1]


Start = Callable[..., Running]


@pytest.fixture
def short_path() -> Iterator[Path]:
    """A directory with a name short enough for the path of a socket."""
    with tempfile.TemporaryDirectory(prefix="q") as name:
        yield Path(name)


@pytest.fixture
def start(tmp_path: Path, short_path: Path) -> Iterator[Start]:
    """Start `quorate` in its own directory with free ports. Processes that still run at the end are killed, before
    `short_path` is removed: they may be writing there.
    """
    started: list[Running] = []
    supervisor_file = tmp_path / "supervisord.conf"
    standin = Path(__file__).parent / "standin.py"
    text = (ROOT / "supervisord.conf").read_text()
    supervisor_file.write_text(re.sub(r"-P -m quorate\.(\w+)", rf"{standin} \1", text))

    def run(
        *arguments: str, stderr: int = subprocess.PIPE, limits: dict[int, int] | None = None, **environment: str
    ) -> Running:
        client, peer = free_url(), free_url()
        command = [sys.executable, "-m", "quorate.node.launch", f"--data-dir={tmp_path}/data"]
        command += [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
        command += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", *arguments]
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
        inherited["PYTHONPATH"] = str(ROOT / "build" / "typing")
        inherited["QUORATE_SUPERVISORD_CONF"] = str(supervisor_file)
        process = subprocess.Popen(
            command,
            cwd=tmp_path,
            env=inherited | environment,
            stderr=stderr,
            stdout=subprocess.PIPE,
            text=True,
            preexec_fn=(lambda: limit(limits)) if limits else None,
        )
        started.append(Running(process))
        return started[-1]

    try:
        yield run
    finally:
        for running in started:
            if running.process.poll() is None:
                running.process.terminate()
                try:
                    running.process.wait(SECONDS_MAX)
                finally:
                    running.process.kill()


def limit(limits: dict[int, int]) -> None:
    """Set limits that even root cannot raise."""
    drop_from_bounding_set, raising_limits = 24, 24  # PR_CAPBSET_DROP of linux/prctl.h and CAP_SYS_RESOURCE
    ctypes.CDLL(None).prctl(drop_from_bounding_set, raising_limits)
    for kind, most in limits.items():
        resource.setrlimit(kind, (most, most))


def free_url() -> str:
    return f"http://127.0.0.1:{free_port()}"


def is_gone(pid: int) -> bool:
    try:
        return "Z" in Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError:
        return True


def test_node_starts_four_services_and_stops_them_in_order_on_sigterm(start: Start, tmp_path: Path) -> None:
    node = start("--name=infra1")
    node.line("ready to serve client requests", name="infra1")
    for service in ("api", "consensus", "storage", "watch"):
        node.line("up", service=service)
    assert node.stop() == -signal.SIGTERM
    closed = [json.loads(text)["service"] for text in node.text if '"msg":"closed ' in text]
    assert closed == ["api", "consensus", "storage", "watch", "node"]


def test_directories_are_accessible_only_to_their_user(start: Start, tmp_path: Path) -> None:
    start().line("ready to serve client requests")
    run_path = (tmp_path / "data" / "run").resolve()
    for path in (tmp_path / "data", tmp_path / "data" / "member", tmp_path / "data" / "member" / "snap", run_path):
        assert stat.S_IMODE(path.stat().st_mode) == 0o700


def test_supervisorctl_works_and_api_workers_can_be_added(start: Start, tmp_path: Path) -> None:
    node = start("--api-workers=2")
    node.line("up", service="api", worker=1)
    status = supervisorctl(tmp_path, "status")
    assert {line.split()[0] for line in status.splitlines()} == {
        "api",
        "api-more:api-1",
        "consensus",
        "storage",
        "watch",
    }


def supervisorctl(tmp_path: Path, *words: str) -> str:
    command = [sys.executable, "-m", "supervisor.supervisorctl", "-s", f"unix://{tmp_path}/data/run/supervisor.sock"]
    return subprocess.run([*command, *words], capture_output=True, text=True, timeout=SECONDS_MAX, check=False).stdout


def wait_running(tmp_path: Path, service: str) -> None:
    """Return when supervisor reports RUNNING. It reports STARTING for the first second, even for a ready service."""
    wait_until(lambda: "RUNNING" in supervisorctl(tmp_path, "status", service), f"{service} is RUNNING")


def test_remains_of_a_killed_supervisor_do_not_delay_the_next_start(start: Start) -> None:
    killed = start()
    killed.line("ready to serve client requests")
    killed.process.kill()
    killed.end()
    again = start()
    again.line("ready to serve client requests")
    again.stop()
    assert "stale socket" not in "".join(again.text)


def test_killed_service_is_started_again(start: Start) -> None:
    node = start()
    first = node.line("up", service="storage")["pid"]
    node.line("ready to serve client requests")
    os.kill(first, signal.SIGKILL)
    assert "SIGKILL" in node.line("service ended; starting it again", service="storage")["ending"]
    assert first != node.line("up", service="storage")["pid"]


def test_a_service_with_a_bug_is_restarted_and_its_trace_logged(start: Start, tmp_path: Path) -> None:
    (tmp_path / "data").mkdir(mode=0o700)
    (tmp_path / "data" / "storage.does").write_text("crash once")
    node = start()
    assert "RuntimeError: a bug" in node.line("storage failed")["stacktrace"]
    node.line("up", service="storage")


def test_a_service_that_needs_the_operator_ends_the_node_with_a_sentence(start: Start, tmp_path: Path) -> None:
    (tmp_path / "data").mkdir(mode=0o700)
    (tmp_path / "data" / "consensus.does").write_text("refuse")
    node = start()
    assert node.refusal() == "quorate: the log is damaged at byte 7\n"
    assert "Traceback" not in "".join(node.text)


def test_services_die_with_the_node(start: Start) -> None:
    node = start()
    pids = [node.line("up", service=service)["pid"] for service in ("api", "consensus", "storage", "watch")]
    node.process.kill()
    node.process.wait(SECONDS_MAX)
    wait_until(lambda: all(map(is_gone, pids)), "the services have ended", SECONDS_MAX)


def test_second_node_on_the_same_data_is_refused(start: Start) -> None:
    start().line("ready to serve client requests")
    assert re.fullmatch(r"quorate: another node is running with /\S+ \(--data-dir\)\n", start().refusal())


def test_port_in_use_is_named_with_its_flag(start: Start) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        url = f"http://127.0.0.1:{other.getsockname()[1]}"
        node = start(f"--listen-peer-urls={url}")
        assert node.end() == 1
    assert node.text[-1] == f"quorate: cannot listen on {url} (--listen-peer-urls): address already in use\n"


def test_a_missing_supervisor_file_is_named(start: Start, tmp_path: Path) -> None:
    node = start(QUORATE_SUPERVISORD_CONF=f"{tmp_path}/none.conf")
    assert node.refusal() == f"quorate: there is no file {tmp_path}/none.conf (QUORATE_SUPERVISORD_CONF)\n"


def test_a_data_directory_that_cannot_be_created_is_named(start: Start, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    node = start(f"--data-dir={tmp_path}/file/data")
    assert node.refusal() == f"quorate: cannot write to {tmp_path}/file/data (--data-dir): not a directory\n"


def test_certificate_that_cannot_be_read_is_named(start: Start, tmp_path: Path) -> None:
    node = start(f"--cert-file={tmp_path}/none.pem", f"--key-file={tmp_path}/none-key.pem")
    assert node.refusal() == f"quorate: cannot read {tmp_path}/none.pem (--cert-file): no such file or directory\n"


@pytest.mark.parametrize("name", ["member/snap/db", "member/wal/meta.a", "member/snap", "member/wal"])
def test_data_without_write_permission_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    config = Config(data_dir=str(tmp_path))
    for file in ("member/snap/db", "member/wal/meta.a"):
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file).touch(mode=0o600)
    preparation.prepare_data_directory(config)
    monkeypatch.setattr("os.access", lambda path, _mode: path != tmp_path / name)  # the tests may run as root
    with pytest.raises(
        OperatorError, match=rf"^cannot write to {tmp_path / name} \(--\w+-dir\): permission denied; it "
    ):
        preparation.prepare_data_directory(config)


def test_a_data_directory_of_etcd_is_not_changed(start: Start, tmp_path: Path) -> None:
    database = tmp_path / "data" / "member" / "snap" / "db"
    database.parent.mkdir(parents=True)
    database.write_bytes(bytes(16) + BBOLT_MARK + bytes(12))
    node = start(
        f"--data-dir={tmp_path}/data", "--initial-cluster=default=http://localhost:2380,b=http://10.0.0.2:2380"
    )
    assert "holds the data of an etcd; `quorateutl snapshot restore" in node.refusal()
    assert database.read_bytes()[16:20] == BBOLT_MARK
    assert list((tmp_path / "data" / "member" / "wal").iterdir()) == []


def test_a_data_directory_open_to_others_causes_a_warning(start: Start, tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data").chmod(0o750)
    start(f"--data-dir={tmp_path}/data").line(
        "the data directory is open to other users; its mode should be 0700", mode="0750"
    )


def test_tracing_without_its_packages_names_the_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preparation, "find_spec", lambda _name: None)
    preparation.check_extras(Config())  # a plain node needs no extra
    with pytest.raises(OperatorError, match="pip install opentelemetry-sdk opentelemetry-exporter-otlp-proto-grpc"):
        preparation.check_extras(Config(enable_distributed_tracing=True))


def test_the_packages_for_tracing_are_those_of_the_extra() -> None:
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    wanted = {package.partition(">")[0] for package in project["optional-dependencies"]["tracing"]}
    assert wanted == set(preparation.TRACING)


def test_a_log_file_that_cannot_be_opened_is_named(start: Start, tmp_path: Path) -> None:
    node = start(f"--log-outputs={tmp_path}/none/etcd.log")
    assert node.end() == 1
    sentence = f"cannot write to {tmp_path}/none/etcd.log (--log-outputs): no such file or directory"
    assert json.loads(node.text[0])["msg"] == sentence
    assert node.text[1:] == [f"quorate: {sentence}\n"]


def test_run_directory_open_to_others_is_refused(start: Start, short_path: Path) -> None:
    (short_path / "run").mkdir(mode=0o755)
    assert "is open to other users" in start(f"--run-dir={short_path}/run").refusal()


def test_run_directory_without_room_for_sockets_is_refused(start: Start, short_path: Path) -> None:
    longest = short_path / ("r" * (run_directory.BYTES_MAX - len(f"{short_path}/")))
    refused = start(f"--run-dir={longest}x")
    assert refused.refusal().endswith("of sockets; name one of at most 83 bytes with --run-dir\n")
    assert list(short_path.iterdir()) == []
    start(f"--run-dir={longest}").line("ready to serve client requests")


def test_the_run_directory_is_removed_when_the_node_ends(start: Start, tmp_path: Path, short_path: Path) -> None:
    place = short_path / "1"
    place.mkdir()
    node = start(XDG_RUNTIME_DIR=str(place))
    node.line("ready to serve client requests")
    assert ((tmp_path / "data" / "run").resolve() / "supervisor.sock").is_socket()
    assert "another node is running" in start(XDG_RUNTIME_DIR=str(place)).refusal()
    node.stop()
    assert list(place.iterdir()) == []
    unreadable = start(
        f"--cert-file={tmp_path}/none.pem", f"--key-file={tmp_path}/none.pem", XDG_RUNTIME_DIR=str(place)
    )
    assert unreadable.end() == 1
    assert list(place.iterdir()) == []


def test_the_next_node_removes_the_run_directory_of_a_killed_one(start: Start, short_path: Path) -> None:
    first_place, second_place = short_path / "1", short_path / "2"
    for place in (first_place, second_place):
        place.mkdir()
    for place in (first_place, first_place, second_place):
        node = start(XDG_RUNTIME_DIR=str(place))
        node.line("ready to serve client requests")
        node.process.kill()
        node.end()
    assert list(first_place.iterdir()) == []
    node = start(XDG_RUNTIME_DIR=str(second_place))
    node.line("ready to serve client requests")
    node.stop()
    assert list(second_place.iterdir()) == []


def test_unknown_flag_prints_the_usage_and_exits_with_2(start: Start) -> None:
    node = start("--nope")
    assert node.end() == 2
    assert node.text[0] == "flag provided but not defined: -nope\n"
    assert node.text[1] == "Usage:\n"


@pytest.mark.parametrize(
    ("arguments", "environment", "message", "error"),
    [
        (["member"], {}, "failed to verify flags", '"member" is not a valid flag'),
        (["--election-timeout=1"], {}, "failed to verify flags", "should be at least as 5 times"),
        ([], {"ETCD_DATA_DIR": "x"}, "conflicting environment variable is shadowed", ""),
    ],
)
def test_wrong_settings_are_logged_in_etcds_words_and_exit_with_1(start, arguments, environment, message, error):
    node = start(*arguments, **environment)
    line = json.loads(node.refusal())
    assert line["msg"].startswith(message)
    assert error in line.get("error", "")


def test_help_and_version_go_to_stdout(start: Start) -> None:
    for flag, expected in (("--help", "Usage:"), ("--version", "etcd Version: 3.7")):
        node = start(flag)
        assert node.end() == 0
        assert node.process.stdout is not None
        assert node.process.stdout.read().startswith(expected)


def test_help_into_a_closed_pipe_prints_no_traceback() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    command = [sys.executable, "-P", "-m", "quorate.node.launch", "--help"]
    ended = subprocess.run(command, stdout=writer, stderr=subprocess.PIPE, timeout=SECONDS_MAX, check=False)
    os.close(writer)
    assert ended.returncode == -signal.SIGPIPE
    assert ended.stderr == b""


def test_an_unread_log_blocks_neither_the_services_nor_the_stop(start: Start, tmp_path: Path) -> None:
    """etcd #22214: reads hung while the log pipe was full."""
    (tmp_path / "data").mkdir(mode=0o700)
    (tmp_path / "data" / "storage.does").write_text("talk")
    reader, writer = os.pipe()
    node = start(stderr=writer)
    os.close(writer)
    wait_until((tmp_path / "data" / "storage.talked").exists, "storage has filled the pipe", SECONDS_MAX)
    node.process.terminate()
    assert node.process.wait(SECONDS_MAX) == -signal.SIGTERM
    with os.fdopen(reader) as log:
        first = json.loads(log.readline())
    assert first["msg"] == "starting"


def test_the_main_process_reports_readiness_to_the_init_system(start: Start, tmp_path: Path) -> None:
    """systemd ignores reports of other processes, unless the unit has NotifyAccess=all."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as init:
        address = tmp_path / "notify"
        init.bind(str(address))
        init.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        init.settimeout(SECONDS_MAX)
        node = start(NOTIFY_SOCKET=str(address))
        message, ancillary, _flags, _sender = init.recvmsg(100, socket.CMSG_SPACE(CREDENTIALS.size))
        ((_level, kind, data),) = ancillary
        assert (message, kind) == (b"READY=1", socket.SCM_CREDENTIALS)
        assert CREDENTIALS.unpack(data)[0] == node.process.pid


def test_the_log_goes_to_both_streams_when_both_are_named(start: Start) -> None:
    node = start("--log-outputs=stdout,stderr")
    node.line("ready to serve client requests")
    node.stop()
    assert node.process.stdout is not None
    printed = node.process.stdout.read()
    for message in ("starting", "ready to serve client requests", "closed etcd server"):
        assert f'"msg":"{message}"' in printed


def test_services_start_again_after_their_run_directory_was_removed(start: Start, tmp_path: Path) -> None:
    """logind does so at a logout, and users do when they clean up /tmp."""
    node = start()
    node.line("ready to serve client requests")
    first = node.line("up", service="storage")["pid"]
    removed = (tmp_path / "data" / "run").resolve()
    shutil.rmtree(removed.rename(removed.with_suffix(".old")))  # in one step: the node may make a new one at once
    node.line("the run directory was removed; starting the services again with a new one", path=str(removed))
    node.line("ready to serve client requests")
    assert node.line("up", service="storage")["pid"] != first
    wait_running(tmp_path, "storage")
    assert node.stop() == -signal.SIGTERM
    assert not removed.exists()


def test_a_run_directory_in_use_is_locked_against_systemds_clean_up(start: Start, tmp_path: Path) -> None:
    """tmpfiles.d(5): a directory that is locked with flock is not removed, whatever its age."""
    node = start()
    node.line("ready to serve client requests")
    directory = os.open((tmp_path / "data" / "run").resolve(), os.O_RDONLY | os.O_DIRECTORY)
    with pytest.raises(BlockingIOError):
        fcntl.flock(directory, fcntl.LOCK_EX | fcntl.LOCK_NB)
    os.close(directory)


def test_the_path_of_the_run_directory_may_contain_a_percent_sign(start, tmp_path, short_path):
    node = start(f"--run-dir={short_path}/100%run")
    node.line("ready to serve client requests")
    wait_running(tmp_path, "storage")
    assert (short_path / "100%run" / "storage.log").exists()


def test_a_node_starts_under_small_limits(start: Start) -> None:
    """`docker run --ulimit` sets such limits. Supervisor's defaults are 200 processes and 1024 descriptors."""
    node = start(limits={resource.RLIMIT_NPROC: 150, resource.RLIMIT_NOFILE: 256})
    node.line("ready to serve client requests")


def test_sockets_are_in_the_data_directory_if_nothing_else_is_writable(tmp_path, monkeypatch):
    monkeypatch.delenv("XDG_RUNTIME_DIR", raising=False)
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.setattr(tempfile, "_get_default_tempdir", raise_missing)
    config = Config(data_dir=str(tmp_path / "data"))
    assert config.run_path == tmp_path / "data" / ".run"
    preparation.prepare_data_directory(config)
    config, lock = preparation.prepare_run_directory(config)
    run_directory.release(config.run_path, lock)
    assert not config.run_path.exists()


def raise_missing() -> str:
    raise FileNotFoundError("No usable temporary directory found")


def test_a_directory_that_is_removed_at_logout_is_not_used(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_RUNTIME_DIR", f"/run/user/{os.getuid()}")
    monkeypatch.setattr("os.access", lambda _path, _mode: True)
    assert Config().run_path.parent == Path(tempfile.gettempdir())
