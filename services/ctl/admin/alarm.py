"""`alarm`: list and disarm."""

from typing import Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.ctl.commands import CommandGroup, exactly
from quorate.ctl.settings import Settings
from quorate.proto import rpc_pb2 as rpc

alarm: Final = CommandGroup("alarm", help="Alarm related commands.")


@alarm.subcommand("", name="list", takes=exactly(0, "alarm list command accepts no arguments"))
def list_(settings: Settings, words: tuple[str, ...]) -> None:
    """List all alarms."""
    printer = settings.printer()
    printer.alarms(settings.call(methods.ALARM, rpc.AlarmRequest()))


@alarm.subcommand("", takes=exactly(0, "alarm disarm command accepts no arguments"))
def disarm(settings: Settings, words: tuple[str, ...]) -> None:
    """Disarm all alarms."""
    printer = settings.printer()
    printer.alarms(settings.run(_disarm_all))


async def _disarm_all(connection: Connection) -> rpc.AlarmResponse:
    disarmed = rpc.AlarmResponse()
    for found in (await connection.call(methods.ALARM, rpc.AlarmRequest())).alarms:
        request = rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE, memberID=found.memberID, alarm=found.alarm)
        disarmed.alarms.extend((await connection.call(methods.ALARM, request)).alarms)
    return disarmed
