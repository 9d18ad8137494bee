"""The targets. Each is a module of `readers` or `live` with `run`, which raises on a finding, and `seeds`, which
returns valid inputs.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Final

CORPUS: Final = Path(__file__).resolve().parent / "corpus"
IN_PROCESS: Final = (
    *("http2", "hpack", "json", "peer_frames", "peer_requests", "log", "facts", "bbolt", "texts"),
    *("raft", "driver", "database", "commands", "srv", "credentials", "etcd_log"),
)
LIVE: Final[tuple[str, ...]] = ("node_frames", "node_messages", "node_json", "node_http", "node_peers")
NAMES: Final = IN_PROCESS + LIVE


@dataclass(frozen=True, slots=True)
class Target:
    """One reader of foreign bytes."""

    name: str
    run: Callable[[bytes], bool | None]  # True if the input was read, False if it was rejected, None for a live node
    seeds: Callable[[], list[bytes]]
    world: Callable[[], AbstractContextManager[object]]  # needed while `run` is called; its exit may raise a finding


def target(name: str) -> Target:
    """Import a target."""
    place = f"live.{name.removeprefix('node_')}" if name in LIVE else f"readers.{name}"
    module = importlib.import_module(f"harness.fuzzing.{place}")
    return Target(name, module.run, module.seeds, getattr(module, "world", nullcontext))


def kept(name: str) -> list[Path]:
    """The stored inputs of a target, including all that ever had a finding."""
    return sorted((CORPUS / name).glob("*"))
