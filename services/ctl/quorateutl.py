"""`quorateutl`: the commands that work on files, and the import from another cluster."""

from __future__ import annotations

import click

from quorate.ctl.completion import offline_completion
from quorate.ctl.file_commands import FileGroup, help_command
from quorate.ctl.files.backup import hashkv, snapshot, version
from quorate.ctl.files.certificates import cert
from quorate.ctl.files.offline import defrag, migrate
from quorate.ctl.importer.command import import_command


@click.group(cls=FileGroup)
def main() -> None:
    """Administrative commands that work on files, and the way from another cluster into this one."""


main.add_command(cert)
main.add_command(offline_completion)
main.add_command(defrag)
main.add_command(hashkv)
main.add_command(help_command)
main.add_command(import_command)
main.add_command(migrate)
main.add_command(snapshot)
main.add_command(version)

if __name__ == "__main__":
    main()
