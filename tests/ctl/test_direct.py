"""The fast path of `put` and `get`: the same effects and errors as with the client library, also at a real etcd."""

import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator

import pytest

from harness import servers
from harness.cluster import product_cluster
from harness.servers import Cluster
from quorate.client import Client
from quorate.ctl import direct, quoratectl
from quorate.ctl.failures import Failure
from quorate.ctl.settings import Settings
from quorate.proto.rpc_pb2 import PutRequest, PutResponse

PUT = "/etcdserverpb.KV/Put"


@pytest.fixture(scope="module", params=["quorate", "etcd"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with product_cluster(getattr(servers, request.param)()) as started:
        yield started


def test_a_message_is_what_protobuf_makes_of_it() -> None:
    made = direct.message({1: b"k" * 200, 2: b"", 3: -5, 5: True, 6: False})
    assert made == PutRequest(key=b"k" * 200, lease=-5, ignore_value=True).SerializeToString(deterministic=True)


def test_a_short_put_is_done_once(cluster: Cluster) -> None:
    settings = Settings(endpoints=tuple(cluster.endpoints))
    for value in (b"one", b"v" * 15_000):
        answer = direct.call(settings, PUT, direct.message({1: b"direct", 2: value}))
        assert answer is not None
        with Client(cluster.endpoints) as client:
            (found,) = client.get("direct").kvs
        assert found.value == value
        assert found.mod_revision == PutResponse.FromString(answer).header.revision
    assert found.version == 2


def test_the_command_puts_and_reports(cluster: Cluster) -> None:
    command = [sys.executable, "-m", "quorate.ctl.shortcut", "--endpoints", cluster.endpoints[0], "put"]
    assert b"OK\n" == subprocess.run([*command, "short", "cut"], check=True, capture_output=True).stdout
    with Client(cluster.endpoints) as client:
        assert b"cut" == client.get("short").kvs[0].value
    refused = subprocess.run([*command, "", "cut"], check=False, capture_output=True)
    assert (1, b"Error: etcdserver: key is not provided\n") == (refused.returncode, refused.stderr)


def test_a_get_prints_what_the_library_would(cluster: Cluster, capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    endpoint = f"--endpoints={cluster.endpoints[0]}"
    with Client(cluster.endpoints) as client:
        for number in range(30):
            client.put(f"got/{number:02d}", b"%d\xff" % number * 50_000)
        client.put("got/empty", "")
    for words in (
        ["got/07"],
        ["got/", "--prefix"],
        ["got/", "--prefix", "--keys-only", "--limit=3"],
        ["got/05", "got/08", "--print-value-only"],
        ["got/01", "--hex", "--consistency=s"],
        ["", "--prefix", "--rev=2"],
        ["none"],
    ):
        printed = []
        for other in ([], ["--max-recv-bytes=2000000000"]):  # which only the library obeys
            assert quoratectl.run(["get", endpoint, *words, *other]) == 0
            printed.append(capfdbinary.readouterr().out)
        assert printed[0] == printed[1]


def test_a_refusal_has_the_servers_text(cluster: Cluster) -> None:
    with pytest.raises(Failure) as refused:
        direct.call(Settings(endpoints=tuple(cluster.endpoints)), PUT, b"")
    assert refused.value.text == "etcdserver: key is not provided"


def listening(answers: Callable[[socket.socket], None]) -> tuple[Settings, threading.Thread]:
    listener = socket.create_server(("127.0.0.1", 0))

    def serve() -> None:
        with listener, listener.accept()[0] as connection:
            answers(connection)

    thread = threading.Thread(target=serve)
    thread.start()
    settings = Settings(endpoints=(f"127.0.0.1:{listener.getsockname()[1]}",), dial_timeout=1.0, command_timeout=0.5)
    return settings, thread


def test_a_call_that_was_not_made_is_left_to_the_library() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        assert direct.call(Settings(endpoints=(f"127.0.0.1:{unused.getsockname()[1]}",)), PUT, b"x") is None
    for other in (b"", b"\x15\x03\x01\x00\x02\x02\x46", b"HTTP/1.1 400 Bad Request\r\n\r\n"):
        settings, thread = listening(lambda connection, other=other: connection.sendall(other))
        assert direct.call(settings, PUT, b"x") is None
        thread.join()
    for settings in (Settings(user="a:b"), Settings(endpoints=("a:1", "b:1")), Settings(endpoints=("https://a:1",))):
        assert direct.call(settings, PUT, b"x") is None


def test_a_call_without_an_answer_is_not_made_twice() -> None:
    greeting = direct._frame(direct.SETTINGS, 0, 0, b"")

    def closing(connection: socket.socket) -> None:
        connection.sendall(greeting)
        connection.recv(100)

    def silent(connection: socket.socket) -> None:
        connection.sendall(greeting)
        while connection.recv(1000):
            pass

    for behaviour, text in ((closing, "the call may have been made"), (silent, "context deadline exceeded")):
        settings, thread = listening(behaviour)
        with pytest.raises(Failure, match=text):
            direct.call(settings, PUT, b"x")
        thread.join()
