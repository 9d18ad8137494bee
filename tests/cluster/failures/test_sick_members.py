"""One process or resource of one member stops working. The two other members serve all clients (docs/failures.md)."""

from __future__ import annotations

import os
import resource
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from harness.nodes.calls import put
from harness.nodes.cluster import SERVICES, Service, paused, quorate_cluster, service_pid, service_pids
from harness.nodes.servers import Cluster, Node
from tests.cluster.service import SERVES_WITHIN_S, clients_of, wait_replaced


@pytest.mark.parametrize("service", SERVICES)
def test_a_paused_process_of_the_leader_blocks_no_client_of_others(three: Cluster, service: Service) -> None:
    leader, *others = three.leader_first()
    own_id = leader.status()["member_id"]
    with clients_of(others) as writer, paused(leader, service):
        if service in ("consensus", "storage"):
            wait_replaced(own_id, others[0])
        writer.wait_for(200, SERVES_WITHIN_S)
    leader.wait_ready()


def test_a_leader_whose_storage_cannot_start_hands_over(three: Cluster) -> None:
    leader, *others = three.leader_first()
    own_id = leader.status()["member_id"]
    with clients_of(others) as writer, without_database(leader):
        wait_replaced(own_id, others[0])
        writer.wait_for(200, SERVES_WITHIN_S)
    leader.wait_ready()


@contextmanager
def without_database(node: Node) -> Iterator[None]:
    """Put a file in place of storage's directory, so that storage fails at every start."""
    place = node.data_dir / "member" / "snap"
    aside = Path(f"{place}.aside")
    place.rename(aside)
    place.touch()
    os.kill(service_pid(node, "storage"), signal.SIGKILL)
    try:
        yield
    finally:
        place.unlink()
        aside.rename(place)


@pytest.mark.parametrize("service", SERVICES)
@pytest.mark.parametrize("limit", [resource.RLIMIT_NOFILE, resource.RLIMIT_AS], ids=["descriptors", "memory"])
def test_a_process_without_resources_blocks_no_client_of_others(three: Cluster, service: Service, limit: int) -> None:
    """The process continues with its existing resources, or ends and is restarted without the limit."""
    leader, *others = three.leader_first()
    with clients_of(others) as writer:
        exhausted(service_pid(leader, service), limit)
        writer.wait_for(300, SERVES_WITHIN_S)
    for pid in service_pids(leader, service):  # its successor has no limit
        os.kill(pid, signal.SIGKILL)
    leader.wait_ready()


def exhausted(pid: int, limit: int) -> None:
    """Limit a resource of a process to its current use."""
    if limit == resource.RLIMIT_NOFILE:
        used = max(int(path.name) for path in Path(f"/proc/{pid}/fd").iterdir()) + 1
    else:
        status = Path(f"/proc/{pid}/status").read_text()
        used = int(status.partition("VmSize:")[2].split()[0]) * 1024
    resource.prlimit(pid, limit, (used, used))


def test_a_leader_without_processor_time_blocks_no_client_of_others(three: Cluster) -> None:
    """Its processes run for a tenth of the time, so that it sends heartbeats while everything else is late."""
    leader, *others = three.leader_first()
    own_id = leader.status()["member_id"]
    with clients_of(others) as writer, starved(leader):
        wait_replaced(own_id, others[0])
        writer.wait_for(100, SERVES_WITHIN_S)
    leader.wait_ready()


@contextmanager
def starved(node: Node) -> Iterator[None]:
    """Pause all processes of a member for 0.45 s of each half second."""
    over = threading.Event()

    def starve() -> None:
        while not over.wait(0.05):
            with paused(node):
                over.wait(0.45)

    thread = threading.Thread(target=starve)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def test_a_member_with_an_unread_log_serves() -> None:
    """Standard output and error are a pipe that is full from the start."""
    with quorate_cluster(3, ready=False) as made:
        victim = made.nodes[0]
        os.mkfifo(victim.log_path)
        reader = os.open(victim.log_path, os.O_RDONLY | os.O_NONBLOCK)
        writer = os.open(victim.log_path, os.O_WRONLY | os.O_NONBLOCK)
        try:
            with suppress(BlockingIOError):
                while True:
                    os.write(writer, bytes(4096))
            made.start()
            for number in range(20):
                put(victim, b"k%d" % number, b"1")
        finally:
            victim.log_path.unlink()  # reading it would block forever
            os.close(reader)
            os.close(writer)
