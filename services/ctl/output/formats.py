"""The printer of each output format. It is imported only when its format is selected."""

from __future__ import annotations

from quorate.ctl.failures import BAD_FEATURE, Failure
from quorate.ctl.output.printers import Printer, Protobuf


def choose(name: str, hex_wanted: bool) -> Printer:
    """The printer of a format; Failure for an unknown format."""
    match name:
        case "simple":
            from quorate.ctl.output.simple import Simple

            return Simple(hex_wanted)
        case "json":
            from quorate.ctl.output.go_json import Json

            return Json(hex_wanted)
        case "fields":
            from quorate.ctl.output.fields import Fields

            return Fields(hex_wanted)
        case "table":
            from quorate.ctl.output.table import Table

            return Table()
        case "protobuf":
            return Protobuf()
        case _:
            raise Failure("unsupported output format", BAD_FEATURE)
