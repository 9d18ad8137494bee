"""Creates the log and the membership of a member whose database is a restored backup.

The new log begins after index `len(members)` of term 1, as etcd's does after the entries that add the members. The log
alone is therefore not enough for other members: a member that starts without the restored data receives an image.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Final

from quorate.consensus.log.segments import DIRECTORY_MODE
from quorate.consensus.log.wal import Wal
from quorate.consensus.members.membership import Membership, Meta
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.start.bootstrap import check_names_and_urls, founders
from quorate.node.settings.config import Config

FIRST_TERM: Final = 1


def beginning(config: Config) -> Meta:
    """The initial metadata of the member in `config`; its log begins after `snapshot_index`.

    Raises the same OperatorErrors as founding a cluster.
    """
    check_names_and_urls(config)
    members = founders(config)
    founded = Membership.founded(list(members.values()))
    index = len(members)
    own = next(member.id for member in members.values() if member.name == config.name)
    return Meta(own, replace(founded, index=index), index, FIRST_TERM)


def write_log(directory: Path, meta: Meta) -> None:
    """Create the log's directory with all files needed to start; durable on return."""
    directory.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
    MetaFiles(directory).write(meta)
    Wal.create(directory, meta.membership.cluster_id, meta.member_id).close()
