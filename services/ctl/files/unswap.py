"""`quorateutl unswap`: gives a converted member back to etcd."""

from __future__ import annotations

import click

from quorate.ctl.commands import FileCommand
from quorate.node.launcher import ownership
from quorate.node.settings.config import Config


@click.command(cls=FileCommand, name="unswap", short_help="Put back the files of etcd that a member has converted.")
@click.option("--data-dir", required=True, help="The data directory of the stopped member.")
@click.option("--wal-dir", default="", help="The member's --wal-dir.")
def unswap(data_dir: str, wal_dir: str) -> None:
    """Put back the files of etcd. Refused once the member has taken part in an election under Quorate."""
    from quorate.consensus.log.segments import DirectoryInUse  # consensus is slow to import
    from quorate.consensus.log.wal import NoSpace
    from quorate.consensus.log.wal_format import DamagedLog
    from quorate.swap import undo
    from quorate.swap.refusal import Refused

    config = Config(data_dir=data_dir, wal_dir=wal_dir)
    try:
        with ownership.acquire(config, create=False):
            undo.revert(config)
    except ownership.InUse as error:
        raise click.ClickException(f"{error}: stop it first") from error
    except (Refused, DamagedLog, DirectoryInUse, NoSpace, OSError) as error:
        raise click.ClickException(f"cannot give {data_dir} back to etcd, because {error}") from error
    click.echo(f"{data_dir} holds the files of etcd; start etcd on it")
