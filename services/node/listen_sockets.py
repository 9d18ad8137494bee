"""Open the sockets for the host and port of a listen URL."""

from __future__ import annotations

import contextlib
import errno
import socket
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from quorate.node import umask

EVERYWHERE: Final = frozenset(("", "0.0.0.0", "::"))  # noqa: S104 - the operator says so
NO_IPV6: Final = frozenset((errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL, errno.EPROTONOSUPPORT))

Address = tuple[Any, ...]


def bind(host: str, port: int, *, reuse_port: bool = False) -> list[socket.socket]:
    """Bind TCP sockets for every address of a host; OSError if one fails.

    No host, 0.0.0.0 and :: all mean every address of the machine, of both families, as in Go. A missing IPv6 is then no
    error.
    """
    bound: list[socket.socket] = []
    try:
        for family, address in _addresses(host, port):
            if bound and host in EVERYWHERE and not port:
                address = ("::", bound[0].getsockname()[1])
            try:
                bound.append(_bind(family, address, reuse_port))
            except OSError as error:
                if not (bound and host in EVERYWHERE and error.errno in NO_IPV6):
                    raise
    except OSError:
        for one in bound:
            one.close()
        raise
    return bound


def unix_path(url: str) -> str:
    """The path of a unix URL. etcd writes it in the place of host and port."""
    parts = urlsplit(url)
    return parts.netloc + parts.path


def bind_unix(url: str) -> socket.socket:
    """Bind the socket of a unix URL, with the mode that the operator's umask allows; OSError if that fails.

    A socket file whose process has ended is replaced. Anything else at the path is an error.
    """
    path = Path(unix_path(url))
    with contextlib.ExitStack() as on_failure:
        one = on_failure.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
        if path.is_socket() and not _is_listening(path):
            path.unlink()
        one.bind(str(path))
        umask.apply(path, 0o777)
        on_failure.pop_all()
    return one


def _is_listening(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        return probe.connect_ex(str(path)) in (0, errno.EAGAIN)


def _addresses(host: str, port: int) -> list[tuple[socket.AddressFamily, Address]]:
    """The addresses of a host, IPv4 first."""
    if host in EVERYWHERE:
        return [(socket.AF_INET, ("0.0.0.0", port)), (socket.AF_INET6, ("::", port))]  # noqa: S104 - the operator says so
    if host.lower() == "localhost":
        return [(socket.AF_INET, ("127.0.0.1", port))]
    found = {(family, address) for family, _, _, _, address in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)}
    return sorted(found, key=lambda one: (one[0] != socket.AF_INET, one[1]))


def _bind(family: socket.AddressFamily, address: Address, reuse_port: bool) -> socket.socket:
    with contextlib.ExitStack() as on_failure:
        one = socket.socket(family, socket.SOCK_STREAM)
        on_failure.callback(one.close)
        one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if reuse_port:
            one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if family == socket.AF_INET6:
            one.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        one.bind(address)
        on_failure.pop_all()
    return one
