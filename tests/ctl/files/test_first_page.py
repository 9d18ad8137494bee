"""`snapshot status`, `restore` and `hashkv` judge files alike, from a path or a pipe; a restore accepts leftovers."""

import os
import tempfile
import threading
from contextlib import suppress
from pathlib import Path

import pytest

from quorate.ctl import quoratectl
from quorate.testing import Node
from tests.ctl.offline import utl, utl_ok


@pytest.fixture(scope="module")
def node():
    with Node() as started, started.client() as client:
        client.put("a", "precious")
        yield started


@pytest.fixture(scope="module")
def backup(node, tmp_path_factory):
    path = tmp_path_factory.mktemp("backup") / "db"
    assert quoratectl.run(["--endpoints", node.endpoint, "snapshot", "save", str(path)]) == 0
    return path


def piped(path, content):
    def write():
        with suppress(BrokenPipeError):
            path.write_bytes(content)

    os.mkfifo(path)
    threading.Thread(target=write, daemon=True).start()
    return path


def test_status_and_restore_refuse_the_same_changed_and_cut_files(backup, tmp_path):
    whole = backup.read_bytes()
    places = [*range(0, len(whole), 2999), whole.index(b"precious"), len(whole) - 1]
    changed = [whole[:place] + bytes([whole[place] ^ 1]) + whole[place + 1 :] for place in places]
    cut = [whole[:length] for start in range(0, len(whole) - 4096, 4096) for length in (start, start + 32, start + 999)]
    for content in (*changed, *cut):
        (tmp_path / "db").write_bytes(content)
        for words in (["status"], ["restore", f"--data-dir={tmp_path}/data"]):
            refused = utl("snapshot", *words, tmp_path / "db")
            assert (refused.exit_code, refused.output.splitlines()[-1][:6]) == (1, "Error:")
            assert "skip-hash-check" not in refused.output


@pytest.mark.parametrize("words", [["snapshot", "status"], ["snapshot", "restore"], ["hashkv"]])
def test_a_huge_file_that_is_no_backup_is_refused_at_its_first_page(words, tmp_path):
    with (tmp_path / "zeros").open("wb") as file:
        file.truncate(1 << 40)
    assert "no backup" in utl(*words, tmp_path / "zeros").output
    (tmp_path / "zeros").unlink()


def test_a_backup_is_read_from_a_pipe(backup, tmp_path):
    expected = utl("snapshot", "status", backup).output
    assert expected == utl("snapshot", "status", piped(tmp_path / "1", backup.read_bytes())).output
    utl_ok("snapshot", "restore", piped(tmp_path / "2", backup.read_bytes()), f"--data-dir={tmp_path}/data")


def test_a_log_directory_may_exist_if_it_is_empty(backup, tmp_path):
    (tmp_path / "wal" / "lost+found").mkdir(parents=True)
    words = ("snapshot", "restore", backup, f"--wal-dir={tmp_path}/wal")
    assert utl(*words, f"--data-dir={tmp_path}/1").exit_code == 0
    assert "exists" in utl(*words, f"--data-dir={tmp_path}/2").output


def test_a_failed_save_keeps_the_last_backup_in_shared_memory(node):
    with tempfile.NamedTemporaryFile(dir="/dev/shm") as last, node.paused():
        Path(last.name).write_bytes(b"good")
        assert quoratectl.run(["--endpoints", node.endpoint, "--command-timeout=100ms", "snapshot", "save", last.name])
        assert Path(last.name).read_bytes() == b"good"


@pytest.mark.parametrize("end", [Node.stop, Node.kill])
def test_leftovers_of_a_node_do_not_hinder_a_restore(node, backup, end, tmp_path):
    node.start()
    end(node)
    (member,) = node.directory.glob("*/member")
    assert "not empty" in utl("snapshot", "restore", backup, "--data-dir", member.parent).output
    member.rename(tmp_path / "member")
    flags = (f"--initial-cluster=default={node.peer_url}", f"--initial-advertise-peer-urls={node.peer_url}")
    utl_ok("snapshot", "restore", backup, "--data-dir", member.parent, *flags)
    with node.start().client() as client:
        assert client.value("a") == b"precious"
