"""Clients give up during a failover, in every way and on every API. None of their writes takes effect afterwards."""

import base64
import json
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from urllib.request import Request, urlopen

import grpc
import h2.connection
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.calls import get, put
from harness.nodes.cluster import paused, quorate_cluster
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2 as rpc
from quorate.testing.ports import HOST

PUT = "/etcdserverpb.KV/Put"
FORM = "application/x-www-form-urlencoded"


def encoded(key: str) -> bytes:
    return rpc.PutRequest(key=key.encode(), value=b"abandoned").SerializeToString()


@contextmanager
def grpc_deadline(node: Node, key: str) -> Iterator[None]:
    with calling(node.endpoint) as caller:
        with suppress(grpc.RpcError):
            caller.raw(PUT, encoded(key), timeout_s=0.2)
        yield


@contextmanager
def grpc_cancel(node: Node, key: str) -> Iterator[None]:
    with calling(node.endpoint) as caller:
        call = caller.channel.unary_unary(PUT).future(encoded(key))
        yield
        call.cancel()
        caller.unary("Maintenance/Status", rpc.StatusRequest())  # behind the reset on the same connection


@contextmanager
def grpc_disconnect(node: Node, key: str) -> Iterator[None]:
    with calling(node.endpoint) as caller:
        call = caller.channel.unary_unary(PUT).future(encoded(key))
        yield
    assert call.exception() is not None


@contextmanager
def connection(node: Node, data: bytes) -> Iterator[None]:
    with socket.create_connection((HOST, node.client_port)) as client:
        client.sendall(data)
        yield


def http1(method: str, path: str, body: Callable[[str], str]):
    def send(node: Node, key: str):
        content = body(key)
        head = f"{method} {path.format(key)} HTTP/1.1\r\nHost: {node.endpoint}\r\nContent-Type: {FORM}\r\n"
        return connection(node, f"{head}Content-Length: {len(content)}\r\n\r\n{content}".encode())

    return send


def http2(node: Node, key: str):
    client = h2.connection.H2Connection()
    client.initiate_connection()
    head = {":method": "PUT", ":scheme": "http", ":authority": node.endpoint, ":path": f"/v1/keys/{key}"}
    client.send_headers(1, list(head.items()))
    client.send_data(1, b"abandoned", end_stream=True)
    return connection(node, client.data_to_send())


def as_json(key: str) -> str:
    return json.dumps({"key": base64.b64encode(key.encode()).decode(), "value": "YWJhbmRvbmVk"})


WAYS = {
    "grpc-cancel": grpc_cancel,
    "grpc-disconnect": grpc_disconnect,
    "gateway": http1("POST", "/v3/kv/put", as_json),
    "v1-put": http1("PUT", "/v1/keys/{}", lambda _: "abandoned"),
    "v1-delete": http1("DELETE", "/v1/keys/{}", lambda _: ""),
    "v1-http2": http2,
    "v2": http1("PUT", "/v2/keys/{}", lambda _: "value=abandoned"),
    "grpc-deadline": grpc_deadline,  # last, so that the others arrive while it waits
}
MOMENTS = ("lost", "held")  # sent to a dead leader, and sent while there is none


def v2_value(node: Node, key: str, new: str = "") -> str:
    url = f"http://{node.endpoint}/v2/keys/{key}"
    request = Request(url, f"value={new}".encode(), method="PUT") if new else Request(f"{url}?quorum=true")
    with urlopen(request, timeout=30) as answer:
        return json.load(answer)["node"]["value"]


def test_writes_that_were_given_up_during_a_failover_never_take_effect() -> None:
    with quorate_cluster(3, "--enable-v2") as cluster, ThreadPoolExecutor() as pool:
        leader, member, third = cluster.leader_first()
        keys = [f"{moment}-{way}" for moment in MOMENTS for way in WAYS]
        for key in keys:
            put(member, key.encode(), b"before")
        for moment in MOMENTS:
            v2_value(member, f"{moment}-v2", "before")
        urlopen(f"http://{member.endpoint}/v1/keys/{keys[0]}", timeout=30).close()  # loads the application
        with paused(third, "consensus"):
            leader.kill()
            awaited = []
            with ExitStack() as clients:
                for moment in MOMENTS:
                    awaited.append(pool.submit(put, member, f"{moment}-awaited".encode(), b"written"))
                    for way, send in WAYS.items():
                        clients.enter_context(send(member, f"{moment}-{way}"))
                    wait_until(lambda: member.status()["leader"] == 0, "the member has lost its leader")
            member.status()
        wait_until(lambda: all(call.done() for call in awaited), "the awaited writes have ended")
        member.wait_ready()
        assert {key: get(member, key.encode()) for key in keys} == dict.fromkeys(keys, b"before")
        assert [v2_value(member, f"{moment}-v2") for moment in MOMENTS] == ["before"] * len(MOMENTS)
        wait_until(lambda: not any(call.exception() for call in awaited), "the awaited writes succeed in time", 0)
        assert "Traceback" not in member.log_path.read_text()


@pytest.mark.parametrize("is_leader", [False, True])
def test_writes_that_were_given_up_while_consensus_stood_never_take_effect(is_leader: bool) -> None:
    with quorate_cluster(3, "--enable-v2", "--election-timeout=2000") as cluster, ThreadPoolExecutor() as pool:
        leader = cluster.leader()
        member = next(node for node in cluster.nodes if (node is leader) == is_leader)
        for way in WAYS:
            put(member, way.encode(), b"before")
        v2_value(member, "v2", "before")
        urlopen(f"http://{member.endpoint}/v1/keys/v2", timeout=30).close()  # loads the application
        with paused(member, "consensus"):
            awaited = pool.submit(put, member, b"awaited", b"written")
            with ExitStack() as clients:
                for way, send in WAYS.items():
                    if way != "grpc-cancel":  # its last step needs consensus
                        clients.enter_context(send(member, way))
            urlopen(f"http://{member.endpoint}/version", timeout=30).close()  # api has seen the connections end
        awaited.result()
        member.wait_ready()
        assert {way: get(member, way.encode()) for way in WAYS} == dict.fromkeys(WAYS, b"before")
        assert "before" == v2_value(member, "v2")
