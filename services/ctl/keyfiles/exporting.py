"""`export`: the keys below a prefix as a file that `import` reads."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from io import TextIOWrapper
from pathlib import Path
from typing import TextIO

from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.ctl.commands import command, exactly
from quorate.ctl.failures import BAD_FEATURE, Failure
from quorate.ctl.flags import rev_and_at, text
from quorate.ctl.keyfiles import stored
from quorate.ctl.output.progress import progress_bar
from quorate.ctl.output.whole_files import replace_file
from quorate.ctl.settings import LISTING_S, Settings
from quorate.keyfiles.writing import WRITERS, JsonWriter


@command(
    "<prefix>",
    text("-o", "--output", help="file to write; it appears when it is whole [standard output]"),
    *rev_and_at("the keys as of this revision"),
    takes=exactly(1, "export command needs one prefix; '' stands for all keys"),
)
def export(settings: Settings, words: tuple[str, ...], output: str, rev: int) -> None:
    """Write the keys below a prefix as JSON, or as YAML with `-w yaml` or a file named *.yaml.

    All keys are of one revision. An export that fails writes nothing.

    \b
    quoratectl export /app/ -o app.yaml
    quoratectl export '' --at 10m > everything.json
    """
    if settings.write_out not in ("simple", *WRITERS):
        raise Failure(f"{settings.write_out} is no output format of this command: use json or yaml", BAD_FEATURE)
    kind = WRITERS.get(settings.write_out) or WRITERS.get(Path(output).suffix[1:].lower(), JsonWriter)
    prefix, wanted = os.fsencode(words[0]), max(0, rev)
    settings = replace(settings, command_timeout=settings.command_timeout or LISTING_S)

    async def write(connection: Connection) -> tuple[int, int]:
        total, revision = await stored.count(connection, prefix, wanted)
        with _whole(output) as stream, progress_bar("Exporting", total) as advance:
            writer = kind(stream)
            async for pairs in stored.below(connection, prefix, revision):
                for pair in pairs:
                    writer.add(pair)
                advance(len(pairs))
            writer.end(prefix, revision)
        return total, revision

    total, revision = settings.run(write)
    print(f"Keys exported: {total}, at revision {revision}.", file=sys.stderr)


@contextmanager
def _whole(output: str) -> Iterator[TextIO]:
    """A file whose content goes to the output if the block ends well. It has no name, so a kill leaves nothing."""
    target = Path(output)
    is_stream = output in ("", "-") or output.startswith(("/dev/", "/proc/")) or target.is_fifo()
    try:
        directory = None if is_stream else target.resolve().parent
        with tempfile.TemporaryFile(dir=directory) as draft, TextIOWrapper(draft, "utf-8", newline="") as text_stream:
            yield text_stream
            text_stream.flush()
            draft.seek(0)
            if output in ("", "-"):
                shutil.copyfileobj(draft, sys.stdout.buffer)
                sys.stdout.flush()
            elif is_stream:
                with target.open("ab") as stream:
                    shutil.copyfileobj(draft, stream)
            else:
                replace_file(target, draft)
    except EtcdError:  # some are an OSError too
        raise
    except BrokenPipeError:
        raise Failure("") from None
    except OSError as error:
        raise Failure(f"write {output or 'the export'}: {(error.strerror or str(error)).lower()}") from None
