"""Import a running etcd into another cluster, including the changes made meanwhile.

The command can be interrupted at any point. Started again, it continues from its mark (`progress_mark`).
"""

from __future__ import annotations

import asyncio
import secrets
import signal
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

import click

from quorate.client import methods
from quorate.client.errors import CompactedError
from quorate.client.ranges import FROM_KEY
from quorate.ctl.failures import Failure
from quorate.ctl.files.backup import log_line
from quorate.ctl.importer import progress_mark, users_and_roles
from quorate.ctl.importer.keys import FIRST_KEY, KeyCopier
from quorate.ctl.importer.leases import LeaseCopier
from quorate.ctl.importer.progress_mark import Destination, Mark, Phase, Side, anew
from quorate.ctl.settings import Settings, prompt_password, sign_in
from quorate.proto import rpc_pb2 as rpc

REDRAW_S: Final = 0.2
PROGRESS_LINE_S: Final = 30.0


@dataclass(frozen=True, slots=True)
class ImportOptions:
    """The options of an import besides the two clusters."""

    follow: bool
    overwrite: bool
    users: bool
    passwords: Mapping[str, str | None]
    ask_passwords: bool
    keep_remaining: bool
    operations_max: int


class Import:
    """One run of an import, starting at the mark in the destination."""

    def __init__(self, source: Side, destination: Destination, options: ImportOptions) -> None:
        self._source = source
        self._destination = destination
        self._options = options
        self.keys = KeyCopier(source, destination, options.operations_max)
        self.ending = asyncio.Event()  # set: writes to the source have stopped, so finish the import

    async def run(self) -> None:
        """Run until the import is finished; Failure if one of the clusters rejects a request or does not answer."""
        await self._begin()
        showing = asyncio.create_task(_show_progress(self.keys))
        try:
            while not await self._import():
                mark = anew(self.keys.mark, await self.keys.head())
                await self._destination.write([], mark)
                log_line("the source has compacted what comes next, comparing all keys", revision=mark.revision)
        finally:
            showing.cancel()
            with suppress(asyncio.CancelledError):
                await showing

    async def _import(self) -> bool:
        """Run one attempt. Returns False if the source has compacted a revision that is needed."""
        try:
            if self.keys.mark.phase is Phase.COPYING:
                await self.keys.copy()
                log_line("copied all keys", keys=self.keys.mark.keys, revision=self.keys.mark.revision)
            await self._follow()
            await self._finish()
        except CompactedError:
            return False
        return True

    async def _begin(self) -> None:
        source, destination = self._source, self._destination
        seen = await source.call_with_retries(methods.RANGE, rpc.RangeRequest(key=progress_mark.KEY))
        if seen.kvs:
            raise Failure("the source is the destination of an import that has not ended")
        if self._options.users:
            for side in (source, destination):
                await users_and_roles.names(side)  # reject now, not at the end
        found = await destination.read()
        mark = await self._first(seen.header) if found is None else self._next(found, seen.header)
        await destination.write([], mark)
        if (await source.call_with_retries(methods.RANGE, rpc.RangeRequest(key=progress_mark.KEY))).kvs:
            await destination.remove_mark()
            raise Failure("source and destination are the same cluster")
        log_line("resuming" if found else "beginning", phase=mark.phase, revision=mark.revision, keys=mark.keys)

    async def _first(self, header: rpc.ResponseHeader) -> Mark:
        request = rpc.RangeRequest(key=FIRST_KEY, range_end=FROM_KEY, count_only=True)
        count = (await self._destination.call_with_retries(methods.RANGE, request)).count
        if count and not self._options.overwrite:
            keys = "1 key" if count == 1 else f"{count} keys"
            raise Failure(f"the destination has {keys}; --overwrite makes it equal to the source")
        run = secrets.token_hex(8)
        return Mark(run, header.cluster_id, Phase.COPYING, header.revision, compares=bool(count))

    def _next(self, found: Mark, header: rpc.ResponseHeader) -> Mark:
        if found.source != header.cluster_id:
            raise Failure(f"the destination is in the midst of an import from another cluster, {found.source:x}")
        mark = replace(found, run=secrets.token_hex(8))
        # Attached keys may have expired with their leases, and a source may have been restored.
        is_behind = mark.phase is Phase.FINISHING or mark.revision > header.revision
        return anew(mark, header.revision) if is_behind else mark

    async def _follow(self) -> None:
        if not self._options.follow:
            self.ending.set()
        loop = asyncio.get_running_loop()
        signals = () if self.ending.is_set() else (signal.SIGINT, signal.SIGTERM)

        before = {number: signal.getsignal(number) for number in signals}

        def restore() -> None:
            for number, handler in before.items():
                loop.remove_signal_handler(number)
                signal.signal(number, handler)

        def end() -> None:
            self.ending.set()
            restore()  # a second signal ends the command at once

        for number in signals:
            loop.add_signal_handler(number, end)
        if signals:
            log_line("following; stop writing to the source and then interrupt this command to finish")
        try:
            await self.keys.follow(self.ending)
        finally:
            restore()

    async def _finish(self) -> None:
        mark = replace(self.keys.mark, phase=Phase.FINISHING, part=0)
        await self._destination.write([], mark)
        options = self._options
        accounts = users_and_roles.Accounts()
        if options.users:
            passwords = dict(options.passwords)
            if options.ask_passwords:
                for name in await users_and_roles.names(self._source):
                    if name not in passwords:
                        passwords[name] = prompt_password(f"Password of {name}: ") or None
            accounts = await users_and_roles.copy_accounts(self._source, self._destination, passwords)
        leases = LeaseCopier(self._source, self._destination, options.operations_max, options.keep_remaining)
        await leases.attach()
        await self._destination.remove_mark()
        if accounts.without_password:
            log_line(
                "passwords cannot be read from a running cluster: nobody can sign in as these users before "
                "`quoratectl user passwd`",
                users=accounts.without_password,
            )
        if accounts.unknown:
            log_line("the file of passwords names users that the source does not have", users=accounts.unknown)
        log_line(
            "imported",
            revision=mark.revision,
            leases=len(leases.granted),
            users=accounts.users,
            roles=accounts.roles,
        )


async def run(source: Settings, destination: Settings, options: ImportOptions) -> None:
    """Sign in to both clusters and import; Failure if one of them rejects a request."""
    async with source.client() as reading, destination.client() as writing:
        await sign_in(reading.connection)
        await sign_in(writing.connection)
        await Import(Side("source", reading), Destination(writing), options).run()


async def _show_progress(keys: KeyCopier) -> None:
    """Show the progress until cancelled: as a bar on a terminal, otherwise as a line at intervals."""
    await (_show_bar(keys) if sys.stderr.isatty() else _log_progress(keys))


async def _log_progress(keys: KeyCopier) -> None:
    while True:
        await asyncio.sleep(PROGRESS_LINE_S)
        mark = keys.mark
        log_line("importing", phase=mark.phase, keys=mark.keys, left=keys.left, revision=mark.revision)


async def _show_bar(keys: KeyCopier) -> None:
    with click.progressbar(length=1, show_pos=True, file=sys.stderr) as bar:
        while True:
            mark = keys.mark
            bar.label = f"{mark.phase} revision {mark.revision}"
            bar.length = mark.keys + keys.left if mark.phase is Phase.COPYING else mark.keys
            bar.pos = mark.keys
            bar.render_progress()
            await asyncio.sleep(REDRAW_S)
