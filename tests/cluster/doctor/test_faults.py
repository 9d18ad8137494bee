"""The doctor names each fault that chaos can make, and its commands cure it.

Each fault of the registry has a row: the test that brings a cluster into the state that the fault causes. Most run
under mutual TLS with users, and ask both the command and /v1/doctor.
"""

import asyncio
import random
import shutil
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from importlib import import_module
from pkgutil import iter_modules

import pytest

from harness.chaos import faults as kinds
from harness.chaos.cluster import chaos_cluster
from harness.chaos.faults import file_damage, machines, network
from harness.chaos.faults.registry import FAULTS
from harness.chaos.links import Rule
from harness.deadlines import MissedDeadline, wait_until
from harness.nodes import secure
from harness.nodes.cluster import SERVICES, paused, restart_service, service_pid, without_watchdog
from harness.nodes.processes import running
from harness.nodes.servers import Node
from harness.programs.faketime import FAKED_WALL_CLOCK, FAKETIME_LIBRARY
from tests.cluster.disks.disks import fill, small_disk
from tests.cluster.doctor.sites import WITHIN_S, Site, ask_command, faults, site

for _module in iter_modules(kinds.__path__):
    import_module(f"{kinds.__name__}.{_module.name}")


@pytest.fixture(scope="module")
def shared() -> Iterator[Site]:
    with site(3, has_tls=True) as made:
        yield made


@pytest.fixture
def secured(shared: Site) -> Iterator[Site]:
    """Each test ends with a cluster in which all is well."""
    yield shared
    try:
        shared.wait_well()
    except MissedDeadline:  # the next tests still get a sound cluster
        shared.cluster.stop()
        shared.cluster.start()
        raise


def restart(node: Node) -> None:
    node.kill()
    node.start_and_wait()


def test_a_sound_cluster_is_well(secured: Site) -> None:
    secured.wait_well()
    secured.paste("quoratectl put a 1", "quoratectl compaction 2", "quoratectl defrag --cluster")
    secured.paste("quoratectl endpoint hashkv", "quoratectl snapshot save saved.db")
    assert ([], []) == (faults(secured.command()), faults(secured.route()))


@pytest.mark.parametrize("service", SERVICES)
def test_a_process_is_down(secured: Site, service) -> None:
    node = secured.nodes[1]
    secured.paste(f"quorate supervisorctl --name={node.name} stop {service}")
    if service == "consensus":  # the route has neither its streams nor a certificate, and refers to the command
        assert "doctor" in secured.named("unreached", about=node, by=("route",))["commands"][0]
    by = ("command",) if service == "consensus" else ("route", "command")
    (command,) = secured.named("unexamined" if service == "api" else "down", about=node, by=by)["commands"]
    secured.run(command)
    wait_until(
        lambda: any(f"the {service} process was restarted" in each["text"] for each in secured.command()), "a note"
    )


@pytest.mark.parametrize("service", SERVICES)
def test_a_process_hangs(secured: Site, service) -> None:
    node = secured.nodes[2]
    pid = service_pid(node, service)
    with paused(node, service):
        if service != "api":
            wait_until(lambda: secured.http("GET", "/livez/processes", node).is_error, "the watchdog finds it")
        with without_watchdog(node):
            by = ("route",) if service == "storage" else ("command",)
            (command,) = secured.named("unexamined" if service == "api" else "hang", about=node, by=by)["commands"]
        secured.paste(command)
    assert pid != service_pid(node, service)


def test_a_process_keeps_restarting(secured: Site) -> None:
    node = secured.nodes[1]
    for _ in range(3):
        restart_service(node, "watch")
        wait_until(lambda: "process is not running" not in str(secured.route()), "it runs")
    assert "warning" == secured.named("restarts", about=node)["level"]
    restart(node)


def test_a_member_is_silent(secured: Site) -> None:
    node = secured.nodes[2]
    node.kill()
    finding = secured.named("silent", about=node)
    flags = secure.client_flags(secured.authority, node) + secure.peer_flags(secured.authority, node)
    assert secured.run(finding["commands"][0]).returncode  # a member must not start without its certificates
    secured.paste_start(node, finding["commands"][0], TLS_FLAGS=" ".join(flags))
    secured.wait_well()
    (directory,) = set(secured.cluster.directory.glob("*.etcd")) - {each.data_dir for each in secured.nodes}
    wait_until(lambda: not (directory / "member" / "joining").exists(), "it votes")
    wait_until(lambda: "learner" not in [each["type"] for each in secured.route()], "it votes")
    node.data_dir, node.flags = directory, (*node.flags, f"--data-dir={directory}")


def test_all_members_are_silent(secured: Site) -> None:
    with paused(secured.nodes[0]):
        ran = secured.run("quoratectl doctor --command-timeout=1s")
    assert 2 == ran.returncode
    assert "no member gave a report" in ran.stderr


@pytest.mark.parametrize("damage", [file_damage.cut_database, file_damage.lose_membership])
def test_files_are_damaged(secured: Site, damage) -> None:
    node = secured.nodes[1]
    node.stop()
    damage(node.data_dir / "member", random.Random(1))
    node.start()
    secured.named("damaged", about=node)
    secured.wait_well()
    wait_until(lambda: "learner" not in [each["type"] for each in secured.route()], "it votes")
    for folder in node.data_dir.glob("member/*/quarantine"):
        shutil.rmtree(folder)
    assert "damaged" not in [each["type"] for each in secured.route()]


def test_a_member_is_half_added(secured: Site) -> None:
    secured.wait_well()
    wait_until(
        lambda: not secured.run("quoratectl member add new --learner --peer-urls https://127.0.0.1:1").returncode,
        "added",
    )
    finding = secured.named("unstarted")
    for findings in (secured.command(), secured.route()):
        assert "promote" not in str([each["commands"] for each in findings])
    secured.paste(*finding["commands"])


@pytest.mark.skipif(not FAKETIME_LIBRARY, reason="libfaketime is not installed")
def test_a_clock_is_wrong(secured: Site) -> None:
    node = secured.nodes[1]
    product = node.product
    node.product = product.with_environment(**FAKED_WALL_CLOCK, FAKETIME="+60")
    restart(node)
    node.product = product
    assert node.name == secured.named("clock")["facts"]["member"]
    restart(node)  # in place of the command, which would set the clock of this machine


def test_the_disk_of_the_leader_is_slow(secured: Site) -> None:
    if reason := machines.why_no_injection():
        pytest.skip(reason)
    node = secured.nodes[0]
    restart(node)  # forgets the fast syncs
    secured.wait_well()
    secured.paste(f"quoratectl move-leader {node.name}", ETCDCTL_ENDPOINTS=",".join(map(secured.url, secured.nodes)))
    slow = ["--trace=fdatasync", "--inject=fdatasync:delay_exit=200000", "-p", str(service_pid(node, "consensus"))]

    def is_slow() -> bool:
        secured.http("PUT", "/v1/keys/a")
        return secured.http("GET", "/v1/status").json()["figures"]["fsync_p99_ms"] > 100

    with running(["strace", "-f", "-qq", "-o", "/dev/null", *slow]):
        wait_until(is_slow, "it is slow")
        commands = secured.named("slow-disk", about=node)["commands"]
    if commands:  # none if the disks of the others are busy too
        secured.paste(*commands)
        assert node is not secured.cluster.leader()
    restart(node)


def test_a_disk_is_full() -> None:
    with site(3, start=False) as plain, small_disk((node := plain.nodes[2]).data_dir, 128):
        plain.cluster.start()
        fill(node.data_dir / "ballast")
        commands = plain.named("disk-full", about=node)["commands"]  # before any write is refused
        assert "100%" in plain.paste(*commands)

        def is_reported() -> bool:
            plain.http("PUT", "/v1/keys/large", content=b"x" * 100_000)
            status = plain.http("POST", "/v3/maintenance/status", node, json={}).json()
            metrics = plain.http("GET", "/metrics", node).text
            return (
                "quorate: the disk of this member is full" in status.get("errors", ())
                and 'quorate_disk_full{of="database"} 1' in metrics
            )

        wait_until(is_reported, "the status has an error, and a metric shows it")
        (node.data_dir / "ballast").unlink()
        plain.wait_well()
        node.kill()


def worsen(rule: Rule):
    return lambda cluster, _dice, seconds: network.during(cluster, "slow", network.everyone(cluster), rule, seconds)


async def cut_leader_from_one(cluster, _dice, seconds) -> None:
    """Chaos' proxies keep a cut connection open, so two followers would not notice their bridge."""
    leader = cluster.nodes.index(await cluster.leader())
    other = (leader + 1) % 3
    await network.during(cluster, "bridge", [(leader, other), (other, leader)], Rule(cut=True), seconds)


CUT = {"cut-off", "stalled", "no-leader"}
SLOW = {"slow-reads", "stalled"}
LINKS = {  # the act, if the fault's own may be too mild or too short to be seen, and the findings that name it
    "isolate the leader": (None, CUT),
    "isolate a follower": (None, CUT),
    "one way: a member is not heard": (None, CUT),
    "one way: a member does not hear": (None, CUT),
    "ring: each member hears one neighbour": (None, CUT),
    "bridge: two members do not see each other": (cut_leader_from_one, CUT),
    "nobody hears anybody": (worsen(Rule(cut=True)), CUT),
    "a partition that comes and goes": (None, CUT | SLOW),
    "far members": (None, SLOW),
    "delay": (worsen(Rule(delay_s=0.1, jitter_s=0.1)), SLOW),
    "loss": (worsen(Rule(loss=0.5)), SLOW),
    "resets": (None, {"reconnects"}),
}


def test_links_fail() -> None:
    """No command repairs a network. The findings have to end with the fault."""

    async def show(cluster, name: str) -> None:
        (act, types), ask = LINKS[name], partial(ask_command, ",".join(cluster.endpoints))
        acting = asyncio.ensure_future((act or FAULTS[name].act)(cluster, random.Random(1), 600))
        await asyncio.to_thread(
            wait_until, lambda: types & {each["type"] for each in ask()}, f"{name} is named", WITHIN_S
        )
        acting.cancel()
        with suppress(asyncio.CancelledError):
            await acting
        await asyncio.to_thread(wait_until, lambda: (found := ask()) and not faults(found), f"{name} is over", WITHIN_S)

    async def run() -> None:
        async with chaos_cluster(1, 3, disks=False) as cluster:
            for name in LINKS:
                await show(cluster, name)

    asyncio.run(run())


ROWS = {
    test_a_process_is_down: (*(f"kill {service}" for service in SERVICES), "EIO on sync", "EIO on write"),
    test_a_process_hangs: tuple(f"pause {service}" for service in SERVICES),
    test_a_process_keeps_restarting: ("kill a member while it starts",),
    test_a_member_is_silent: (
        *("kill node", "kill leader node", "stop leader node", "kill supervisor", "rolling restart", "pause node"),
        *("power failure of a node", "--join --replace", "--join after the loss of a disk"),
    ),
    test_all_members_are_silent: ("kill all nodes", "pause all nodes", "power failure of all nodes"),
    test_files_are_damaged: (
        *("bits of the log turn", "a segment of the log is lost", "the membership is lost", "the database is cut"),
        *("bits of the database turn", "the log goes back in time", "the machine goes back in time"),
        *("bits of the log turn under a running member", "bits of the database turn under a running member"),
    ),
    test_a_member_is_half_added: ("member replacement", "--join adds a member"),
    test_a_clock_is_wrong: ("wall clock jumps at a restart",),
    test_the_disk_of_the_leader_is_slow: ("slow sync",),
    test_a_disk_is_full: ("full disk", "ENOSPC on write"),
    # The last four slow a read down or cut a member off, as faults of links do.
    test_links_fail: (*LINKS, "slow link", "slow requests", "stutter", "a member starts behind a partition"),
    # These leave nothing wrong behind.
    test_a_sound_cluster_is_well: (
        *("compaction", "defragmentation", "backup", "hash of one member", "leader moves"),
        *("monotonic clock jumps at a restart", "the database goes back in time"),
    ),
}


def test_each_fault_of_chaos_has_one_row() -> None:
    assert sorted(FAULTS) == sorted(name for names in ROWS.values() for name in names)
