"""`quorateutl recover` on the logs of stopped members."""

import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.consensus.log.wal import Wal
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.raft.messages import Entry, EntryKind, HardState
from quorate.consensus.start import bootstrap
from quorate.consensus.start.new_cluster import inspect
from quorate.ctl import quorateutl
from quorate.node.launcher import ownership
from quorate.node.settings.config import Config
from tests.consensus.start.starts import SEGMENT_BYTES, nobody
from tests.storage.member import Member


@pytest.fixture
def ports(tmp_path: Path) -> Iterator[dict[str, socket.socket]]:
    """The closed peer ports of three members. The log of a is longer, and that of b has a later term."""
    with ExitStack() as stack:
        sockets = {name: stack.enter_context(socket.socket()) for name in "abc"}
        for one in sockets.values():
            one.bind(("127.0.0.1", 0))
        urls = {name: f"http://127.0.0.1:{one.getsockname()[1]}" for name, one in sockets.items()}
        members = ",".join(f"{name}={url}" for name, url in urls.items())
        for name, term, last in (("a", 2, 5), ("b", 3, 4)):
            config = Config(
                name=name,
                data_dir=str(tmp_path / name),
                initial_cluster=members,
                initial_advertise_peer_urls=[urls[name]],
            )
            wal = bootstrap.start(config, nobody, SEGMENT_BYTES).wal
            wal.append([Entry(i, term, EntryKind.BATCH, b"x") for i in range(1, last + 1)], HardState(term, 0, 1))
            wal.close()
        yield sockets


def recover(*words: object) -> tuple[int, str]:
    result = CliRunner().invoke(quorateutl.main, ["recover", *map(str, words)], catch_exceptions=False)
    return result.exit_code, result.output


def state(directory: Path) -> tuple[int, int]:
    """The number of members, and the last index."""
    survivor = inspect(directory / "member" / "wal")
    return len(survivor.membership.members), survivor.position[1]


@pytest.mark.usefixtures("ports")
def test_the_later_term_is_newer_and_is_kept_once(tmp_path: Path) -> None:
    a, b = tmp_path / "a", tmp_path / "b"
    status, text = recover(a, b)
    assert (0, f"quorateutl recover {b} --keep=b") == (status, text.splitlines()[-1].strip())
    assert (3, 4) == state(b)
    for _ in range(2):
        assert 0 == recover(a, b, "--keep=b")[0]
        assert [(3, 5), (1, 5)] == [state(a), state(b)]


def test_a_refusal_changes_nothing(tmp_path: Path, ports: dict[str, socket.socket]) -> None:
    a, b = tmp_path / "a", tmp_path / "b"

    def refused(text: str, *words: object) -> None:
        status, output = recover(*words)
        assert 1 == status, output
        assert text in output
        assert [(3, 5), (3, 4)] == [state(a), state(b)]

    refused("b is newer than a", a, b, "--keep=a")
    refused("names none of these survivors", a, b, "--keep=c")
    refused("there is no log in", b, tmp_path / "c", "--keep=b")
    refused("once for each", a, b, "--wal-dir", a)
    with ownership.acquire(Config(data_dir=str(a)), create=True):
        refused("stop all survivors first", a, b, "--keep=b")
    ports["c"].listen()
    refused("the member c runs at", b, "--keep=b")


@pytest.mark.usefixtures("ports")
@pytest.mark.parametrize(
    ("applied_index", "is_foreign", "base_index", "refusal"),
    [
        (4, False, 0, ""),
        (None, False, 0, ""),
        (9, False, 9, ""),
        (2, True, 0, ""),
        (5, True, 0, "aside and repeat this command"),
        (9, True, 9, "belongs to the cluster 1"),
        (5, False, 0, "has revision 6 at term 3, index 5"),
        (10, False, 9, "an earlier cluster with the same flags"),
        ("unreadable", False, 0, ""),
        ("unreadable", False, 9, "its log needs its database"),
        (8, False, 9, "at index 8, and its log begins after 9"),
        (None, False, 9, "at index 0, and its log begins after 9"),
    ],
)
def test_a_survivor_is_kept_only_if_its_log_continues_its_database(
    tmp_path, applied_index, is_foreign, base_index, refusal
):
    config = Config(data_dir=str(tmp_path / "b"))
    if base_index:
        with closing(Wal.recover(config.wal_path, SEGMENT_BYTES)) as wal:
            wal.reset(base_index, 3, HardState(3, 0, base_index))
        files = MetaFiles(config.wal_path)
        meta = files.read()
        files.write(replace(meta, membership=replace(meta.membership, index=base_index)))
    config.database_path.parent.mkdir(exist_ok=True)
    if applied_index == "unreadable":
        config.database_path.write_bytes(b"x" * 8192)
    elif applied_index is not None:
        with closing(Member(config.database_path)) as member:
            for _ in range(applied_index):
                member.put(b"k")
            member.state.lineage.note(1 if is_foreign else 0, 1, b"", EntryKind.NOOP)
            member.state.commit()
    status, output = recover(config.data_dir, "--keep=b")
    assert refusal in output
    if refusal:  # it may be the newest survivor
        assert re.search(rf"Its log ends at term \d, index {base_index or 4}\b.* aside.* repeat this command", output)
        assert bool(base_index) == ("copy those files from another stopped survivor" in output)
    assert ((1, 3) if refusal else (0, 1)) == (status, state(tmp_path / "b")[0]), output
