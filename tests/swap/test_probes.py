"""A converting member is alive and not ready, on each of its ports."""

import socket
from http.client import HTTPConnection, HTTPSConnection

import pytest

from quorate.node.check import tls_context
from quorate.node.settings.config import Config
from quorate.swap import probes
from quorate.testing.ports import HOST, free_ports


def get(connection, path):
    connection.request("GET", path)
    answer = connection.getresponse()
    return answer.status, answer.read().decode().strip()


@pytest.mark.parametrize("flag", ["listen_client_urls", "listen_client_http_urls", "listen_metrics_urls"])
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_converting_member_is_alive_and_not_ready(tmp_path, flag, scheme):
    (port,) = free_ports(1)
    urls = {"listen_client_urls": [f"unix://{HOST}:0"], flag: [f"{scheme}://{HOST}:{port}"]}
    with probes.answering(Config(data_dir=str(tmp_path), auto_tls=True, **urls)):
        if scheme == "https":
            context = tls_context(str(tmp_path / "fixtures/client/cert.pem"), None, None)
            connection = HTTPSConnection(HOST, port, timeout=30, context=context)
        else:
            connection = HTTPConnection(HOST, port, timeout=30)
        with socket.create_connection((HOST, port)):  # a silent client delays nobody
            for path in ("/livez", "/livez/", "/livez?verbose"):
                assert (200, "ok") == get(connection, path)
            for path in ("/readyz", "/health", "/health?serializable=true", "/version"):
                assert (503, probes.CONVERTING) == get(connection, path)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((HOST, port))


def test_a_port_that_is_taken_does_not_hinder_the_others():
    (port,) = free_ports(1)
    with socket.create_server((HOST, 0)) as taken:
        urls = [f"http://{HOST}:{each}" for each in (taken.getsockname()[1], port)]
        with probes.answering(Config(listen_client_urls=urls)):
            assert 200 == get(HTTPConnection(HOST, port, timeout=30), "/livez")[0]


@pytest.mark.parametrize("request_", [b"", b"GET", b"\x16\x03\x01", b"POST /livez HTTP/1.1\r\n"])
def test_no_other_request_is_told_that_all_is_well(request_):
    assert probes.answer(request_).startswith(b"HTTP/1.1 503 ")
