"""Show the progress of an import: as a bar on a terminal, otherwise as a line at intervals."""

from __future__ import annotations

import asyncio
import sys
from typing import Final

import click

from quorate.ctl.files.backup import say
from quorate.ctl.importer.keys import Keys
from quorate.ctl.importer.progress_mark import Phase

LOOK_S: Final = 0.2
TELL_S: Final = 30.0


async def show(keys: Keys) -> None:
    """Show the progress until cancelled."""
    await (_show_bar(keys) if sys.stderr.isatty() else _tell(keys))


async def _tell(keys: Keys) -> None:
    while True:
        await asyncio.sleep(TELL_S)
        mark = keys.mark
        say("importing", phase=mark.phase, keys=mark.keys, left=keys.left, revision=mark.revision)


async def _show_bar(keys: Keys) -> None:
    with click.progressbar(length=1, show_pos=True, file=sys.stderr) as bar:
        while True:
            mark = keys.mark
            bar.label = f"{mark.phase} revision {mark.revision}"
            bar.length = mark.keys + keys.left if mark.phase is Phase.COPYING else mark.keys
            bar.pos = mark.keys
            bar.render_progress()
            await asyncio.sleep(LOOK_S)
