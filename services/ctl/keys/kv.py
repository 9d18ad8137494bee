"""`put`, `get` and `del`."""

from quorate.client import methods
from quorate.ctl.commands import command
from quorate.ctl.failures import BAD_ARGUMENTS, Failure
from quorate.ctl.flags import Switch, number, text
from quorate.ctl.keys.kv_requests import delete_request, get_request, put_request
from quorate.ctl.output.simple import Simple
from quorate.ctl.settings import Settings


@command(
    "<key> <value>",
    text("--lease", default="0", help="lease ID (in hexadecimal) to attach to the key"),
    Switch("--prev-kv", help="return the previous key-value pair before modification"),
    Switch("--ignore-value", help="updates the key using its current value"),
    Switch("--ignore-lease", help="updates the key using its current lease"),
)
def put(
    settings: Settings, words: tuple[str, ...], lease: str, prev_kv: bool, ignore_value: bool, ignore_lease: bool
) -> None:
    """Store a key. Without a value on the command line it is read from standard input.

    Put `--` before a value that begins with a dash.
    """
    request = put_request(words, lease, prev_kv, ignore_value, ignore_lease)
    printer = settings.printer()
    printer.put(settings.call(methods.PUT, request))


@command(
    "<key> [range_end]",
    Switch("--prefix", help="Get keys with matching prefix"),
    Switch("--from-key", help="Get keys that are greater than or equal to the given key using byte compare"),
    number("--limit", help="Maximum number of results"),
    number("--rev", help="Specify the kv revision"),
    text("--order", help="Order of results; ASCEND or DESCEND (ASCEND by default)"),
    text("--sort-by", help="Sort target; CREATE, KEY, MODIFY, VALUE, or VERSION"),
    Switch("--keys-only", help="Get only the keys"),
    Switch("--count-only", help="Get only the count"),
    Switch("--print-value-only", help='Only write values when using the "simple" output format'),
    text("--consistency", default="l", help="Linearizable(l) or Serializable(s)"),
    number("--min-create-rev", help="Minimum create revision"),
    number("--max-create-rev", help="Maximum create revision"),
    number("--min-mod-rev", help="Minimum modification revision"),
    number("--max-mod-rev", help="Maximum modification revision"),
    Switch("--stream", help="Read a large range in pieces (etcd 3.7)"),
)
def get(settings: Settings, words: tuple[str, ...], print_value_only: bool, stream: bool, **flags: object) -> None:
    """Read a key or the range of keys [key, range_end)."""
    request = get_request(words, **flags)  # type: ignore[arg-type]
    printer = settings.printer()
    if stream:
        from quorate.ctl.keys.range_stream import collect

        answer = settings.run(lambda connection: collect(connection, request, settings.command_timeout))
    else:
        answer = settings.call(methods.RANGE, request)
    if request.count_only and settings.write_out != "fields":
        raise Failure("--count-only is only for `--write-out=fields`", BAD_ARGUMENTS)
    if print_value_only:
        if not printer.is_simple:
            raise Failure("print-value-only is only for `--write-out=simple`", BAD_ARGUMENTS)
        printer = Simple(settings.hex, values_only=True)
    printer.get(answer)


@command(
    "<key> [range_end]",
    Switch("--prefix", help="delete keys with matching prefix"),
    Switch("--from-key", help="delete keys that are greater than or equal to the given key using byte compare"),
    Switch("--prev-kv", help="return deleted key-value pairs"),
    Switch("--range", help="delete a range of keys without the warning"),
    name="del",
)
def delete(settings: Settings, words: tuple[str, ...], **flags: bool) -> None:
    """Remove a key or the range of keys [key, range_end)."""
    request = delete_request(words, **flags)
    printer = settings.printer()
    printer.delete(settings.call(methods.DELETE_RANGE, request))
