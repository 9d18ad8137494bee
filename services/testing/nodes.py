"""Real nodes in temporary directories: they start in seconds, can be broken on purpose, and end with their block."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final, Self

from quorate.client import AsyncClient, Client, EtcdError
from quorate.testing.members import Member, NotReadyError
from quorate.testing.ports import free_ports

READY_S: Final = 30.0
TRIES: Final = 3  # another process may take a port before the node does
QUORATE: Final = (sys.executable, "-P", "-m", "quorate.node.launch")


class Node(Member):
    """One member with its own data, on free ports of this machine.

    `flags` are additional flags of the command `quorate`. Nothing is synced to disk, which tests do not need; a killed
    node still keeps its data. `command` starts another server that accepts etcd's flags, such as etcd itself.
    """

    def __init__(self, *flags: str, command: Sequence[str] = (), name: str = "default") -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="quorate-testing-"))
        super().__init__(name, self.directory / "data", self.directory / "log", *free_ports(2))
        self.cluster: Sequence[Member] = [self]
        self._command = tuple(command) or (*QUORATE, "--unsafe-no-fsync")
        self._flags = flags

    @property
    def log(self) -> str:
        """The end of its log."""
        return self.log_tail()

    def __enter__(self) -> Self:
        for _ in range(TRIES - 1):
            with suppress(NotReadyError):
                return self.start()
            if self.process is not None and self.process.poll() is None:
                break
            self.client_port, self.peer_port = free_ports(2)
        try:
            return self.start()
        except BaseException:
            self.remove()
            raise

    def __exit__(self, *_: object) -> None:
        self.remove()

    def client(self, **options: Any) -> Client:
        """A new client of this node, with the options of `quorate.client.Client`."""
        return Client(self.endpoint, **options)

    def async_client(self, **options: Any) -> AsyncClient:
        """The same for asyncio."""
        return AsyncClient(self.endpoint, **options)

    def start(self, wait: bool = True) -> Self:
        """Start the node with its existing data, and wait until it serves. Raises NotReadyError if it does not."""
        if self.process is None:
            self.launch([*self._command, *self.own_flags(self.cluster), *self._flags], os.environ)
        if wait:
            self.wait_ready()
        return self

    def wait_ready(self, within_s: float = READY_S) -> None:
        """Return when the node answers a linearizable read."""
        deadline = time.monotonic() + within_s
        with Client(self.endpoint, timeout_s=0.5) as client:
            while True:
                try:
                    client.get("ready")
                    return
                except EtcdError as error:
                    has_ended = self.process is None or self.process.poll() is not None
                    if has_ended or time.monotonic() > deadline:
                        raise NotReadyError(f"{self.name}: {error}\n{self.log}") from None

    def restart(self) -> None:
        """Kill the node and start it again with its data."""
        self.kill()
        self.start()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Freeze the node during a block."""
        self.pause()
        try:
            yield
        finally:
            self.resume()

    def remove(self) -> None:
        """Kill the node and remove its data."""
        self.kill()
        self.remove_sockets()
        shutil.rmtree(self.directory, ignore_errors=True)


class Cluster:
    """Members that know each other, in a block: `with Cluster(3) as cluster, cluster.client() as client`."""

    def __init__(self, size: int = 3, *flags: str, command: Sequence[str] = ()) -> None:
        self.nodes = [Node(*flags, command=command, name=f"m{number + 1}") for number in range(size)]
        for node in self.nodes:
            node.cluster = self.nodes

    def __enter__(self) -> Self:
        try:
            for node in self.nodes:
                node.start(wait=False)
            for node in self.nodes:
                node.wait_ready()
        except BaseException:
            self.remove()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()

    @property
    def endpoints(self) -> list[str]:
        """The addresses for clients, host:port each."""
        return [node.endpoint for node in self.nodes]

    def client(self, **options: Any) -> Client:
        """A new client of all members, with the options of `quorate.client.Client`."""
        return Client(self.endpoints, **options)

    def async_client(self, **options: Any) -> AsyncClient:
        """The same for asyncio."""
        return AsyncClient(self.endpoints, **options)

    def remove(self) -> None:
        """Kill all members and remove their data."""
        for node in self.nodes:
            node.remove()
