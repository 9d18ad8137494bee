"""Report readiness to systemd from the main process of the node.

With `Type=notify` alone systemd accepts messages from the main process only (systemd.service(5), NotifyAccess=), but
the service that knows when clients are served is a child. So the main process gives its children a socket of its own in
NOTIFY_SOCKET and forwards their messages to systemd.
"""

from __future__ import annotations

import contextlib
import os
import socket
from pathlib import Path
from typing import Final

from quorate.node import logs
from quorate.node.places import INIT_SOCKET_VARIABLE, NOTIFY_FILE

NOTIFY_VARIABLE: Final = "NOTIFY_SOCKET"  # the variable with systemd's socket
MESSAGE_BYTES_MAX: Final = 4096


def notify(address: str, state: str) -> None:
    """Send `state` to the init system's datagram socket; a leading @ means an abstract address."""
    path = "\0" + address[1:] if address.startswith("@") else address
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as datagrams:
        datagrams.connect(path)
        datagrams.sendall(state.encode())


class Relay:
    """The socket for reports of the services, non-blocking. Call `forward` when it is readable."""

    def __init__(self, init_address: str, path: Path) -> None:
        self._init_address = init_address
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        path.unlink(missing_ok=True)
        self._socket.bind(str(path))

    def fileno(self) -> int:
        return self._socket.fileno()

    def forward(self) -> None:
        """Forward all messages to the init system. A failure is only logged, because the node works without it."""
        with contextlib.suppress(BlockingIOError):
            while True:
                state = self._socket.recv(MESSAGE_BYTES_MAX).decode(errors="replace")
                try:
                    notify(self._init_address, state)
                except OSError as error:
                    logs.named().warn("failed to notify init daemon", error=str(error))


def open_relay(run_path: Path) -> Relay | None:
    """Open a relay between the services and the init system; None if the init system expects no report.

    The init system's own address is kept in the environment, for a supervisor that replaces itself by exec.
    """
    init_address = os.environ.get(INIT_SOCKET_VARIABLE) or os.environ.get(NOTIFY_VARIABLE)
    if not init_address:
        return None
    path = run_path / NOTIFY_FILE
    relay = Relay(init_address, path)
    os.environ[INIT_SOCKET_VARIABLE] = init_address
    os.environ[NOTIFY_VARIABLE] = str(path)
    return relay
