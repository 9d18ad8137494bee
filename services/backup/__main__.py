"""PROCESS backup. The main thread only reads the database's marks, so it never waits for the target."""

from __future__ import annotations

import os
from concurrent.futures import wait
from dataclasses import replace
from functools import partial
from random import Random
from threading import Event
from typing import Any, Final

import quorate.node.process.lean_protobuf  # noqa: F401 - before protobuf is imported
from quorate.backup import api_link, catalog
from quorate.backup.archive import Archive, full_name
from quorate.backup.jobs import in_background
from quorate.backup.shipping.observer import CONFIRM_S, Observer
from quorate.backup.shipping.shipper import BackupRefused, Shipper, Surroundings
from quorate.backup.shipping.verifier import Verifier
from quorate.node.backup_state import BackupState
from quorate.node.process import lifecycle, scoreboard
from quorate.node.settings.config import Config
from quorate.storage.backup.sender import NICENESS
from quorate.wire import system

TURN_S: Final = 0.1  # the resolution of times in the backup
TURN_S_MAX: Final = 0.5
REST_SHARE: Final = 10  # the pause after a turn is at least this many times its processor time
BEGIN_S: Final = 30.0  # of a requested full backup
FINISH_S: Final = 3.0  # for the last piece; supervisor waits five


def main(config: Config) -> None:
    os.nice(NICENESS)
    stop = Event()
    lifecycle.on_stop(stop.set)
    try:
        archive = Archive.of(config)
    except ValueError as error:  # the key file has changed since the node's start
        BackupState(problem=str(error)).save(config.run_path)
        raise lifecycle.StartAgain(str(error)) from error
    around = Surroundings(partial(api_link.confirm, config.run_path), Random())  # noqa: S311 - no secret
    shipper = Shipper(config, archive, around)
    verifier = Verifier(config, archive, shipper)
    commands: api_link.Commands = {
        "list": partial(listed, archive),
        "now": partial(made, shipper),
        "verify": verifier.verify,
    }
    shipping = in_background(partial(ship, shipper, stop))
    confirming = in_background(partial(confirm, shipper.observer, stop))
    serving = in_background(partial(api_link.serve, config.run_path, commands))
    saved = BackupState()
    while not stop.wait(TURN_S):
        scoreboard.beat()
        if (state := replace(shipper.report())).differs_from(saved):
            state.save(config.run_path)
            saved = state
        verifier.maybe_start()
        for job in (shipping, confirming, serving):
            if job.done():
                job.result()
    shipper.observer.close()
    wait([shipping], FINISH_S)


def confirm(observer: Observer, stop: Event) -> None:
    while not stop.wait(TURN_S if observer.confirm() is None else CONFIRM_S):
        pass


def ship(shipper: Shipper, stop: Event) -> None:
    pause_s = 0.0
    while not stop.wait(pause_s):
        began_s = system.clock.thread_time()
        shipper.turn()
        spent_s = system.clock.thread_time() - began_s
        pause_s = min(TURN_S_MAX, 0.0 if shipper.is_behind else max(TURN_S, REST_SHARE * spent_s))
    system.clock.sleep(TURN_S)  # storage commits its last rows
    shipper.finish()


def listed(archive: Archive) -> dict[str, Any]:
    return {"histories": [history.described() for history in catalog.histories(archive, {})]}


def made(shipper: Shipper) -> dict[str, Any]:
    future = shipper.request_full()
    if not wait([future], BEGIN_S).done and future.cancel():
        reasons = "another one is running, the target does not answer, or this member reaches no majority"
        raise BackupRefused(f"the full backup did not begin within {BEGIN_S:g} s: {reasons}")
    first = future.result()
    return {**catalog.state_of(first), "file": full_name(first.history, first.segment)}


if __name__ == "__main__":
    lifecycle.run("backup", main)
