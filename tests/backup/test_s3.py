"""A real S3 server on this machine as the target. The library is told everything, so that it looks nowhere else."""

import os
import shutil
import subprocess
from random import Random

import pytest

from harness import seeds
from harness.deadlines import wait_until
from quorate.backup import s3
from quorate.node.backups import Bucket
from quorate.testing import Node
from quorate.testing.ports import HOST, free_port
from tests.backup.test_files import key_file
from tests.cluster.operations.test_continuous_backup import ctl, hash_of, lose, page, restore, run, state

pytestmark = pytest.mark.thorough

KEY, SECRET = "tester", "secret-of-the-test"


def noise(size):
    return Random(seeds.fixed(size)).randbytes(size)


class Server:
    def __init__(self, directory):
        self.directory, self.port, self.process = directory, free_port(), None
        (directory / "files" / "bucket").mkdir(parents=True)

    def start(self):
        command = ["rclone", "serve", "s3", self.directory / "files", "--addr", f"{HOST}:{self.port}"]
        command += ["--auth-key", f"{KEY},{SECRET}", "--config", os.devnull, "--cache-dir", self.directory / "cache"]
        with (self.directory / "log").open("w") as log:
            self.process = subprocess.Popen(command, stderr=log, env={"PATH": os.environ["PATH"]})
        wait_until(lambda: f":{self.port}" in (self.directory / "log").read_text(), "rclone serves")

    def stop(self):
        self.process.kill()
        self.process.wait()


@pytest.fixture
def server(tmp_path, monkeypatch):
    if shutil.which("rclone") is None:
        pytest.skip("no rclone 1.65 or later on PATH: micromamba install -c conda-forge rclone")
    made = Server(tmp_path / "s3")
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    settings = {
        "ENDPOINT_URL": f"http://{HOST}:{made.port}",
        "ACCESS_KEY_ID": KEY,
        "SECRET_ACCESS_KEY": SECRET,
        "DEFAULT_REGION": "us-east-1",
        "CONFIG_FILE": os.devnull,
        "SHARED_CREDENTIALS_FILE": os.devnull,
        "EC2_METADATA_DISABLED": "true",
    }
    for name, value in settings.items():
        monkeypatch.setenv(f"AWS_{name}", value)
    made.start()
    yield made
    made.stop()


def test_a_bucket_behaves_as_a_directory(server, monkeypatch):
    monkeypatch.setattr(s3, "PART_BYTES", 5 << 20)
    monkeypatch.setattr(s3, "DELETIONS_MAX", 2)
    target = s3.S3(Bucket("bucket", "some place/"))
    contents = {"a/small": b"x", "a/parts": noise(11 << 20), "a/whole parts": bytes(10 << 20), "a/b/inner": b"y"}
    for name, content in contents.items():
        with target.writing(name) as write:
            for start in range(0, len(content), 1 << 20):
                write(content[start : start + (1 << 20)])
        with target.reading(name) as source:
            assert (len(content), content) == (target.size(name), source.read())
    with pytest.raises(KeyError), target.writing("a/unfinished") as write:
        {}[write(bytes(6 << 20))]
    assert ["b", "parts", "small", "whole parts"] == sorted(target.names("a"))
    target.delete("a", ["parts", "small", "whole parts"])
    assert (["b"], [], None) == (target.names("a"), target.names("none"), target.size("a/small"))
    with pytest.raises(FileNotFoundError), target.reading("a/small"):
        pass


def test_a_wrong_bucket_key_or_server_is_one_sentence(server, monkeypatch):
    def refusal(place):
        (line,) = run("quorateutl", "restore", place, "--list", status=1).splitlines()
        return line

    assert "NoSuchBucket" in refusal("s3://absent/x")
    assert "there is no backup" in refusal("s3://bucket/x")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    assert "SignatureDoesNotMatch" in refusal("s3://bucket/x")
    server.stop()
    assert "could not connect" in refusal("s3://bucket/x").lower()


def test_an_encrypted_backup_outlasts_a_failure_of_the_server_and_is_restored(server, tmp_path):
    place, key = "s3://bucket/quorate", key_file(tmp_path)
    with Node(f"--backup-to={place}", f"--backup-key-file={key}") as node, node.client() as client:
        wait_until(lambda: state(node).verified_at, "a backup and its verification")
        server.stop()
        for number in range(20):
            revision = client.put(f"k{number}", noise(1 << 20)).header.revision
        wait_until(lambda: "could not connect" in page(node, "/v1/status").lower(), "a finding")
        server.start()
        wait_until(lambda: state(node).revision == revision, "the backup catches up")
        ctl(node, "backup", "now")
        assert "with the member's hash" in ctl(node, "backup", "verify")
        expected = hash_of(node)
        lose(node)
        assert "is encrypted" in restore(node, place, status=1)
        restore(node, place, f"--backup-key-file={key}")
        node.start()
        assert expected == hash_of(node)
        assert SECRET not in node.log_path.read_text()
