"""A connection to a server that can be cut without a sign to either side, as by a broken switch."""

from __future__ import annotations

import selectors
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from quorate.testing.ports import free_port


class Relay:
    """Passes bytes between clients and one server. During a cut, they wait."""

    def __init__(self, target: str) -> None:
        host, _, port = target.rpartition(":")
        self._target = (host, int(port))
        self.port = free_port()
        self.endpoint = f"127.0.0.1:{self.port}"
        self._listener = socket.create_server(("127.0.0.1", self.port))
        self._selector = selectors.DefaultSelector()
        self._open = threading.Event()
        self._open.set()
        self._ended = False
        self._thread = threading.Thread(target=self._pass_on, daemon=True)

    def __enter__(self) -> Relay:
        self._selector.register(self._listener, selectors.EVENT_READ, None)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended = True
        self._open.set()
        self._thread.join()
        for key in list(self._selector.get_map().values()):
            key.fileobj.close()  # type: ignore[union-attr]
        self._selector.close()

    @contextmanager
    def cut(self) -> Iterator[None]:
        """Pass nothing on during the block."""
        self._open.clear()
        try:
            yield
        finally:
            self._open.set()

    def _pass_on(self) -> None:
        while not self._ended:
            for key, _ in self._selector.select(0.02):
                self._open.wait()
                if key.data is None:
                    self._accept()
                else:
                    self._move(key.fileobj, key.data)  # type: ignore[arg-type]

    def _accept(self) -> None:
        client, _ = self._listener.accept()
        try:
            server = socket.create_connection(self._target, 5)
        except OSError:
            client.close()
            return
        self._selector.register(client, selectors.EVENT_READ, server)
        self._selector.register(server, selectors.EVENT_READ, client)

    def _move(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError, KeyError):
            if data := source.recv(65_536):
                sink.sendall(data)
                return
        for side in (source, sink):
            with suppress(KeyError, ValueError):
                self._selector.unregister(side)
            side.close()
