"""The addresses of a listen URL: 0.0.0.0 means all addresses of both families, as in Go."""

import errno
import socket

import pytest

from quorate.node import listen_sockets


def families(host: str) -> list[socket.AddressFamily]:
    sockets = listen_sockets.bind(host, 0)
    ports = {one.getsockname()[1] for one in sockets}
    for one in sockets:
        one.close()
    assert len(ports) == 1, "one port for all"
    return [one.family for one in sockets]


@pytest.mark.parametrize("host", ["", "0.0.0.0", "::"])
def test_0_0_0_0_means_ipv4_and_ipv6(host: str) -> None:
    assert families(host) == [socket.AF_INET, socket.AF_INET6]


@pytest.mark.parametrize(
    ("host", "family"), [("127.0.0.1", socket.AF_INET), ("localhost", socket.AF_INET), ("::1", socket.AF_INET6)]
)
def test_a_single_address_is_used_alone(host: str, family: socket.AddressFamily) -> None:
    assert families(host) == [family]


def test_a_machine_without_ipv6_serves_ipv4(monkeypatch: pytest.MonkeyPatch) -> None:
    real = listen_sockets._bind

    def without_ipv6(family: socket.AddressFamily, *rest) -> socket.socket:
        if family == socket.AF_INET6:
            raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
        return real(family, *rest)

    monkeypatch.setattr(listen_sockets, "_bind", without_ipv6)
    assert families("0.0.0.0") == [socket.AF_INET]


def test_a_port_in_use_for_one_family_is_in_use() -> None:
    with socket.socket(socket.AF_INET6) as other:
        other.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        other.bind(("::", 0))
        other.listen()
        with pytest.raises(OSError, match="in use"):
            listen_sockets.bind("0.0.0.0", other.getsockname()[1])
