"""A bucket as the target, on a server that imitates the providers' rules."""

import io
from dataclasses import replace
from random import Random

import botocore.endpoint
import pytest

from harness import seeds
from harness.deadlines import wait_until
from harness.fakes.s3 import BUCKET, DENIED, PROVIDERS, SECRET, Answer, Cut, Refusal, serving
from harness.nodes.cluster import page
from quorate.backup import s3
from quorate.backup.encryption import Keyring
from quorate.backup.targets import sentence
from quorate.node.backups import S3Place
from quorate.testing import Node
from quorate.testing.ports import HOST, free_port
from tests.backup.world import key_file
from tests.cluster.operations.test_continuous_backup import ctl, hash_of, lose, restore, run, state

pytestmark = pytest.mark.slow

PART = 1000
PAGE = Answer(200, b"<html><body>Sign in</body></html>", (("Content-Type", "text/html"),))
FAILURES = {
    "keys": Refusal(403, "InvalidAccessKeyId"),
    "token": Refusal(400, "ExpiredToken"),
    "rights": DENIED,
    "clock": Refusal(403, "RequestTimeTooSkewed"),
    "bucket": Refusal(404, "NoSuchBucket"),
    "busy": Refusal(503, "SlowDown"),
    "error": Refusal(500, "InternalError"),
    "proxy without a server": Answer(404, b"404 page not found"),
    "silence": Cut(),
}


def noise(size):
    return Random(seeds.fixed(size)).randbytes(size)


def put(target, name, content, block=333):
    with target.writing(name) as write:
        for start in range(0, len(content), block):
            write(content[start : start + block])


def get(target, name):
    with target.reading(name) as source:
        return source.read()


OPERATIONS = {
    "names": lambda target: target.names("a"),
    "size": lambda target: target.size("a/file"),
    "get": lambda target: get(target, "a/file"),
    "put": lambda target: put(target, "a/new", b"x"),
    "parts": lambda target: put(target, "a/new", bytes(3 * PART)),
    "delete": lambda target: target.delete("a", ["other", "file"]),
}


@pytest.fixture
def server(monkeypatch):
    with serving(monkeypatch) as made:
        yield made


@pytest.fixture
def target(server, monkeypatch):
    """A target with small parts and batches, whose retries do not pause."""
    monkeypatch.setattr(botocore.endpoint, "time", type("Time", (), {"sleep": staticmethod(lambda _s: None)}))
    monkeypatch.setattr(s3, "PART_BYTES", PART)
    monkeypatch.setattr(s3, "DELETIONS_MAX", 3)
    server.rules = replace(server.rules, part_bytes_min=PART)
    server.objects["q/a/file"] = b"content"
    return s3.S3(S3Place(BUCKET, "q/"))


def assert_target_fails(operation, target):
    with pytest.raises(OSError, match="s3://bucket/") as raised:
        operation(target)
    assert not isinstance(raised.value, FileNotFoundError | PermissionError)
    assert "\n" not in sentence(raised.value)
    return sentence(raised.value)


@pytest.mark.parametrize("provider", PROVIDERS)
@pytest.mark.usefixtures("target")
def test_each_provider_behaves_as_a_directory(server, provider, monkeypatch):
    monkeypatch.setenv("AWS_REQUEST_CHECKSUM_CALCULATION", "when_supported")
    server.rules = replace(PROVIDERS[provider], part_bytes_min=PART, page_max=2)
    target = s3.S3(S3Place(BUCKET, "ü +%2F&/"))
    target.create("a")
    assert not server.requests
    server.objects["ü +%2F&/a/"] = b""
    contents = {f"{size:05}": noise(size) for size in (0, 1, PART - 1, PART, PART + 1, 2 * PART, 5 * PART + 7)}
    for number, (name, content) in enumerate(contents.items()):
        put(target, f"a/{name}", content, block=(333, 2500)[number % 2])
        assert (len(content), content) == (target.size(f"a/{name}"), get(target, f"a/{name}"))
    put(target, "a/b/inner", b"y")
    with pytest.raises(KeyError), target.writing("a/unfinished") as write:
        {}[write(bytes(2 * PART))]
    assert ([*contents, "b"], {}) == (sorted(target.names("a")), server.uploads)
    target.delete("a", ["gone", *contents, "gone too"])
    assert (["b"], [], None) == (target.names("a"), target.names("none"), target.size("a/00001"))
    assert bool(server.rules.batch_refusal) == (server.requests["delete"] > 1)
    with pytest.raises(FileNotFoundError):
        get(target, "a/00001")


@pytest.mark.parametrize("failure", FAILURES)
def test_a_failing_server_never_looks_like_a_fault_of_a_file(server, target, failure):
    server.fault = lambda _kind, _key: FAILURES[failure]
    for operation in OPERATIONS.values():
        assert_target_fails(operation, target)


@pytest.mark.parametrize("body", [PAGE.body, b"<!doctype html><p>Sign in"])
def test_the_page_of_a_proxy_is_neither_a_file_nor_a_receipt(server, target, body):
    server.fault = lambda _kind, _key: PAGE._replace(body=body)
    for name in ("names", "get", "put", "parts"):
        assert_target_fails(OPERATIONS[name], target)


def test_a_listing_that_does_not_continue_is_a_failure(server, target):
    endless = Answer(body=b"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>")
    server.fault = lambda _kind, _key: endless
    assert "cuts a listing short" in assert_target_fails(OPERATIONS["names"], target)


@pytest.mark.parametrize("outcome", [PROVIDERS["aws"].busy, PROVIDERS["r2"].busy, Cut()])
def test_each_request_is_repeated_for_a_busy_server(server, target, outcome):
    kinds = {"list": "names", "head": "size", "get": "get", "put": "put", "part": "parts", "batch": "delete"}
    for kind, name in kinds.items():
        server.fail(kind, outcome, outcome)
        OPERATIONS[name](target)
        assert server.requests[kind] >= 3


@pytest.mark.parametrize("is_encrypted", [False, True])
@pytest.mark.parametrize("provider", ["aws", "proxy-without-ranges"])
def test_a_download_that_is_cut_anywhere_continues(server, target, tmp_path, provider, is_encrypted):
    server.rules = PROVIDERS[provider]
    keys, content, stored = Keyring(key_file(tmp_path) if is_encrypted else None), noise(200_000), io.BytesIO()
    keys.encrypt(io.BytesIO(content), stored.write)
    server.objects["q/a/file"] = stored.getvalue()

    def download(target):
        copy = io.BytesIO()
        with target.reading("a/file") as source:
            keys.decrypt(source, copy.write)
        return copy.getvalue()

    for place in (0, 1, 18, 19, 100, s3.BLOCK_BYTES, 150_000, stored.tell() - 1):
        server.fail("get", Cut(place), Cut(place))
        assert content == download(target)
        server.fail("get", Cut(place), *[Cut(0)] * 9)
        assert "try again" in assert_target_fails(download, target)


def test_a_download_does_not_join_two_versions_of_a_file(server, target):
    server.objects["q/a/file"] = bytes(200_000)
    server.fail("get", Cut(100_000))
    with target.reading("a/file") as source:
        server.objects["q/a/file"] = noise(200_000)
        assert "was replaced" in assert_target_fails(lambda _target: source.read(), target)


@pytest.mark.parametrize(("trait", "cure"), [("archived", "restore-object"), ("forbidden", "s3:GetObject")])
def test_one_unreadable_file_is_a_permission_error_with_its_cure(server, target, trait, cure):
    getattr(server, trait).add("q/a/file")
    with pytest.raises(PermissionError, match=cure):
        get(target, "a/file")
    assert len(b"content") == target.size("a/file")


@pytest.mark.parametrize("provider", [name for name, rules in PROVIDERS.items() if rules.lock])
def test_a_lock_stops_a_deletion_with_its_cure(server, target, provider):
    server.rules = PROVIDERS[provider]
    server.objects["q/a/other"] = b"x"
    server.locked = {"q/a/other"}
    assert "--backup-retention" in assert_target_fails(OPERATIONS["delete"], target)
    assert ["file", "other"] == sorted(target.names("a"))
    server.locked = {"q/a/file"}
    assert "--backup-retention" in assert_target_fails(OPERATIONS["delete"], target)


def test_an_upload_whose_answer_was_lost_succeeds_under_a_lock(server, target):
    server.rules, server.locked = PROVIDERS["r2"], {"q/a/new"}
    server.fail("put", Cut())
    put(target, "a/new", b"first")
    assert "lock" in assert_target_fails(OPERATIONS["put"], target)


@pytest.fixture
def write_keys(server, tmp_path, monkeypatch):
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "keys"))

    def write(key_id):
        (tmp_path / "keys").write_text(f"[default]\naws_access_key_id = {key_id}\naws_secret_access_key = {SECRET}\n")
        server.key_ids = {key_id}

    return write


@pytest.mark.parametrize("operation", OPERATIONS)
def test_renewed_keys_are_read_without_a_failure(target, write_keys, operation):
    write_keys("first")
    target.names("a")
    write_keys("second")
    OPERATIONS[operation](target)


def test_keys_that_appear_after_the_start_are_read(target, write_keys):
    assert "credentials" in assert_target_fails(OPERATIONS["names"], target)
    write_keys("late")
    assert ["file"] == target.names("a")


def test_a_wrong_bucket_key_or_server_is_one_sentence(server, monkeypatch):
    def refusal(place):
        (line,) = run("quorateutl", "restore", place, "--list", status=1).splitlines()
        return line

    assert "NoSuchBucket" in refusal("s3://absent/x")
    assert "there is no backup" in refusal("s3://bucket/x")
    server.key_ids = set()
    assert "InvalidAccessKeyId" in refusal("s3://bucket/x")
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://{HOST}:{free_port()}")
    assert "could not connect" in refusal("s3://bucket/x").lower()


def test_an_encrypted_backup_outlasts_failures_of_a_strict_server_and_is_restored(server, write_keys, tmp_path):
    server.rules = replace(PROVIDERS["backblaze"], equal_parts=True, hides_missing=True)
    place, key = "s3://bucket/quorate", key_file(tmp_path)
    write_keys("first")
    with Node(f"--backup-to={place}", f"--backup-key-file={key}") as node, node.client() as client:
        wait_until(lambda: state(node).verified_at, "a backup and its verification")
        server.key_ids = set()
        for number in range(20):
            revision = client.put(f"k{number}", noise(1 << 20)).header.revision
        wait_until(lambda: "InvalidAccessKeyId" in page(node, "/v1/status")[1], "a finding")
        write_keys("second")
        wait_until(lambda: state(node).revision == revision, "the backup catches up")
        ctl(node, "backup", "now")
        cut = set()
        server.fault = lambda kind, key: Cut(100) if kind == "get" and key not in cut and not cut.add(key) else None
        assert "with the member's hash" in ctl(node, "backup", "verify")
        expected = hash_of(node)
        lose(node)
        assert "is encrypted" in restore(node, place, status=1)
        cut.clear()
        restore(node, place, f"--backup-key-file={key}")
        node.start()
        assert expected == hash_of(node)
        assert SECRET not in node.log_path.read_text()
