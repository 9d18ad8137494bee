"""`quorateutl restore` and the flags of a node: what they print, and how they refuse."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from harness.programs import reference
from quorate.backup.encryption import Keyring
from quorate.ctl import quorateutl
from quorate.doctor.backup import of_backup
from quorate.keyfiles import reading
from quorate.node.backup_state import BackupState
from quorate.node.backups import S3Place, address_of, secret_keys
from quorate.node.settings import flags, validation
from quorate.node.settings.config import Config
from tests.backup.world import content_of, key_file, write
from tests.ctl.offline import utl

TWO = ("--name=a", "--initial-cluster=a=http://localhost:2380,b=http://localhost:2381")


@pytest.fixture
def node(world):
    world.clock.now = 1_700_000_000.0  # 2023-11-14T22:13:20Z
    made = world.node("m1")
    write(world, made, 5)
    made.shipper.finish()
    return made


def restore(world, *words, place=None):
    arguments = ["restore", str(place or world.place), f"--data-dir={world.directory / 'new'}", *words]
    return CliRunner().invoke(quorateutl.main, arguments, catch_exceptions=False)


def test_the_flags_that_are_printed_give_the_other_members_the_same_state(world, node):
    first = restore(world, "--at=2023-11-14 23:13:22 +01:00", *TWO)
    assert "restored revision 4 " in first.stdout
    database = Config(data_dir=str(world.directory / "new")).database_path
    expected = content_of(database)
    shutil.rmtree(world.directory / "new")
    assert 0 == restore(world, *first.stdout.rpartition(" with ")[2].split(), *TWO).exit_code
    assert expected == content_of(database)


def test_the_ends_of_a_listed_period_can_be_restored(world, node):
    ((span,),) = (each["spans"] for each in json.loads(restore(world, "--list", "-w", "json").stdout)["histories"])
    for end in span.values():
        assert f"restored revision {end['revision']} " in restore(world, f"--at={end['time']}").stdout
        shutil.rmtree(world.directory / "new")


def test_the_revision_can_be_raised(world, node):
    assert 0 == restore(world, "--revision=4", "--bump-revision=1000", "--mark-compacted").exit_code
    assert (1004, 1004) == content_of(Config(data_dir=str(world.directory / "new")).database_path)[:2]


def test_a_refusal_is_a_sentence_and_creates_nothing(world, node):
    (world.directory / "empty").mkdir()
    refusals = [
        (None, ["--at=1m", "--revision=2"], "not both"),
        (None, ["--at="], "is not a time"),
        (None, ["--at=10"], "could be a revision or a time"),
        (None, ["--at=10m", *TWO], "give all of them --at 20"),
        (None, ["--at=10m"], "does not have the state of"),
        (None, ["--revision=0"], "--revision"),
        (None, ["--revision=99"], "does not have revision 99"),
        (None, ["--piece=../x/1"], "--piece needs HISTORY/SEGMENT/NUMBER"),
        (None, [f"--piece={node.shipper.survey.head.name}9"], "cannot be restored with these flags"),
        (None, ["--history=nothing"], "there is no such history"),
        (None, ["--backup-key-file=/nonexistent"], "cannot read /nonexistent"),
        (None, ["--bump-revision=5"], "--mark-compacted required"),
        (None, ["--name=other"], "other"),
        (None, ["more"], "exactly one argument"),
        (world.directory / "absent", [], "absent: no such file or directory"),
        (world.directory / "empty", [], "there is no backup"),
        (world.place / "v1", [], f"name {world.place} itself"),
        (world.files()[0].parent, [], f"name {world.place} itself"),
        (world.files("full.db")[0], [], "with `quorateutl snapshot restore`"),
        ("https://example.com/x", [], "is no kind of target"),
    ]
    for place, words, sentence in refusals:
        result = restore(world, *words, place=place)
        assert result.exit_code != 0, result.stderr
        assert sentence in result.stderr
        assert not (world.directory / "new").exists()


@pytest.mark.parametrize("words", [(), ("--list",)])
def test_a_backup_without_its_key_does_not_look_empty(world, words):
    world.keys = Keyring(key_file(world.directory))
    write(world, world.node("m1"), 1)
    result = restore(world, *words)
    assert (1, "") == (result.exit_code, result.stdout)
    assert "name the key file with --backup-key-file" in result.stderr


@pytest.mark.parametrize("name", ["keys.json", "keys.yaml"])
def test_a_prefix_of_any_moment_is_exported_as_the_file_of_import(world, node, name):
    for key in (b"app/a", b"app/\xff", b"app/gone", b"apq"):
        node.member.put(key, b"good")
    revision = node.member.delete(b"app/gone").header.revision
    world.run(1)
    node.member.put(b"app/a", b"bad")
    world.run(3)
    node.shipper.finish()
    words = ["export", str(world.place), str(file := world.directory / name), "--prefix=app/", f"--revision={revision}"]
    assert f"2 keys at revision {revision}" in utl(*words).stdout
    for _ in reading.steps(found := reading.KeyFile(), file.read_text(), file.suffix):
        pass
    assert {b"app/a": b"good", b"app/\xff": b"good"} == {key: entry.value for key, entry in found.entries.items()}
    assert (b"app/", revision, 0o600) == (found.prefix, found.revision, file.stat().st_mode & 0o777)


def test_a_backup_file_is_exported_by_prefix_and_has_no_moments(world, node):
    node.shipper.request_full()
    world.run(1)
    words = ["export", str(world.files("full.db")[-1]), str(world.directory / "keys.json"), "--prefix="]
    assert "--at needs a continuous backup" in utl(*words, "--at=1m").stderr
    assert "5 keys at revision 6" in utl(*words).stdout


def test_a_directory_with_data_is_not_overwritten(world, node):
    assert 0 == restore(world).exit_code
    assert "not empty" in restore(world).stderr


def test_the_tools_of_age_and_etcd_read_a_full_backup(world):
    if shutil.which("age") is None or not reference.server():
        pytest.skip("needs age on PATH, and `make etcd`")
    subprocess.run(["age-keygen", "-o", key := world.directory / "key"], check=True)
    world.keys = Keyring(key)
    write(world, world.node("m1"), 1)
    plain, etcdutl = world.directory / "plain.db", Path(reference.server()).with_name("etcdutl")
    subprocess.run(["age", "--decrypt", "--identity", key, "-o", plain, *world.files("full.db")], check=True)
    subprocess.run([etcdutl, "snapshot", "restore", plain, "--data-dir", world.directory / "etcd"], check=True)


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("s3://b1", S3Place("b1", "")),
        ("S3://b1/a//b/", S3Place("b1", "a/b/")),
        ("file:///mnt/x", Path("/mnt/x")),
        ("x", Path.cwd() / "x"),
    ],
)
def test_addresses(text, address):
    assert address == address_of(text)


@pytest.mark.parametrize(
    ("settings", "sentence"),
    [
        ({"backup_to": "s3://"}, "followed by a bucket's name"),
        ({"backup_to": "s3://host:9000/bucket"}, "AWS_ENDPOINT_URL"),
        ({"backup_to": "s3://key:hidden@bucket"}, "holds no keys"),
        ({"backup_to": "s3:/bucket"}, "write a directory or s3://"),
        ({"backup_to": "gs://bucket"}, "write a directory or s3://"),
        ({"backup_to": "/data/x/../backups", "data_dir": "/data"}, "lies in the data directory"),
        ({"backup_key_file": "key"}, "needs --backup-to"),
        ({"restore_from_backup": True}, "--restore-from-backup needs --backup-to"),
        ({"backup_to": "/x", "backup_interval": 0}, "between 100ms and 1h"),
        ({"backup_to": "/x", "backup_full_interval": 0}, "at least 1s"),
        ({"backup_to": "/x", "backup_retention": -1}, "--backup-retention cannot be negative"),
    ],
)
def test_settings_that_cannot_work_are_refused(settings, sentence):
    with pytest.raises(validation.Invalid, match=sentence) as refusal:
        validation.check(config := Config(**settings))
    assert "hidden" not in f"{refusal.value} {flags.in_force(config)}"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_key_file_may_come_from_windows(tmp_path, encoding):
    file = key_file(tmp_path)
    expected = Keyring(file).public
    file.write_bytes(file.read_text().replace("\n", " \r\n").encode(encoding))
    assert expected == Keyring(file).public


@pytest.mark.parametrize("content", [b"", b"# nothing\n", b"hidden\n", b"age1hidden\n", b"\xff\xfe\xfd"])
def test_a_file_without_a_key_is_refused_and_not_quoted(tmp_path, content):
    (tmp_path / "key").write_bytes(content)
    with pytest.raises(ValueError, match="age-keygen") as refusal:
        secret_keys(tmp_path / "key")
    assert "hidden" not in str(refusal.value)


@pytest.mark.parametrize(
    ("state", "age_s", "kinds"),
    [
        (BackupState(revision=1), 10, []),
        (BackupState(revision=1), 31, ["backup-old"]),
        (BackupState(revision=1, interval_s=60), 80, []),
        (BackupState(problem="no key", is_locked=True), 99, ["backup-key"]),
        (
            BackupState(retention_problem="locked", verification_obstacle="full"),
            1,
            ["backup-unverified", "backup-retention"],
        ),
        (BackupState(has_lost_files=True, abandoned_history="h"), 1, ["backup-lost", "backup-abandoned"]),
        (BackupState(problem="full"), 1, ["backup-fails"]),
        (BackupState(verification_problem="cut"), 31, ["backup-old", "backup-damaged"]),
    ],
)
def test_findings(state, age_s, kinds):
    assert kinds == [finding.type for finding in of_backup(state, age_s)]
