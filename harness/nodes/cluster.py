"""Real Quorate nodes for tests: started on free ports in a temporary directory, broken on purpose, ended by pid.

    with quorate_cluster(3) as cluster:
        kill_service(cluster.leader(), "storage")
        ...

Each process of a node carries a mark in its environment (see harness.nodes.processes). All of them are therefore found
and ended even if a test killed their supervisor. If a test fails inside the block, the logs of the nodes are printed.
"""

import os
import signal
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPException, HTTPMessage
from pathlib import Path
from typing import Final, Literal, NamedTuple

from harness.deadlines import BACK_WITHIN_S, wait_until
from harness.nodes import processes, servers
from harness.nodes.proxies import Proxy
from harness.nodes.servers import Cluster, Node
from quorate.testing import members

Service = Literal["consensus", "storage", "watch", "api"]
SERVICES: Final[tuple[Service, ...]] = ("consensus", "storage", "watch", "api")


@contextmanager
def quorate_cluster(size: int = 1, *flags: str, ready: bool = True) -> Iterator[Cluster]:
    """A cluster of Quorate nodes. With `ready`, each has accepted a put (of the key `ready`); otherwise none is
    started.
    """
    with product_cluster(servers.quorate(), size, *flags, ready=ready) as cluster:
        yield cluster


@contextmanager
def single_node(*flags: str, ready: bool = True) -> Iterator[Node]:
    """The node of such a cluster of one."""
    with quorate_cluster(1, *flags, ready=ready) as cluster:
        yield cluster.nodes[0]


@contextmanager
def product_cluster(product: servers.Product, size: int = 1, *flags: str, ready: bool = True) -> Iterator[Cluster]:
    """The same for any server, so that a test can also run against real etcd."""
    with servers.cluster(product, size, flags=flags) as cluster:
        try:
            if ready:
                cluster.start()
            yield cluster
        except BaseException:
            for node in cluster.nodes:
                print(f"--- log of {node.name} ({node.endpoint})\n{node.log_tail()}", file=sys.stderr)
            raise


def service_pids(node: Node, service: Service) -> list[int]:
    """The live processes of a node's service; api may have several."""
    needle = f"-m quorate.{service} "
    return sorted(pid for pid in members.marked(node.mark) if needle in f"{processes.command_line(pid)} ")


def service_pid(node: Node, service: Service, within_s: float = BACK_WITHIN_S) -> int:
    """The pid of a service. Waits while the service is starting."""
    wait_until(lambda: bool(service_pids(node, service)), f"{service} of {node.name} runs", within_s)
    return service_pids(node, service)[0]


def kill_service(node: Node, service: Service) -> int:
    """Send SIGKILL to a service and return its old pid. The supervisor starts it again."""
    pid = service_pid(node, service)
    os.kill(pid, signal.SIGKILL)
    return pid


def wait_restarted(node: Node, service: Service, old_pid: int, within_s: float = BACK_WITHIN_S) -> int:
    """Wait until a service runs under another pid than before; the new pid."""

    def restarted() -> bool:
        pids = service_pids(node, service)
        return bool(pids) and old_pid not in pids

    wait_until(restarted, f"{service} of {node.name} was started again", within_s)
    return service_pids(node, service)[0]


def restart_service(node: Node, service: Service) -> int:
    """Kill a service and wait until it runs again; the new pid."""
    return wait_restarted(node, service, kill_service(node, service))


@contextmanager
def paused(node: Node, *services: Service) -> Iterator[None]:
    """Stop the given services (all, if none is given) with SIGSTOP, and continue them after the block.

    The node restarts a single service that stands still for about a quarter of a minute.
    """
    pids = [pid for service in services for pid in service_pids(node, service)]
    with _stopped(pids if services else members.marked(node.mark)):
        yield


@contextmanager
def without_watchdog(node: Node) -> Iterator[None]:
    """Stop the supervisor for the block. Its verdicts stay as they are, and it kills no paused service."""
    assert node.process is not None
    with _stopped([node.process.pid]):
        yield


@contextmanager
def _stopped(pids: list[int]) -> Iterator[None]:
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        wait_until(lambda: all(_stands_still(pid) for pid in pids), "everything stands still")
        yield
    finally:
        for pid in pids:
            if processes.command_line(pid):
                os.kill(pid, signal.SIGCONT)


def _stands_still(pid: int) -> bool:
    """Whether all threads of a process are stopped, which takes a moment after the signal, or the process has ended."""
    try:
        threads = [path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/stat")]
    except OSError:
        return not processes.command_line(pid)
    return all(state.rpartition(")")[2].split()[0] in "tTZX" for state in threads)


class Answer(NamedTuple):
    status: int
    text: str
    headers: HTTPMessage


def fetch(
    endpoint: str,
    method: str,
    path: str,
    body: str | bytes | None = None,
    headers: Mapping[str, str] | None = None,
    timeout_s: float = 30.0,
) -> Answer:
    """The answer to one plain HTTP/1.1 request, whatever its status. Raises OSError or HTTPException without one."""
    with closing(HTTPConnection(endpoint, timeout=timeout_s)) as connection:
        connection.request(method, path, body, headers or {})
        answer = connection.getresponse()
        return Answer(answer.status, answer.read().decode(), answer.headers)


def page(node: Node | Proxy, path: str, body: str | None = None, timeout_s: float = 30.0) -> tuple[int, str]:
    """Status and text of a page, or of a POST if there is a body. The status is 0 without an answer.

    Unlike gRPC, this works before the member has joined its cluster.
    """
    try:
        return fetch(node.endpoint, "GET" if body is None else "POST", path, body, timeout_s=timeout_s)[:2]
    except (OSError, HTTPException) as error:
        return 0, repr(error)
