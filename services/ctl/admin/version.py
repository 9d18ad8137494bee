"""`version`: print the version of this program and of the API that it uses."""

from importlib.metadata import PackageNotFoundError
from importlib.metadata import version as installed

from quorate.ctl.commands import PROGRAM, command
from quorate.ctl.output.printers import line
from quorate.ctl.settings import Settings
from quorate.wire.versions import API_VERSION


def own_version() -> str:
    """The installed version; "unknown" in a checkout that is not installed."""
    try:
        return installed("quorate")
    except PackageNotFoundError:
        return "unknown"


@command("")
def version(settings: Settings, words: tuple[str, ...]) -> None:
    """Print the version of quoratectl."""
    line(f"{PROGRAM} version: {own_version()}")
    line(f"API version: {API_VERSION}")
