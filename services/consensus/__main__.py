"""PROCESS consensus: settings, log, core, peers, local sockets. `python -m quorate.consensus`."""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import socket
import ssl
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import quorate.node.process.lean_protobuf  # noqa: F401 - before protobuf is imported
from quorate.consensus.cluster.handover import successor, transfer_leadership
from quorate.consensus.log.wal import SEGMENT_BYTES, NoSpace
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.loop.driver import Driver
from quorate.consensus.member import Host, LocalMember
from quorate.consensus.members.membership import Membership, known_membership
from quorate.consensus.metrics import ConsensusMetrics
from quorate.consensus.peers.connections import Contexts, listen
from quorate.consensus.peers.handshake import REMOVED_TEXT
from quorate.consensus.peers.port import ClientCalls, Handlers, PeerPort
from quorate.consensus.peers.snapshot_transfer import SnapshotReceiver
from quorate.consensus.peers.traffic import RoundTrips, traffic_json
from quorate.consensus.peers.transport import ABSENT_RETRY_S, Peers, PeerSettings
from quorate.consensus.raft.messages import NOBODY, InstallSnapshot
from quorate.consensus.recovery.lost_log import PROBLEM as LOST_LOG
from quorate.consensus.recovery.lost_log import Hooks, StopRequested
from quorate.consensus.recovery.replacement import ReplacementClaim, claim_sender
from quorate.consensus.recovery.stand_in import StandIn
from quorate.consensus.start import bootstrap, member_list, opening
from quorate.consensus.start.bootstrap import Start
from quorate.consensus.start.new_cluster import TERMS_APART_MAX
from quorate.node import logs
from quorate.node.places import CALLS_SOCKET, SEGMENT_VARIABLE
from quorate.node.process import lifecycle, memory, scoreboard
from quorate.node.process.lifecycle import OperatorError, StartAgain
from quorate.node.settings import flags
from quorate.node.settings.config import Config
from quorate.node.tls import contexts, policy
from quorate.node.tls.policy import TlsSettings
from quorate.wire import system
from quorate.wire.messages import Part
from quorate.wire.sockets import Address, Endpoint

if TYPE_CHECKING:
    from quorate.node.tls.expiry import Expiry

log = logs.named()

ALPN: Final = ["http/1.1", "h2"]  # members offer no protocol, gRPC clients only h2
REMOVED_GRACE_S: Final = 1.0  # etcd stops a removed member one second later
LISTEN_S: Final = 2 * ABSENT_RETRY_S  # before a sole voter elects itself, others may reveal another history
BACKLOG_S: Final = 0.05  # to read the hellos that arrived while the log was opened


class ConsensusProcess:
    """The member, its connections with peers, and its metrics."""

    def __init__(
        self,
        config: Config,
        start: Start,
        endpoint: Endpoint,
        settings: PeerSettings,
        listeners: list[tuple[socket.socket, bool]],
        expiry: Expiry | None,
    ) -> None:
        self._loop = loop = asyncio.get_running_loop()
        self._expiry = expiry
        self.removed = asyncio.Event()  # from the cluster
        known = known_membership(start.meta.membership, start.wal.recovered, start.wal.last_index)
        started = {member.id for member in known.members.values() if member.client_urls}
        self._peers = Peers(loop, settings, known, started, lambda: self.member.driver, self.removed.set)
        self.round_trips = RoundTrips(self._peers)
        host = Host(self.removed.set, self._read_metrics, self._traffic, scoreboard.delivered())
        rng = random.Random(start.meta.member_id ^ system.clock.time_ns())  # noqa: S311 - no secret
        self.member: LocalMember = LocalMember(config, start, endpoint, self._peers, host, rng)
        self._receiver = SnapshotReceiver(loop, config.database_path.parent, self._install)
        clients = ClientCalls(config.run_path / CALLS_SOCKET)
        handlers = Handlers(
            self.member.inquiries.answer, self.member.replacing.answer, self._receiver.receive, clients.serve
        )
        self._port = PeerPort(loop, settings, self._peers, self.member.driver, handlers, listeners)

    def close(self) -> None:
        """Stop the driver and close all connections with peers."""
        self.member.driver.stop()
        for part in (self.member.driver.snapshots, self._receiver, self._port, self._peers):
            part.close()

    def _install(self, message: InstallSnapshot, membership: Membership) -> None:
        self.member.driver.install_snapshot(message, membership)
        self.member.driver.turn()

    def _traffic(self) -> str:
        driver = self.member.driver
        return traffic_json(self._peers, self.round_trips, driver.intake.received_appends, driver.wal.syncs)

    def _read_metrics(self) -> bytes:
        return ConsensusMetrics(self.member, self._peers, self._receiver, self.round_trips, self._expiry).render()


async def main(config: Config) -> None:
    """Run the process from start to end."""
    loop = asyncio.get_running_loop()
    stop = lifecycle.stop_event()
    files = policy.peer_side(config)
    server_context, client_context = peer_contexts(files)
    expiry = expiry_of(files)
    listeners = [
        (one, is_encrypted(url, server_context))
        for url in config.listen_peer_urls
        for one in listen(url, config.socket_reuse_port)
    ]
    dialled_at = loop.time() + LISTEN_S
    start = await open_log(config, client_context, stop)
    if start is None:
        return
    bootstrap.prepare_directory(config.database_path.parent)
    config.run_path.mkdir(mode=0o700, parents=True, exist_ok=True)
    endpoint = Endpoint(config.run_path, Address(Part.CONSENSUS))
    settings = peer_settings(config, start, files, server_context, client_context)
    process = ConsensusProcess(config, start, endpoint, settings, listeners, expiry)
    driver = process.member.driver
    driver.start(config.api_workers, hasten=False)
    if start.is_new or config.initial_election_tick_advance:
        loop.call_at(max(dialled_at, loop.time() + BACKLOG_S), driver.hasten)
    memory.release()
    watching = [loop.create_task(process.round_trips.watch())]
    if expiry is not None:
        watching.append(loop.create_task(expiry.watch()))
    try:
        await ended(driver, stop, process.removed)
    except DamagedLog as damage:
        raise StartAgain(f"{damage}; starting again to recover from the others") from damage
    except NoSpace as reason:
        raise StartAgain(str(reason)) from reason
    finally:
        for task in watching:
            task.cancel()
        process.close()
        endpoint.close()
    start.wal.close()


async def open_log(config: Config, client_context: Contexts, stop: asyncio.Event) -> Start | None:
    """Open or create the log on disk. Returns None if the process was asked to stop meanwhile."""
    segment_bytes = int(os.environ.get(SEGMENT_VARIABLE, SEGMENT_BYTES))
    fetch = member_list.fetch_members(client_context)
    loop = asyncio.get_running_loop()
    stand_in = StandIn(loop, config.run_path, config.api_workers, LOST_LOG)

    def on_wait(claim: ReplacementClaim) -> None:
        loop.call_soon_threadsafe(stand_in.begin, claim.cluster_id, claim.lost_id)

    hooks = Hooks(claim_sender(client_context), stop.is_set, on_wait)
    terms = random.randint(1, TERMS_APART_MAX)  # noqa: S311 - no secret
    try:
        return await asyncio.to_thread(opening.open_log, config, fetch, segment_bytes, hooks, terms)
    except StopRequested:
        return None
    finally:
        stand_in.end()


async def ended(driver: Driver, stop: asyncio.Event, removed: asyncio.Event) -> None:
    """Return when the process was asked to stop and no longer leads. Raises the error that made it fail."""
    waiting: list[asyncio.Future[Any]] = [asyncio.ensure_future(event.wait()) for event in (stop, removed)]
    try:
        await asyncio.wait([driver.failure, *waiting], return_when=asyncio.FIRST_COMPLETED)
        if driver.failure.done():
            driver.failure.result()
        if removed.is_set():
            log.warn(REMOVED_TEXT, local_member_id=f"{driver.member_id:x}")
            await asyncio.sleep(REMOVED_GRACE_S)
            raise OperatorError(REMOVED_TEXT)
        await resign(driver)
    finally:
        for task in waiting:
            task.cancel()


async def resign(driver: Driver) -> None:
    """If this member leads, transfer the leadership to another voter. Wait at most two election timeouts for it."""
    core = driver.core
    if not transfer_leadership(driver.replica, successor(driver.replica)):
        return
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(2 * driver.times.election_s):
            while core.leader_id in (driver.member_id, NOBODY):
                driver.roles.changed.clear()
                await driver.roles.changed.wait()
    log.info("leadership transfer finished", leader=f"{core.leader_id:x}")


def expiry_of(files: TlsSettings) -> Expiry | None:
    """Metrics on the expiry of the peer certificates; None without certificates, to avoid loading the libraries."""
    if not files.enabled:
        return None
    from quorate.node.tls.expiry import Expiry

    return Expiry("peer", files)


def is_encrypted(url: str, context: ssl.SSLContext | None) -> bool:
    """True if the peer url is served with TLS. OperatorError if TLS is required and there are no certificates."""
    if not flags.is_encrypted(url):
        return False
    if context is None:
        address = url.partition("://")[2]
        raise OperatorError(f"cannot listen on TLS for {address}: KeyFile and CertFile are not presented")
    return True


def peer_settings(
    config: Config, start: Start, files: TlsSettings, server_context: ssl.SSLContext | None, client_context: Contexts
) -> PeerSettings:
    """The settings for connections with other members."""
    return PeerSettings(
        start.meta.member_id,
        dial_timeout_s=1.0 + config.election_timeout / 1000,
        silence_ms=max(config.raft_read_timeout, config.raft_write_timeout),
        server_context=server_context,
        client_context=client_context,
        verify_peer=partial(policy.check_peer, files),
        local_host=config.member_local_host,
    )


def peer_contexts(files: TlsSettings) -> tuple[ssl.SSLContext | None, Contexts]:
    """The TLS contexts of the peer port (None without certificates) and of outgoing connections."""
    dialling = contexts.DialContexts(files).context
    if not files.enabled:
        return None, dialling
    try:
        dialling()
        return contexts.server_context(files, ALPN), dialling
    except (OSError, ValueError) as error:
        raise OperatorError(f"cannot use the peer certificates: {error}") from error


if __name__ == "__main__":
    lifecycle.run("consensus", main)
