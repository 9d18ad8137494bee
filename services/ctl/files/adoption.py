"""Takes over a data directory that `etcdutl snapshot restore` made, and keeps the original beside it.

The launcher replaces itself by `python -m quorate.ctl.files.adoption DATA_DIR COMMAND...` and passes on its locks.
Afterwards this process becomes COMMAND, which is the launcher again.
"""

from __future__ import annotations

import shutil
import sqlite3
import sys
from dataclasses import replace
from itertools import count
from pathlib import Path

import click

from quorate.backup.restore.directory import RestoreOptions, restore
from quorate.consensus.members.membership import Member, Membership, Meta
from quorate.consensus.start.new_cluster import FIRST_TERM
from quorate.node import logs
from quorate.node.launcher import etcd_data, exec_chain
from quorate.node.places import ADOPTION, ETCDS_MEMBER
from quorate.node.process.default_signals import end_on_signals
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from quorate.storage.backup.bbolt.reader import BboltError
from quorate.storage.db.schema import DamagedDatabase


def adopt(config: Config) -> Path:
    """Convert the directory. Returns the new place of the original. An interruption leaves a directory that starts."""
    cluster = etcd_data.restored_cluster(config)
    if cluster is None:
        raise click.ClickException("it has changed")
    members = [Member(one["id"], tuple(sorted(one["peerURLs"])), one.get("name", "")) for one in cluster.members]
    membership = replace(Membership.founded(members), cluster_id=cluster.cluster_id, index=len(members))
    meta = Meta(cluster.member_id, membership, len(members), FIRST_TERM)
    directory = Path(config.data_dir)
    shutil.rmtree(directory / ADOPTION, ignore_errors=True)
    draft = replace(config, data_dir=str(directory / ADOPTION))
    restore(config.database_path, draft, RestoreOptions(skip_hash_check=True), meta)
    names = (directory / (f"{ETCDS_MEMBER}.{number}" if number else ETCDS_MEMBER) for number in count())
    original = config.member_path.rename(next(name for name in names if not name.exists()))
    etcd_data.complete_adoption(directory)
    return original


def main() -> None:
    end_on_signals()
    config = Config(data_dir=sys.argv[1])
    logs.start(config, "node")
    try:
        original = adopt(config)
    except (click.ClickException, OperatorError, DamagedDatabase, BboltError, sqlite3.DatabaseError, OSError) as error:
        sys.exit(f"quorate: cannot take over {config.data_dir} (--data-dir), which etcdutl restored: {error}")
    logs.named().info("took over a directory that etcdutl restored", original=str(original))
    exec_chain.exec_launcher(sys.argv[2:])


if __name__ == "__main__":
    main()
