"""The storage process as a list of its parts."""

from __future__ import annotations

import gc
import sqlite3
import sys
from pathlib import Path

import quorate.node.process.lean_protobuf  # noqa: F401 - before protobuf is imported
from quorate.node import logs
from quorate.node.clock import Clock
from quorate.node.disk import quarantine
from quorate.node.logs import Log
from quorate.node.problem_log import ProblemLog
from quorate.node.process import lifecycle, memory, scoreboard
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from quorate.storage.db import schema, snapshot
from quorate.storage.db.database import DiskFull, detect_full_disk
from quorate.storage.db.schema import DamagedDatabase, WrongFormat, means_damage
from quorate.storage.machine.state import State
from quorate.storage.service import StorageService
from quorate.wire import system
from quorate.wire.messages import Part
from quorate.wire.sockets import Address, Endpoint

FULL_DISK_S = 1.0  # pause between two attempts to open the database
SWITCH_INTERVAL_S = 0.0005  # bounds how long a reader thread keeps the loop waiting


def main(config: Config) -> None:
    """Serve until the process is asked to stop.

    A damaged database is moved to the quarantine and replaced by an empty one. Its content is restored from the log or
    from another member.
    """
    if warning := schema.reset_bug_warning():
        logs.named("storage").warn(warning)
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    received: Path | None = None
    damage = ""
    while True:
        gc.unfreeze()
        gc.collect()  # frees the index of the previous database
        if received is not None:
            snapshot.install(received, config.database_path)
        is_anew, damage = bool(damage), ""
        try:
            received = serve(config, is_anew=is_anew)
        except snapshot.BadSnapshot as error:
            received = None
            logs.named("storage").error("an image is damaged; another one is needed", damage=str(error))
            continue
        except WrongFormat as error:
            raise OperatorError(str(error)) from error
        except DamagedDatabase as error:
            damage = str(error)
        except sqlite3.DatabaseError as error:
            if not means_damage(error):
                raise
            damage = f"the database {config.database_path} is damaged: {error}"
        if damage:
            received = None
            set_aside(config.database_path, damage)
        elif received is None:
            return


def set_aside(database: Path, damage: str) -> None:
    """Move a damaged database that nobody has open to the quarantine."""
    place = quarantine.move_aside(database.parent, [Path(f"{database}{suffix}") for suffix in ("", "-wal", "-shm")])
    logs.named("storage").error(
        "the database is damaged; it is made anew from the log or from another member",
        damage=damage,
        quarantine=str(place),
    )


def serve(config: Config, *, is_anew: bool) -> Path | None:
    """Open everything and serve. Returns the path of a snapshot if serving ended in order to install that snapshot.

    `is_anew` is true when the database replaces a damaged one.
    """
    clock = system.clock
    log = logs.named("storage")
    state = opened(config, clock, log)
    log.info("opened the database", keys=len(state.store.index.live), revision=state.store.revision)
    endpoint = Endpoint(config.run_path, Address(Part.STORAGE))
    service = StorageService(state, endpoint, config, clock, log, is_anew=is_anew)
    lifecycle.on_stop(service.stop)
    memory.release()
    try:
        service.run()
    finally:
        service.close()
        endpoint.close()
        close(state)
    return service.snapshots.to_install


def opened(config: Config, clock: Clock, log: Log) -> State:
    """Open the state. While the disk has no room for the files that SQLite creates beside the database, retry."""
    full_disk = ProblemLog(log, "")
    while True:
        now = clock.monotonic()
        try:
            with detect_full_disk(config.database_path):
                state = State.open(config, now)
        except DiskFull as finding:
            full_disk.report(now, str(finding))
            scoreboard.beat()
            system.clock.sleep(FULL_DISK_S)
            continue
        if full_disk.is_active:
            log.warn("there is room to open the database")
        return state


def close(state: State) -> None:
    """Close the state, even if its database can no longer be read."""
    try:
        state.close()
    except sqlite3.DatabaseError as error:
        logs.named("storage").warn("cannot close the database in order", error=str(error))


if __name__ == "__main__":
    lifecycle.run("storage", main)
