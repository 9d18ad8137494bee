"""`version`: print the version of this program and of the API that it uses."""

from quorate.ctl.commands import PROGRAM, command
from quorate.ctl.output.printers import line
from quorate.ctl.settings import Settings
from quorate.ctl.version_text import version_text


@command("")
def version(settings: Settings, words: tuple[str, ...]) -> None:
    """Print the version of quoratectl."""
    line(version_text(PROGRAM, "etcdctl"))
