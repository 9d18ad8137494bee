"""Find the founding members of the cluster, add them to the settings as --initial-cluster, and start the supervisor.

A member that already has a log restarts from it and skips the discovery. With --join the members are those of a
running cluster (`joining`). With --restore-from-backup the member may get its data here (`restoring`). With --roster
it decides among all of these at each start (`roster`).
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

from quorate.consensus.log.segments import segment_paths
from quorate.consensus.members.membership import derive_member_id
from quorate.discovery import joining, promotion, records, registry, v2, v3
from quorate.discovery.registry import DiscoveryFailed, Registry
from quorate.discovery.roster import start
from quorate.node import launch, logs
from quorate.node.launcher import run_directory
from quorate.node.places import CONFIG_VARIABLE, RUN_LOCK_VARIABLE
from quorate.node.process.default_signals import accept_signals, end_on_signals
from quorate.node.settings import config as configuration
from quorate.node.settings.config import Config

log = logs.named("discovery")


def main() -> None:
    """Run the discovery and replace this process by the supervisor. Does not return."""
    path = Path(os.environ[CONFIG_VARIABLE])
    config = configuration.load(path)
    logs.start(config, "discovery")

    def leave() -> None:
        run_directory.unlink_from(Path(config.data_dir), config.run_path)
        run_directory.release(config.run_path, int(os.environ[RUN_LOCK_VARIABLE]))

    def stopped(number: int, _frame: object) -> None:
        leave()
        end_on_signals()
        signal.raise_signal(number)

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, stopped)
    accept_signals()
    if config.roster or config.join or not segment_paths(config.wal_path):
        try:
            settings = first_settings(config)
        except (DiscoveryFailed, OSError) as error:
            sentence = str(error)
            step = "joining" if config.join else "discovery" if config.has_discovery or config.roster else "the restore"
            log.fatal(f"{step} failed", error=sentence)
            sys.stderr.write(f"quorate: {sentence}\n")
            leave()
            sys.exit(launch.EXIT_ERROR)
        configuration.render(replace(config, **settings), path)
    if (config.join or config.roster) and joining.mark_of(config).exists():
        promotion.start()
    launch.exec_supervisor(dict(os.environ))


def first_settings(config: Config) -> dict[str, Any]:
    """The settings to change before the services start. DiscoveryFailed."""
    if config.roster:
        return start.settings(config)
    settings = {} if config.join else found(config)
    if config.restore_from_backup and not segment_paths(config.wal_path):
        from quorate.discovery import restoring  # storage is slow to import

        settings |= restoring.settings(replace(config, **settings))
    return joining.settings(config) if config.join else settings


def found(config: Config) -> dict[str, Any]:
    """The settings that replace the discovery flags; DiscoveryFailed if the cluster is not found."""
    if not config.has_discovery:
        return {}
    if config.discovery_srv:
        return {"initial_cluster": records.initial_cluster(config)}
    if config.initial_cluster_state == "existing":
        raise DiscoveryFailed("discovery URL should not be set when joining existing initial cluster")
    token = config.discovery or config.discovery_token
    if config.discovery:
        log.warn("v2 discovery is deprecated; use --discovery-endpoints and --discovery-token")
    try:
        return {"initial_cluster": asyncio.run(_joined(config, token)), "initial_cluster_token": token}
    except DiscoveryFailed as reason:
        raise DiscoveryFailed(f"failed to join discovery cluster ({reason})") from reason


async def _joined(config: Config, token: str) -> str:
    own = f"{derive_member_id(config.initial_advertise_peer_urls, token):x}"
    contents = ",".join(f"{config.name}={url}" for url in config.initial_advertise_peer_urls)
    if config.discovery:
        service: Registry = v2.V2Registry(config.discovery, config.discovery_proxy)
        return await registry.join(service, own, contents)
    async with v3.client(config) as client:
        return await registry.join(v3.V3Registry(client, token), own, contents)


if __name__ == "__main__":
    main()
