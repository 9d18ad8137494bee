"""A directory as the target, under the rules of NFS and SMB mounts, and the texts that name a place."""

import errno
import io
import itertools
import os
import shutil
from pathlib import Path

import pytest

from quorate.backup import targets
from quorate.backup.encryption import Keyring
from quorate.backup.targets import Directory, sentence
from quorate.node.backups import address_of
from quorate.node.settings import flags, validation
from quorate.node.settings.config import Config
from tests.backup.world import key_file


def put(target, name, content=b"content"):
    with target.writing(name) as write:
        write(content)


def get(target, name):
    with target.reading(name) as source:
        return source.read()


def error_of(number):
    return OSError(number, os.strerror(number))


def refusing(number):
    def refuse(*_arguments, **_options):
        raise error_of(number)

    return refuse


OPERATIONS = {
    "create": lambda target: target.create("v1/b"),
    "names": lambda target: target.names("v1/a"),
    "size": lambda target: target.size("v1/a/file"),
    "get": lambda target: get(target, "v1/a/file"),
    "put": lambda target: put(target, "v1/a/new"),
    "delete": lambda target: target.delete("v1/a", ["file"]),
}


@pytest.fixture
def root(tmp_path):
    return tmp_path.resolve() / "mount" / "quorate"


@pytest.fixture
def target(root):
    made = Directory(root)
    made.create("v1/a")
    put(made, "v1/a/file")
    return made


def guard(monkeypatch, root, check):
    """Call `check` with each path below the root before the system sees it."""
    calls = [(Path, name) for name in ("stat", "open", "mkdir", "unlink")] + [(os, "listdir")]
    for owner, name in calls:

        def guarded(path, *arguments, real=getattr(owner, name), **options):  # noqa: B008 - bound now
            if str(path).startswith(str(root)):
                check(Path(path))
            return real(path, *arguments, **options)

        monkeypatch.setattr(owner, name, guarded)


def assert_target_fails(operation, target, words):
    with pytest.raises(OSError, match=words) as raised:
        operation(target)
    assert not isinstance(raised.value, FileNotFoundError | PermissionError)
    assert sentence(raised.value).startswith("/")


def test_writing_creates_no_folder(target, root):
    with pytest.raises(FileNotFoundError):
        put(target, "v1/b/file")
    shutil.rmtree(root)
    with pytest.raises(FileNotFoundError):
        put(target, "v1/a/file")
    assert (False, [], None) == (root.exists(), target.names("v1"), target.size("v1/a/file"))


@pytest.mark.parametrize("number", [errno.EINVAL, errno.ENOTSUP, errno.ENOSYS, errno.EBADF])
def test_a_mount_need_not_sync_directories(target, monkeypatch, number):
    monkeypatch.setattr(targets, "sync_directory", refusing(number))
    target.create("v1/b/c")
    put(target, "v1/b/c/file")
    assert b"content" == get(target, "v1/b/c/file")


def test_a_mount_need_not_know_modes_owners_or_links(target, monkeypatch):
    for name in ("chmod", "fchmod", "chown", "fchown", "link", "symlink", "utime"):
        monkeypatch.setattr(os, name, refusing(errno.EPERM))
    for operation in OPERATIONS.values():
        operation(target)


@pytest.mark.parametrize("number", [errno.EIO, errno.ESTALE, errno.EDQUOT, errno.EACCES, errno.EBUSY])
@pytest.mark.parametrize(("owner", "step"), [(os, "fsync"), (Path, "replace")])
def test_a_write_that_fails_late_leaves_the_old_file(target, monkeypatch, owner, step, number):
    monkeypatch.setattr(owner, step, refusing(number))
    assert_target_fails(lambda target: put(target, "v1/a/file", b"new"), target, "v1/a/file")
    assert (["file"], b"content") == (target.names("v1/a"), get(target, "v1/a/file"))


def test_a_failed_sync_of_a_directory_is_a_failure(target, monkeypatch):
    monkeypatch.setattr(targets, "sync_directory", refusing(errno.EIO))
    assert_target_fails(OPERATIONS["put"], target, "v1/a/new")


def test_a_repeated_rename_is_a_success(target, monkeypatch):
    real = Path.replace
    monkeypatch.setattr(Path, "replace", lambda draft, path: [real(draft, path) for _ in range(2)])
    put(target, "v1/a/new")
    assert b"content" == get(target, "v1/a/new")


@pytest.mark.parametrize("number", [errno.ENOENT, errno.ESTALE])
@pytest.mark.parametrize("cached", ["v1", "v1/a", "v1/a/file"])
def test_a_cached_lookup_does_not_hide_the_file_of_another_member(target, root, monkeypatch, cached, number):
    wrong, real = set(), os.open

    def look_up(path):
        if wrong & {path, *path.parents}:
            raise error_of(number)

    def open_folder(path, *arguments):
        look_up(Path(path))
        wrong.difference_update([each for each in wrong if each.parent == path])
        return real(path, *arguments)

    guard(monkeypatch, root, look_up)
    monkeypatch.setattr(os, "open", open_folder)
    for name, expected in {"names": ["file"], "size": 7, "get": b"content", "put": None}.items():
        wrong.add(root / cached)
        assert expected == OPERATIONS[name](target)


@pytest.mark.parametrize("number", [errno.ESTALE, errno.EIO, errno.EHOSTDOWN, errno.ENOTCONN, errno.EACCES])
@pytest.mark.parametrize("operation", OPERATIONS)
def test_a_failing_mount_never_looks_like_a_fault_of_a_file(target, root, monkeypatch, operation, number):
    def refuse(path):
        raise OSError(number, os.strerror(number), str(path))

    guard(monkeypatch, root, refuse)
    monkeypatch.setattr(os, "access", lambda *_arguments: False)
    assert_target_fails(OPERATIONS[operation], target, "root to nobody" if number == errno.EACCES else "quorate")


@pytest.mark.parametrize("foreign", ["v1/a", "v1/a/file"])
def test_a_file_of_another_user_is_a_permission_error_with_its_cure(target, root, monkeypatch, foreign):
    def refuse(path):
        if path.is_relative_to(root / foreign):
            raise error_of(errno.EACCES)

    guard(monkeypatch, root, refuse)
    with pytest.raises(PermissionError, match="give the files to this user"):
        get(target, "v1/a/file")


@pytest.mark.parametrize("number", [errno.ESTALE, errno.ENOENT, errno.EACCES])
def test_a_mount_that_fails_during_a_read_is_a_failure_of_the_target(target, monkeypatch, number):
    broken = type("Broken", (io.BytesIO,), {"read": refusing(number)})
    monkeypatch.setattr(Path, "open", lambda *_arguments: broken())
    assert_target_fails(OPERATIONS["get"], target, "reading failed")


@pytest.mark.parametrize("operation", OPERATIONS)
def test_an_empty_mount_point_is_not_an_empty_target(target, root, monkeypatch, operation):
    mounts = {Path("/"), root.parent}
    monkeypatch.setattr(os.path, "ismount", mounts.__contains__)
    target.names("v1")
    mounts.remove(root.parent)
    away = root.rename(root.parent.with_name("away"))
    assert_target_fails(OPERATIONS[operation], target, "no longer mounted")
    away.rename(root)
    mounts.add(root.parent)
    OPERATIONS[operation](target)


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_decryption_passes_on_a_failure_at_any_place_and_accepts_short_reads(tmp_path, is_encrypted):
    keys, stored = Keyring(key_file(tmp_path) if is_encrypted else None), io.BytesIO()
    keys.encrypt(io.BytesIO(b"content" * 9), stored.write)

    class Source(io.BytesIO):
        def read(self, _size):
            if self.tell() == place:
                raise error_of(errno.ESTALE)
            return super().read(1)

    for place in range(stored.tell() + 1):  # noqa: B007 - the source reads it
        with pytest.raises(OSError, match="Stale"):
            keys.decrypt(Source(stored.getvalue()), len)
    place, copy = -1, io.BytesIO()
    keys.decrypt(Source(stored.getvalue()), copy.write)
    assert b"content" * 9 == copy.getvalue()


HOSTS = ["nas", "nas.example.com", "127.0.0.1", "[::1]", "me@nas", "me:hidden@nas", "s3", "b2", "rclone:store"]
REMOTE = [host + rest for host, rest in itertools.product(HOSTS, [":", ":/export", ":backups/q", ":9000/bucket"])]
REMOTE += ["s3//b/q", "S3;//b", "https//host/b", "//nas/share", r"\\nas\share", r"C:\backups", "me@nas/q", " s3://b/q"]
REMOTE += ["10.0.0.7/export", "b.s3.amazonaws.com/q", "/srv/s3://b/q", "arn:aws:s3:::b", "file://nas/q", "~", "~me/q"]
REMOTE += ["nas.local/backup", "nas1.example.de/q", "bucket.s3.amazonaws.com", "$HOME/q", "${HOME}/q", "%APPDATA%/q"]


@pytest.mark.parametrize("text", REMOTE)
def test_a_place_that_looks_remote_is_no_directory(text):
    with pytest.raises(ValueError, match=r"write|remove") as raised:
        address_of(text)
    assert "hidden" not in f"{raised.value} {flags.shown('backup-to', text)}"


def test_a_directory_that_exists_may_be_named_like_a_host(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("backup.d").mkdir()
    assert Path("backup.d/q").absolute() == address_of("backup.d/q")


@pytest.mark.parametrize(
    "text", ["/mnt/14:05", "/mnt/me@nas", "/mnt//q", "./nas:q", "backups/a:b", "./nas.local", "../q/a.b", ".q", "v1.2"]
)
def test_a_directory_may_have_any_name_and_a_relative_one_is_warned_of(text):
    assert Path(text).absolute() == address_of(text)
    warned = [each for each in validation.warnings(Config(backup_to=text)) if "--backup-to is relative" in each]
    assert len(warned) == (not text.startswith("/"))
