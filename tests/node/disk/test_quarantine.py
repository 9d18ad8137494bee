"""Files in quarantine are kept until a healthy state has replaced them."""

from pathlib import Path
from types import SimpleNamespace

from quorate.node.disk import quarantine


def damage(directory: Path, content: str) -> Path:
    path = directory / "db"
    path.write_text(content)
    return quarantine.move_aside(directory, [path, directory / "db-wal"])


def kept(directory: Path) -> list[str]:
    return [path.read_text() for path in sorted((directory / quarantine.NAME).glob("*/db"))]


def test_the_oldest_files_are_kept_while_the_damage_recurs(tmp_path: Path) -> None:
    damage(tmp_path, "all there is")
    for number in range(10):
        damage(tmp_path, f"empty {number}")
    assert ["all there is", "empty 7", "empty 8", "empty 9"] == kept(tmp_path)


def test_files_that_a_healthy_state_replaced_are_dropped_first(tmp_path: Path) -> None:
    damage(tmp_path, "first")
    quarantine.mark_replaced(tmp_path)
    damage(tmp_path, "second")
    for number in range(5):
        damage(tmp_path, f"empty {number}")
    assert ["second", "empty 2", "empty 3", "empty 4"] == kept(tmp_path)
    quarantine.mark_replaced(tmp_path)
    damage(tmp_path, "third")
    assert ["empty 3", "empty 4", "third"] == kept(tmp_path)


def test_a_healthy_member_gets_no_quarantine_directory(tmp_path: Path) -> None:
    quarantine.mark_replaced(tmp_path)
    assert not list(tmp_path.iterdir())


def test_the_newest_files_are_kept_after_the_clock_was_set_back(tmp_path, monkeypatch):
    for number in range(5):
        damage(tmp_path, f"{number}")
        quarantine.mark_replaced(tmp_path)

    monkeypatch.setattr("quorate.wire.system.clock", SimpleNamespace(time=lambda: 1e9))
    damage(tmp_path, "newest")
    damage(tmp_path, "newer still")
    assert ["4", "newest", "newer still"] == kept(tmp_path)
