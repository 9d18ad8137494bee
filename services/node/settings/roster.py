"""The settings of a roster: the peer URLs that members may have, in the order in which they join."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Final

from quorate.node.settings import flags
from quorate.node.settings.config import Config

NUMBER: Final = "{n}"
PATTERN_POSITIONS: Final = 9  # all are asked at each start; etcd advises at most seven members


def urls(config: Config) -> list[str]:
    """The peer URL of each position, spelt as an advertised one. Raises UsageError for a bad URL."""
    words = config.roster
    if _is_pattern(config):
        words = [words[0].replace(NUMBER, str(number)) for number in range(PATTERN_POSITIONS)]
    return [url for word in words for url in flags.read_text("initial-advertise-peer-urls", word)]


def position(config: Config) -> int:
    """This member's place in the roster, from 0."""
    return urls(config).index(config.initial_advertise_peer_urls[0])


def is_url(source: str) -> bool:
    """Whether `--roster-size` is a URL. All members then read the same size."""
    return source.startswith(("http://", "https://"))


def restore_point(text: str) -> tuple[str, str]:
    """The time of `--restore-at`, and the code that confirms it, or ""."""
    time, _, code = text.partition("@")
    return time, code


def mistake(config: Config) -> str:
    """A sentence about the first mistake in these settings; empty if there is none."""
    if not config.roster:
        needless = [name for name in ("roster_size", "restore_at") if getattr(config, name)]
        return f"--{flags.NAMES[needless[0]]} needs --roster" if needless else ""
    if config.join or config.has_discovery or config.initial_cluster:
        return "--roster cannot be combined with --initial-cluster, --join or discovery: drop one of them"
    return _url_mistake(config) or _size_mistake(config) or _restore_mistake(config)


def _is_pattern(config: Config) -> bool:
    return len(config.roster) == 1 and NUMBER in config.roster[0]


def _url_mistake(config: Config) -> str:
    if not _is_pattern(config) and any("{" in word for word in config.roster):
        return f"--roster is either a list of peer URLs, or one URL with {NUMBER} for the position"
    try:
        listed = urls(config)
    except (flags.UsageError, ValueError):
        return f'--roster "{",".join(config.roster)}" is no list of peer URLs: write scheme://host:port for each'
    if len(set(listed)) < len(listed):
        return "--roster names a URL twice: each position needs its own"
    own = config.initial_advertise_peer_urls
    if len(own) != 1 or own[0] not in listed:
        return f"--initial-advertise-peer-urls has to be one of the {len(listed)} URLs of --roster, such as {listed[0]}"
    return ""


def _size_mistake(config: Config) -> str:
    if _is_pattern(config) and not config.roster_size:
        return f"--roster with {NUMBER} needs --roster-size"
    if config.roster_size and not (is_url(config.roster_size) or config.roster_size.startswith("/")):
        return "--roster-size has to be the whole path of a file with the number, or the URL of a StatefulSet's scale"
    return ""


def _restore_mistake(config: Config) -> str:
    if not config.restore_at:
        return ""
    if not config.restore_from_backup:
        return "--restore-at needs --restore-from-backup"
    time, code = restore_point(config.restore_at)
    try:
        has_zone = datetime.fromisoformat(time).tzinfo is not None
    except ValueError:
        has_zone = False
    if not has_zone or not re.fullmatch(r"([0-9a-f-]{8,})?", code):
        return f'--restore-at "{config.restore_at}" needs a date, a time and a zone: write it like 2026-03-01T14:05:00Z'
    return ""
