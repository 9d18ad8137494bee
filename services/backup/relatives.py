"""The histories at a target that may be a cluster's past, and the one that it has to continue.

A cluster id does not name a cluster: a restore with another token or another list of members changes it. So a history
is also *related* by its members' peer URLs, and by descent. A restored cluster begins a history that names the ends of
its relatives, and *replaces* those that have not grown since. The order follows from the files, and no clock is asked.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from typing import NamedTuple

from quorate.backup.archive import Archive, BadBackupFile, cluster_of
from quorate.backup.pieces import Header
from quorate.node.settings.config import DEFAULT_PEER_URL


class Relative(NamedTuple):
    """A history and its newest piece."""

    name: str
    end: str  # the `Header.name` of that piece
    head: Header | BadBackupFile


def relatives(archive: Archive, cluster_id: int, urls: Set[str], restored_from: str = "") -> list[Relative]:
    """The histories with this cluster id, those that descend from one, and those with a member at one of the URLs."""
    found = []
    for name in archive.histories():
        try:
            head: Header | BadBackupFile | None = archive.head(name)
        except BadBackupFile as error:
            head = error
        is_related = cluster_of(name) == cluster_id or name == restored_from
        if isinstance(head, Header):
            is_related |= any(cluster_of(end) == cluster_id for end in head.predecessors)
            is_related |= not urls_of(head.peers).isdisjoint(urls - {DEFAULT_PEER_URL})  # every machine has that one
        if is_related and head is not None:
            found.append(Relative(name, head.name if isinstance(head, Header) else archive.end(name), head))
    return found


def unreplaced(found: list[Relative]) -> list[Relative]:
    heads = [each.head for each in found if isinstance(each.head, Header)]
    replaced = {end for head in heads if not head.began_empty for end in head.predecessors}
    return [each for each in found if each.end not in replaced]


def current(archive: Archive, found: list[Relative]) -> list[Relative]:
    """The relatives that hold data which no other one continues."""
    left = unreplaced([each for each in found if _has_begun(archive, each)])
    with_keys = [each for each in left if not (isinstance(each.head, Header) and is_blank(each.head))]
    return with_keys or left[:1]


def is_blank(head: Header) -> bool:
    """Whether a cluster was founded without data and never got a key. Its digest fits every database."""
    return head.began_empty and not head.position.record


def urls_of(peers: Iterable[Iterable[str]]) -> set[str]:
    return {url for urls in peers for url in urls}


def _has_begun(archive: Archive, relative: Relative) -> bool:
    """False for a history whose cluster ended before its first full backup was stored."""
    if not isinstance(relative.head, Header) or relative.head.had_base:
        return True
    return any(archive.full_bytes(relative.name, each) is not None for each in archive.segments(relative.name))
