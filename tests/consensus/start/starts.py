"""Starts of a member on a data directory."""

from pathlib import Path
from typing import Any

from quorate.consensus.start import bootstrap
from quorate.consensus.start.bootstrap import Start
from quorate.consensus.start.member_list import FetchMembers, ReportedMembers
from quorate.node.settings.config import Config

URLS = [f"http://127.0.0.{number}:2380" for number in (1, 2, 3)]
SEGMENT_BYTES = 128 * 1024


def nobody(_url: str, _timeout: float) -> ReportedMembers:
    raise OSError("nobody there")


def begin(tmp_path: Path, fetch: FetchMembers = nobody, **settings: Any) -> Start:
    """Start a, by default as one of three founders. The caller closes the log."""
    members = ",".join(f"{name}={url}" for name, url in zip("abc", URLS, strict=True))
    given = {"name": "a", "initial_cluster": members, "initial_advertise_peer_urls": URLS[:1]} | settings
    config = Config(data_dir=str(tmp_path / "data"), run_dir=str(tmp_path), unsafe_no_fsync=True, **given)
    return bootstrap.start(config, fetch, SEGMENT_BYTES)
