"""Errors with a sentence for the operator, and messages to the init system."""

import logging
import os
import signal
import socket
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from quorate.node import logs
from quorate.node.check import health
from quorate.node.places import FATAL_FILE
from quorate.node.process import init_system, lifecycle
from quorate.node.process.lifecycle import OperatorError


def test_the_sentence_is_found_inside_a_task_groups_error() -> None:
    error = ExceptionGroup("tasks", [ValueError("x"), ExceptionGroup("inner", [OperatorError("the disk is full")])])
    assert lifecycle.operator_message(error) == "the disk is full"


def test_bug_has_no_sentence() -> None:
    assert lifecycle.operator_message(ExceptionGroup("tasks", [ValueError("x")])) is None


def test_first_sentence_stays(tmp_path: Path) -> None:
    lifecycle.write_fatal_file(tmp_path, "the log is damaged")
    lifecycle.write_fatal_file(tmp_path, "consensus has gone")
    assert (tmp_path / FATAL_FILE).read_text() == "the log is damaged"


def test_init_system_may_listen_on_an_abstract_address() -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as init:
        init.bind("")  # the kernel chooses an abstract address
        init.settimeout(5)
        init_system.notify("@" + init.getsockname()[1:].decode(), "READY=1")
        assert init.recv(100) == b"READY=1"


@pytest.mark.parametrize(("status", "healthy"), [(200, True), (503, False)])
def test_check_contacts_the_node_without_a_proxy_and_prints_its_answer(status, healthy, monkeypatch):
    """Docker sets the proxy of a company's network in every container."""
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:9")

    class Answer(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(status)
            self.end_headers()
            self.wfile.write(self.path.encode())

        def log_message(self, *_: object) -> None:
            """Write nothing into the output of the test."""

    with HTTPServer(("127.0.0.1", 0), Answer) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            assert health(f"http://127.0.0.1:{server.server_port}/health") == (healthy, "/health")
        finally:
            server.shutdown()
            thread.join()


def test_check_reports_a_missing_answer() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        healthy, answer = health(f"http://127.0.0.1:{unused.getsockname()[1]}/health")
    assert not healthy
    assert "refused" in answer


def test_check_names_an_invalid_tls_file(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("nothing")
    for name, reason in (("none.pem", "No such file or directory"), ("ca.pem", "[X509: NO_CERTIFICATE_OR_CRL_FOUND]")):
        command = [sys.executable, "-m", "quorate.node.check", "--cacert", str(tmp_path / name), "https://127.0.0.1:1"]
        ran = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert (ran.returncode, ran.stdout) == (1, "")
        assert ran.stderr.startswith(f"the files for TLS cannot be used: {tmp_path}/{name}: {reason}")
        assert ran.stderr.count("\n") == 1


def test_memory_is_locked_or_the_log_gives_the_reason() -> None:
    program = (
        "from quorate.node import logs; from quorate.node.process import init_system, lifecycle; "
        "from quorate.node.settings.config import Config; "
        "logs.start(Config(), 'storage'); lifecycle._lock_memory(); "
        "print(next(line for line in open('/proc/self/status') if line.startswith('VmLck')).split()[1])"
    )
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=True)
    assert int(ran.stdout) > 0 or "cannot lock memory (--memory-mlock)" in ran.stderr


def test_a_signal_during_a_log_line_is_logged_after_it(caplog: pytest.LogCaptureFixture) -> None:
    lines: list[str] = []
    told = threading.Event()

    class Handler(logging.Handler):
        """Handling one line takes time, and another must not start within it."""

        is_writing = False

        def emit(self, record: logging.LogRecord) -> None:
            assert not self.is_writing, "reentrant"
            self.is_writing = True
            if not lines:
                os.kill(os.getpid(), signal.SIGTERM)
            lines.append(f"{record.filename}: {record.getMessage()}")
            self.is_writing = False
            if len(lines) == 2:
                told.set()

    stopped: list[bool] = []
    before = signal.getsignal(signal.SIGTERM), signal.getsignal(signal.SIGINT)
    handler, logger = Handler(), logging.getLogger("quorate")
    caplog.set_level(logging.INFO, "quorate")
    logger.addHandler(handler)
    try:
        lifecycle.on_stop(lambda: stopped.append(True))
        logs.named().info("a line")
        assert told.wait(10)
    finally:
        logger.removeHandler(handler)
        signal.signal(signal.SIGTERM, before[0])
        signal.signal(signal.SIGINT, before[1])
    expected = ["test_lifecycle.py: a line", "lifecycle.py: received signal; shutting down"]
    assert (lines, stopped) == (expected, [True])
