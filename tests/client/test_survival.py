"""Calls, leases and locks while members are killed, frozen or cut off, and while their processes restart."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness import deadlines
from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import kill_service, paused, product_cluster, quorate_cluster, restart_service
from harness.nodes.servers import Cluster
from quorate.client import Client, ConnectError, EtcdError, LateError, LeaseExpiredError, OutcomeUnknownError
from quorate.client.blocking.handles import Lease
from quorate.client.transport.attempts import FRESH_S
from tests.client.relays import Relay

TTL_S = 6
LONG_TTL_S = 20  # for leases whose only api process may take this long to restart on a busy machine
NOTICED_S = 4.0  # one endpoint's share of the time-out, with a margin for a busy machine


@pytest.fixture(scope="module")
def three(product: servers.Product) -> Iterator[Cluster]:
    with product_cluster(product, 3) as cluster:
        yield cluster


@pytest.fixture
def client(three: Cluster) -> Iterator[Client]:
    with Client(three.endpoints, timeout_s=20) as client:
        for _ in three.nodes:  # opens a connection to each
            client.get("ready")
        yield client


@pytest.fixture
def alone(node: Cluster) -> Cluster:
    """The single member, ready although an earlier test has paused it."""
    node.wait_ready()
    return node


def outlive(lease: Lease, client: Client, key: str, ttl_s: int = TTL_S) -> None:
    """Wait for longer than the TTL. The lease and its key must exist the whole time."""
    ends_at = time.monotonic() + ttl_s + 1
    while time.monotonic() < ends_at:
        lease.check()
        assert client.value(key) == b"x"
        threading.Event().wait(0.2)


def test_a_lease_outlives_the_restart_of_every_part_of_its_node() -> None:
    with quorate_cluster(1) as cluster, Client(cluster.endpoints, timeout_s=30) as client:
        with client.lease(LONG_TTL_S) as lease:
            client.put("held", "x", lease=lease)
            for service in ("api", "api", "watch", "storage"):
                restart_service(cluster.nodes[0], service)
                assert client.value("held") == b"x"
            outlive(lease, client, "held", LONG_TTL_S)
        assert client.value("held") is None


def test_a_lock_has_one_holder_while_the_api_restarts() -> None:
    with quorate_cluster(1) as cluster, Client(cluster.endpoints) as one, Client(cluster.endpoints) as other:
        with one.lock("only", ttl_s=LONG_TTL_S) as hold:
            taken = threading.Event()

            def wait_in_line() -> None:
                with other.lock("only", ttl_s=LONG_TTL_S) as second:
                    assert second.create_revision > hold.create_revision
                    taken.set()

            waiting = threading.Thread(target=wait_in_line)
            waiting.start()
            kill_service(cluster.nodes[0], "api")
            assert not taken.wait(LONG_TTL_S + 2)
            hold.check()
        assert taken.wait(30)
        waiting.join()


def test_a_lease_outlives_a_killed_member(three: Cluster, client: Client) -> None:
    for node in three.nodes:
        with client.lease(TTL_S) as lease:
            client.put("killed", "x", lease=lease)
            node.kill()
            try:
                outlive(lease, client, "killed")
            finally:
                node.start_and_wait()


def test_a_frozen_member_is_detected_within_seconds(three: Cluster, client: Client) -> None:
    frozen = three.follower()
    lease_id = client.grant(60).ID
    with client.watch("frozen") as watch:
        seen: list[float] = []
        reading = threading.Thread(target=lambda: seen.append(next(iter(watch)) and time.monotonic()))
        reading.start()
        client.get("ready")
        with paused(frozen):
            threading.Event().wait(FRESH_S)  # a write in progress at that moment would be lost
            for _ in range(3):
                for call in (
                    lambda: client.get("ready"),
                    lambda: client.put("other", "1"),
                    lambda: client.renew(lease_id),
                ):
                    begun = time.monotonic()
                    call()
                    deadlines.check(begun + NOTICED_S, "the client took too long")
            written = time.monotonic()
            client.put("frozen", "1")
            reading.join(20)
            assert seen
            assert seen[0] - written < 12


def test_an_endpoint_that_was_cut_off_is_detected_and_used_again(three: Cluster) -> None:
    with ExitStack() as stack:
        relays = [stack.enter_context(Relay(endpoint)) for endpoint in three.endpoints]
        client = stack.enter_context(Client([relay.endpoint for relay in relays], timeout_s=20))
        client.put("cut", "0")
        with client.view("cut") as view:
            for number, relay in enumerate(relays, 1):
                with relay.cut():
                    threading.Event().wait(FRESH_S)  # a write in progress when the line breaks would be lost
                    for _ in range(4):
                        begun = time.monotonic()
                        client.put("cut", str(number))
                        assert client.value("cut") == str(number).encode()
                        deadlines.check(begun + 2 * NOTICED_S, "the client took too long")
                    wanted = str(number).encode()
                    view.wait_until(lambda view: view[""] == wanted, 15)  # noqa: B023 - called at once


def test_a_single_frozen_endpoint_gives_known_outcomes(alone: Cluster) -> None:
    with Client(alone.endpoints, timeout_s=2) as client:
        client.put("a", "1")
        with paused(alone.nodes[0]):
            threading.Event().wait(FRESH_S)  # an endpoint that answered a moment ago gets no ping before a write
            with pytest.raises(ConnectError) as unsent:
                client.put("a", "2")
            assert not isinstance(unsent.value, OutcomeUnknownError)
            with pytest.raises(TimeoutError):
                client.get("a")
        assert client.value("a") == b"1"


def test_a_lease_without_renewals_is_lost_before_the_server_ends_it(alone: Cluster) -> None:
    with (
        Client(alone.endpoints, timeout_s=2) as client,
        client.lease(2) as lease,
        paused(alone.nodes[0]),
    ):
        begun = time.monotonic()
        lease.wait_lost()
        deadlines.check(begun + 2.5, "the client took too long")
        with pytest.raises(LeaseExpiredError):
            lease.check()


def test_a_lock_whose_lease_was_lost_ends_its_block_with_an_error(three: Cluster, client: Client) -> None:
    def lose() -> None:
        with client.lock("losing", ttl_s=TTL_S) as hold:
            client.revoke(hold.lease_id)
            lease = hold.lease
            assert lease
            wait_until(lambda: not lease.is_alive, "the holder learns of it", TTL_S)

    with pytest.raises(LeaseExpiredError):
        lose()


def test_a_command_ends_when_its_lock_is_lost(alone: Cluster, tmp_path: Path) -> None:
    begun, ended = tmp_path / "begun", tmp_path / "ended"
    # The shell would report that its `sleep` was ended too.
    work = f"exec 2>/dev/null; trap 'touch {ended}; exit' TERM; touch {begun}; while :; do sleep 0.1; done"
    words = ["--endpoints", alone.endpoints[0], "lock", "work", "--ttl", "2", "--", "sh", "-c", work]
    with subprocess.Popen([sys.executable, "-m", "quorate.ctl.quoratectl", *words], stderr=subprocess.PIPE) as lock:
        wait_until(begun.exists, "the command runs")
        with paused(alone.nodes[0]):
            wait_until(ended.exists, "the command is told to end", 20)
        assert lock.stderr
        assert lock.stderr.read() == b"Error: session expired\n"
    assert lock.returncode == 1


def test_a_time_limit_applies_to_locks_watches_and_single_calls(three: Cluster, client: Client) -> None:
    begun = time.monotonic()
    with client.lock("taken", ttl_s=60):
        with pytest.raises(LateError, match="taken is held"), client.lock("taken", ttl_s=60, timeout_s=0.5):
            pass
        assert client.get_prefix("taken/", count_only=True).count == 1
    with client.watch("nothing", timeout_s=0.3) as watch, pytest.raises(TimeoutError):
        next(iter(watch))
    deadlines.check(begun + 5, "the client took too long")


def in_a_child(work: Callable[[], None]) -> None:
    """Run a function in a forked process. It has to return without an exception."""
    if (pid := os.fork()) == 0:
        try:
            work()
            os._exit(0)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0


def test_a_client_works_in_parent_and_child_after_a_fork(client: Client) -> None:
    def work() -> None:
        assert client.value("fork") == b"parent"
        client.put("fork", "child")
        with pytest.raises(EtcdError, match="fork"):
            lease.revoke()

    client.put("fork", "parent")
    with client.lease(60) as lease:
        in_a_child(work)
        assert client.value("fork") == b"child"
        lease.check()
        client.renew(lease)


def test_a_new_client_works_in_a_child_whose_parent_has_one(client: Client, three: Cluster) -> None:
    def work() -> None:
        with Client(three.endpoints) as own:
            assert own.value("ready") == b"1"

    client.get("ready")
    in_a_child(work)
    assert client.value("ready") == b"1"


def test_views_and_watches_of_the_parent_raise_in_a_child(client):
    def work() -> None:
        for use in (view.__len__, lambda: view[""], lambda: view.wait_until(id), lambda: next(iter(watch))):
            with pytest.raises(EtcdError, match="fork"):
                use()

    with client.view("ready") as view, client.watch("ready", timeout_s=1) as watch:
        in_a_child(work)
        assert view[""] == b"1"
