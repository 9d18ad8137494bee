"""The flags of a roster, its size, root's password, and the files of a removed member."""

from http import HTTPStatus

import pytest

from harness.nodes.roster import Scale
from quorate.discovery.roster import size, volume
from quorate.node.launcher import run_directory
from quorate.node.places import SETTLED_FILE
from quorate.node.settings import passwords, roster, sources, validation
from quorate.node.settings.config import Config
from quorate.node.settings.flags import parse_arguments

OWN = "--initial-advertise-peer-urls=http://q-1:2380"
LIST = "--roster=http://q-0:2380,http://q-1:2380"
PATTERN = "--roster=http://q-{n}:2380"
RESTORE = f"{LIST} --backup-to=/b --restore-from-backup"


def configured(words):
    config = sources.gather(parse_arguments([OWN, *words.split()]), {}).config()
    validation.check(config)
    return config


@pytest.mark.parametrize(
    "words",
    [
        LIST,
        "--roster=HTTP://q-0:2380,HTTP://q-1:2380",
        f"{PATTERN} --roster-size=/size",
        f"{RESTORE} --restore-at=2026-03-01T14:05:00Z",
        f"{RESTORE} --restore-at=2026-03-01T14:05:00+01:00@5f3a91c0",
    ],
)
def test_a_member_finds_its_position(words):
    assert 1 == roster.position(configured(words))


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--roster-size=/size", "--roster-size needs --roster"),
        ("--restore-at=2026-03-01T14:05:00Z", "--restore-at needs --roster"),
        (f"{LIST} --join=http://q-0:2379", "cannot be combined"),
        (f"{LIST} --initial-cluster=default=http://q-1:2380", "cannot be combined"),
        (f"{LIST},http://q-0:2380", "names a URL twice"),
        (f"{LIST},q-2", "no list of peer URLs"),
        (f"{LIST},http://q-{{n}}:2380", "either a list"),
        ("--roster=http://q-0:2380", "has to be one of the 1 URLs"),
        (PATTERN, "needs --roster-size"),
        (f"{LIST} --roster-size=3", "the whole path of a file"),
        (f"{LIST} --restore-at=2026-03-01T14:05:00Z", "needs --restore-from-backup"),
        (f"{RESTORE} --restore-at=10m", "needs a date, a time and a zone"),
        (f"{RESTORE} --restore-at=2026-03-01T14:05:00", "needs a date, a time and a zone"),
        (f"{RESTORE} --restore-at=2026-03-01T14:05:00Z@0", "needs a date, a time and a zone"),
    ],
)
def test_a_mistake_gets_its_sentence(words, expected):
    with pytest.raises(validation.Invalid, match=expected):
        configured(words)


@pytest.mark.parametrize(("content", "expected"), [(b"1", 1), (b"\xef\xbb\xbf2\r\n", 2), (b"0\n", 0), (b"7", 2)])
def test_the_size_in_a_file_ends_with_the_roster(tmp_path, content, expected):
    (tmp_path / "size").write_bytes(content)
    assert expected == size.read(configured(f"{LIST} --roster-size={tmp_path}/size"))


@pytest.mark.parametrize("content", [None, "", "three", "-1", "1 2"])
def test_a_file_without_a_number_gives_no_size(tmp_path, content):
    if content is not None:
        (tmp_path / "size").write_text(content)
    with pytest.raises(size.UnknownSize, match="--roster-size"):
        size.read(configured(f"{LIST} --roster-size={tmp_path}/size"))


def test_only_a_good_answer_of_kubernetes_gives_a_size():
    with Scale(0) as scale:
        config = configured(f"{PATTERN} --roster-size={scale.url}")
        for scale.size in (0, 3):
            assert scale.size == size.read(config)
        for scale.size, scale.status, kind in (
            (1, HTTPStatus.NOT_FOUND, size.RefusedSize),
            (1, HTTPStatus.BAD_GATEWAY, size.UnknownSize),
            ("1", HTTPStatus.OK, size.UnknownSize),
        ):
            with pytest.raises(size.UnknownSize) as caught:
                size.read(config)
            assert kind is caught.type


@pytest.mark.parametrize("content", [b" a b", b" a b\n", b" a b\r\n"])
def test_a_password_loses_only_its_line_end(tmp_path, content):
    (tmp_path / "password").write_bytes(content)
    assert " a b" == passwords.of_root(str(tmp_path / "password"))


@pytest.mark.parametrize("content", ["", "\n", "one\ntwo", "x" * 73])
def test_a_file_that_is_no_password_is_rejected(tmp_path, content):
    (tmp_path / "password").write_text(content)
    with pytest.raises(ValueError, match="one line of 1 to 72 bytes"):
        passwords.of_root(str(tmp_path / "password"))


def test_a_removed_member_keeps_only_the_files_of_its_last_removal(tmp_path):
    config = Config(data_dir=str(tmp_path / "data"), wal_dir=str(tmp_path / "wal"))
    for name in ("first", "second"):
        files = [each / name for each in (config.wal_path, config.database_path.parent, config.member_path)]
        for path in files:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch()
        volume.mark_removed(config)
        volume.set_aside(config)
        assert {path.parent / volume.ASIDE / name for path in files} == {p for p in tmp_path.rglob("*") if p.is_file()}


def test_a_start_is_not_settled_by_the_one_before(tmp_path):
    (tmp_path / SETTLED_FILE).touch()
    run_directory.clear(tmp_path)
    assert [] == list(tmp_path.iterdir())
