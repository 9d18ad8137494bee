"""`put`, `get` and `del`. Modules that only some calls need are imported late."""

import os
import sys
from typing import Final, cast

from quorate.ctl import direct, go_text
from quorate.ctl.commands import command
from quorate.ctl.failures import BAD_ARGUMENTS, Failure, bad_arguments
from quorate.ctl.flags import Switch, number, text
from quorate.ctl.settings import Settings

PAIRS_FIELD: Final = 2  # of a RangeResponse
KEY_FIELD: Final = 1  # of a KeyValue
VALUE_FIELD: Final = 5


def warn_of_rest(words: tuple[str, ...]) -> None:
    """Name the words behind the first two. etcdctl ignores them silently."""
    if rest := " ".join(words[2:]):
        print(f"Warning: ignoring {rest!r}; put quotes around a key or value with spaces.", file=sys.stderr)


def put_fields(words: tuple[str, ...], lease: str, ignore_value: bool) -> tuple[bytes, bytes, int]:
    """Key, value and lease of a put. The value is read from standard input if it is not among the words."""
    if not words:
        raise bad_arguments("put command needs 1 argument and input from stdin or 2 arguments")
    if ignore_value and len(words) > 1:
        raise bad_arguments("put command needs only 1 argument when 'ignore-value' is set")
    try:
        lease_id = go_text.parse_int(lease, 16)
    except ValueError as error:
        raise bad_arguments(f"bad lease ID ({error}), expecting ID in Hex") from None
    warn_of_rest(words)
    value = b""
    if not ignore_value:
        value = os.fsencode(words[1]) if len(words) > 1 else sys.stdin.buffer.read()
        if not value and len(words) == 1:  # the command before the pipe failed; an empty value is written as ""
            raise bad_arguments("put command needs 1 argument and input from stdin or 2 arguments")
    return os.fsencode(words[0]), value, lease_id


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
    key, value, lease_id = put_fields(words, lease, ignore_value)
    if not prev_kv:
        plain = direct.message({1: key, 2: value, 3: lease_id, 5: ignore_value, 6: ignore_lease})
        if direct.call(settings, "/etcdserverpb.KV/Put", plain) is not None:
            print("OK", flush=True)
            return
    from quorate.client import methods
    from quorate.proto.rpc_pb2 import PutRequest

    request = PutRequest(
        key=key, value=value, lease=lease_id, prev_kv=prev_kv, ignore_value=ignore_value, ignore_lease=ignore_lease
    )
    printer = settings.printer()
    printer.put(settings.run(lambda client: client.call(methods.PUT, request)))


def plain_range(
    words: tuple[str, ...], prefix: bool, limit: int, rev: int, keys_only: bool, consistency: str, **others: object
) -> bytes | None:
    """Encode a get with usual flags. None for others and for mistakes, which `get_request` handles."""
    if any(others.values()) or not 1 <= len(words) <= 2 - prefix or consistency not in ("l", "s"):
        return None
    key, range_end = os.fsencode(words[0]), os.fsencode(words[-1]) if len(words) > 1 else b""
    if prefix:
        stripped = key.rstrip(b"\xff")  # as `client.ranges.prefix_range`, whose package takes long to import
        key, range_end = key or b"\0", stripped[:-1] + bytes((stripped[-1] + 1,)) if stripped else b"\0"
    return direct.message({1: key, 2: range_end, 3: max(limit, 0), 4: max(rev, 0), 7: consistency == "s", 8: keys_only})


def print_pairs(answer: bytes, hex_wanted: bool, values_only: bool) -> None:
    """Print the pairs of an encoded RangeResponse as `output.simple` does."""
    shown = go_text.shown_as(hex_wanted)
    for field, pair in direct.fields(answer):
        if field == PAIRS_FIELD and isinstance(pair, bytes):
            parts = dict(direct.fields(pair))
            for part in (VALUE_FIELD,) if values_only else (KEY_FIELD, VALUE_FIELD):
                sys.stdout.buffer.write(shown(cast("bytes", parts.get(part, b""))) + b"\n")
    sys.stdout.buffer.flush()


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
    plain = None if stream or settings.max_recv_bytes else plain_range(words, **flags)  # type: ignore[arg-type]
    if plain is not None:
        found = direct.call(settings, "/etcdserverpb.KV/Range", plain)
        if found is not None:
            print_pairs(found, settings.hex, print_value_only)
            return
    from quorate.client import methods
    from quorate.ctl.keys.kv_requests import get_request

    request = get_request(words, **flags)  # type: ignore[arg-type]
    printer = settings.printer()
    if stream:
        from quorate.ctl.keys.range_stream import collect

        answer = settings.run(lambda client: collect(client, request, settings.command_timeout))
    else:
        answer = settings.run(lambda client: client.call(methods.RANGE, request))
    if request.count_only and settings.write_out != "fields":
        raise Failure("--count-only is only for `--write-out=fields`", BAD_ARGUMENTS)
    if print_value_only:
        if not printer.is_simple:
            raise Failure("print-value-only is only for `--write-out=simple`", BAD_ARGUMENTS)
        from quorate.ctl.output.simple import Simple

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
    from quorate.client import methods
    from quorate.ctl.keys.kv_requests import delete_request

    request = delete_request(words, **flags)
    printer = settings.printer()
    printer.delete(settings.run(lambda client: client.call(methods.DELETE_RANGE, request)))
