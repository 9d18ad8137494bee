"""Starts the watch process: settings, log, endpoint, service."""

from __future__ import annotations

import quorate.node.process.lean_protobuf  # noqa: F401 - before protobuf is imported
from quorate.node import logs
from quorate.node.process import lifecycle
from quorate.node.settings.config import Config
from quorate.watch.service import WatchProcess
from quorate.wire import system
from quorate.wire.messages import Part
from quorate.wire.sockets import Address, Endpoint


def main(config: Config) -> None:
    """Serve until the process is asked to stop."""
    endpoint = Endpoint(config.run_path, Address(Part.WATCH))
    service = WatchProcess(endpoint, config, system.clock, logs.named("watch"))
    lifecycle.on_stop(service.stop)
    try:
        service.run()
    finally:
        endpoint.close()


if __name__ == "__main__":
    lifecycle.run("watch", main)
