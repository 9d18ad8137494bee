"""A progress bar on standard error, if that is a terminal."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import click

SHOW_CURSOR: Final = "\x1b[?25h"


@contextmanager
def progress_bar(label: str, total: int) -> Iterator[Callable[[int], None]]:
    """A function that advances the bar by a number of steps."""
    if not sys.stderr.isatty() or not total:
        yield lambda _steps: None
        return
    with click.progressbar(length=total, label=label, file=sys.stderr) as bar:

        def advance(steps: int) -> None:
            bar.update(steps)
            # click hides the cursor until the bar ends, but Ctrl-C ends the process at once.
            print(SHOW_CURSOR, end="", file=sys.stderr, flush=True)

        advance(0)
        yield advance
