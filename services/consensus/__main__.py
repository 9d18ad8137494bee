"""PROCESS consensus: settings, log, core, peers, local sockets. `python -m quorate.consensus`."""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import ssl
from collections.abc import Callable
from functools import cache, partial
from typing import TYPE_CHECKING, Any, Final

import quorate.node.process.lean_protobuf  # noqa: F401 - before protobuf is imported
from quorate.consensus.cluster.handover import hand_over, successor
from quorate.consensus.log.wal import SEGMENT_BYTES, NoSpace
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.loop.driver import Driver
from quorate.consensus.member import Host, LocalMember
from quorate.consensus.members.known_members import known_membership
from quorate.consensus.members.membership import Membership
from quorate.consensus.peers.connections import Contexts, listen
from quorate.consensus.peers.handshake import REMOVED_TEXT
from quorate.consensus.peers.port import ClientCalls, Handlers, PeerPort
from quorate.consensus.peers.snapshot_transfer import SnapshotReceiver
from quorate.consensus.peers.traffic import RoundTrips, traffic_json
from quorate.consensus.peers.transport import Peers, PeerSettings
from quorate.consensus.raft.messages import NOBODY, InstallSnapshot
from quorate.consensus.recovery.lost_log import AILMENT as LOST_LOG
from quorate.consensus.recovery.lost_log import Help, Stopped
from quorate.consensus.recovery.replacement import Claim, asking
from quorate.consensus.recovery.stand_in import StandIn
from quorate.consensus.start import bootstrap, member_list
from quorate.consensus.start.bootstrap import Start
from quorate.consensus.start.new_cluster import go_alone
from quorate.node import logs
from quorate.node.places import CALLS_SOCKET
from quorate.node.process import lifecycle, memory
from quorate.node.process.late_import import LateImport
from quorate.node.process.lifecycle import OperatorError, StartAgain
from quorate.node.settings import flags
from quorate.node.settings.config import Config
from quorate.node.tls import contexts, policy
from quorate.node.tls.policy import TlsFiles
from quorate.wire import system
from quorate.wire.messages import Part
from quorate.wire.sockets import Address, Endpoint

if TYPE_CHECKING:
    from quorate.node.tls.expiry import Expiry

log = logs.named()

ALPN: Final = ["http/1.1", "h2"]  # members offer no protocol, gRPC clients only h2
SEGMENT_VARIABLE: Final = "QUORATE_WAL_SEGMENT_BYTES"  # for tests on small disks
TERMS_APART_MAX: Final = 1 << 20  # bounds the gap between two histories after --force-new-cluster
IMPORT_POLL_S: Final = 0.1
REMOVED_GRACE_S: Final = 1.0  # etcd stops a removed member one second later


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
    start = await begun(config, client_context, stop)
    if start is None:
        return
    snapshots_path = config.database_path.parent
    bootstrap.prepare_directory(snapshots_path)
    config.run_path.mkdir(mode=0o700, parents=True, exist_ok=True)
    endpoint = Endpoint(config.run_path, Address(Part.CONSENSUS))
    rng = random.Random(start.meta.member_id ^ system.clock.time_ns())  # noqa: S311 - no secret
    settings = peer_settings(config, start, files, server_context, client_context)
    removed = asyncio.Event()

    def collector() -> Callable[[], bytes]:
        from quorate.consensus.metrics import Metrics

        return Metrics(member, peers, receiver, round_trips, expiry).render

    def traffic() -> str:
        return traffic_json(peers, round_trips, driver.intake.received_appends, start.wal.syncs)

    def install(message: InstallSnapshot, membership: Membership) -> None:
        driver.install_snapshot(message, membership)
        driver.turn()

    peers: Peers = Peers(loop, settings, start.meta.membership, started_members(start), lambda: driver, removed.set)
    metrics = LateMetrics(collector, lambda: driver.schedule())
    member: LocalMember = LocalMember(config, start, endpoint, peers, Host(removed.set, metrics.read, traffic), rng)
    driver: Driver = member.driver
    round_trips = RoundTrips(peers)
    receiver = SnapshotReceiver(loop, snapshots_path, install)
    clients = ClientCalls(config.run_path / CALLS_SOCKET)
    handlers = Handlers(member.inquiries.answer, member.replacing.answer, receiver.receive, clients.take)
    port = PeerPort(loop, settings, peers, driver, handlers, listeners)
    driver.start(config.api_workers, hasten=start.is_new or config.initial_election_tick_advance)
    memory.release()
    watching = [loop.create_task(round_trips.watch())]
    if expiry is not None:
        watching.append(loop.create_task(expiry.watch()))
    try:
        await ended(driver, stop, removed)
    except DamagedLog as damage:
        raise StartAgain(f"{damage}; starting again to recover from the others") from damage
    except NoSpace as reason:
        raise StartAgain(str(reason)) from reason
    finally:
        for task in watching:
            task.cancel()
        driver.stop()
        for part in (driver.snapshots, receiver, port, peers, endpoint):
            part.close()
    start.wal.close()


class LateMetrics:
    """Answers requests for metrics. The first one starts the import of their library, which costs memory."""

    def __init__(self, collector: Callable[[], Callable[[], bytes]], schedule: Callable[[], None]) -> None:
        """`collector` is called once after the import. Its result renders the metrics in Prometheus' text format."""
        self._collector = cache(collector)
        self._schedule = schedule
        self._import: LateImport | None = None

    def read(self, answer: Callable[[bytes], None]) -> None:
        """Pass the metrics to `answer`, now or after the import."""
        self._import = self._import or LateImport("quorate.consensus.metrics")
        if self._import.is_done:
            answer(self._collector()())
            self._schedule()
        else:
            asyncio.get_running_loop().call_later(IMPORT_POLL_S, self.read, answer)


def started_members(start: Start) -> set[int]:
    """The members that have published themselves, according to the whole log."""
    known = known_membership(start.meta.membership, start.wal.recovered, start.wal.last_index)
    return {member.id for member in known.members.values() if member.client_urls}


async def begun(config: Config, client_context: Contexts, stop: asyncio.Event) -> Start | None:
    """Open or create the log on disk. Returns None if the process was asked to stop meanwhile."""
    segment_bytes = int(os.environ.get(SEGMENT_VARIABLE, SEGMENT_BYTES))
    fetch = member_list.fetch_members(client_context)
    loop = asyncio.get_running_loop()
    stand_in = StandIn(loop, config.run_path, config.api_workers, LOST_LOG)

    def on_wait(claim: Claim) -> None:
        loop.call_soon_threadsafe(stand_in.begin, claim.cluster_id, claim.lost_id)

    help_ = Help(asking(client_context), stop.is_set, on_wait)
    try:
        start = await asyncio.to_thread(bootstrap.start, config, fetch, segment_bytes, help_)
    except Stopped:
        return None
    finally:
        stand_in.end()
    if config.force_new_cluster and not start.is_new:
        go_alone(start, random.randint(1, TERMS_APART_MAX))  # noqa: S311 - no secret
    return start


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
    if not hand_over(driver.replica, successor(driver.replica)):
        return
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(2 * driver.times.election_s):
            while core.leader_id in (driver.member_id, NOBODY):
                driver.roles.changed.clear()
                await driver.roles.changed.wait()
    log.info("leadership transfer finished", leader=f"{core.leader_id:x}")


def expiry_of(files: TlsFiles) -> Expiry | None:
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
    config: Config, start: Start, files: TlsFiles, server_context: ssl.SSLContext | None, client_context: Contexts
) -> PeerSettings:
    """The settings for connections with other members."""
    return PeerSettings(
        start.meta.member_id,
        dial_timeout_s=1.0 + config.election_timeout / 1000,
        silence_ms=max(config.raft_read_timeout, config.raft_write_timeout),
        server_context=server_context,
        client_context=client_context,
        judge=partial(policy.check_peer, files),
        local_host=config.member_local_host,
    )


def peer_contexts(files: TlsFiles) -> tuple[ssl.SSLContext | None, Contexts]:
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
