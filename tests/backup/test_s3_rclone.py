"""A real S3 server on this machine. It checks the signatures, which the imitation of `test_s3.py` does not."""

import os
import shutil
import subprocess

import pytest

from harness.deadlines import wait_until
from harness.fakes.s3 import BUCKET, KEY_ID, SECRET, serving
from quorate.backup import s3
from quorate.node.backups import S3Place
from quorate.testing.ports import HOST, free_port
from tests.backup.test_s3 import get, noise, put

pytestmark = pytest.mark.thorough


@pytest.fixture
def variables(monkeypatch):
    with serving(monkeypatch):
        yield


@pytest.mark.skipif(shutil.which("rclone") is None, reason="no rclone 1.65 or later on PATH")
@pytest.mark.usefixtures("variables")
def test_a_real_server_accepts_the_signatures_and_checksums(tmp_path, monkeypatch):
    port, log = free_port(), tmp_path / "log"
    (tmp_path / "files" / BUCKET).mkdir(parents=True)
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://{HOST}:{port}")
    monkeypatch.setattr(s3, "PART_BYTES", 5 << 20)
    command = ["rclone", "serve", "s3", tmp_path / "files", "--addr", f"{HOST}:{port}"]
    command += ["--auth-key", f"{KEY_ID},{SECRET}", "--config", os.devnull, "--cache-dir", tmp_path / "cache"]
    with log.open("w") as file, subprocess.Popen(command, stderr=file, env={"PATH": os.environ["PATH"]}) as process:
        try:
            wait_until(lambda: f":{port}" in log.read_text(), "rclone serves")
            target = s3.S3(S3Place(BUCKET, "some place/"))
            contents = {"parts": noise(11 << 20), "small": b"x", "whole parts": bytes(10 << 20)}
            for name, content in contents.items():
                put(target, f"a/{name}", content, block=1 << 20)
                assert (len(content), content) == (target.size(f"a/{name}"), get(target, f"a/{name}"))
            assert list(contents) == sorted(target.names("a"))
            target.delete("a", list(contents))
            assert ([], None) == (target.names("a"), target.size("a/small"))
        finally:
            process.kill()
