"""Work that `quorate grpc-proxy` shares among clients: JSON on the same port, kept answers and merged watchers."""

from __future__ import annotations

import base64
import json
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.calls import WatchStream
from harness.nodes.cluster import page, quorate_cluster
from harness.nodes.proxies import Proxy, proxy
from harness.nodes.servers import Cluster
from quorate.client import Client
from quorate.proto import rpc_pb2 as rpc
from tests.proxy.grpc.conftest import NAMESPACE

UNTIL_S = 20.0


def figure(started: Proxy, name: str) -> float:
    """One of the proxy's own metrics."""
    lines = page(started, "/proxy/metrics")[1].splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"etcd_grpc_proxy_{name} "))


class Watching(WatchStream):
    """One Watch stream of a client."""

    def cancel(self, watch_id: int) -> rpc.WatchResponse:
        """The answer to the end of a watcher."""
        self.send_cancel(watch_id)
        return self.next()

    def progress(self) -> rpc.WatchResponse:
        """The revision that all watchers have reached."""
        self.request_progress()
        return self.next()

    def revisions(self, count: int) -> list[tuple[int, int]]:
        """Watch id and revision of the next events."""
        seen: list[tuple[int, int]] = []
        while len(seen) < count:
            answer = self.next()
            seen += [(answer.watch_id, event.kv.mod_revision) for event in answer.events]
        return seen


@contextmanager
def watching(endpoint: str) -> Iterator[Watching]:
    with calling(endpoint) as caller, Watching(caller) as stream:
        yield stream


def test_equal_watchers_of_many_clients_need_one_at_the_member(spaced: Proxy) -> None:
    merged = figure(spaced, "watchers_coalescing_total")
    with Client([spaced.endpoint]) as client, watching(spaced.endpoint) as one, watching(spaced.endpoint) as other:
        wanted = {"key": b"m/", "range_end": b"m0"}
        first = client.put("m/0", "before").header.revision
        assert one.create(**wanted).created
        assert other.create(**wanted, watch_id=7).watch_id == 7
        assert figure(spaced, "watchers_coalescing_total") == merged + 1
        second = client.put("m/1", "a").header.revision
        assert [(0, second)] == one.revisions(1)
        assert [(7, second)] == other.revisions(1)
        assert one.create(**wanted, start_revision=second).watch_id == 1, "the proxy still has this event"
        assert [(1, second)] == one.revisions(1)
        assert one.create(**wanted, start_revision=first).watch_id == 2, "a member has this one"
        assert [(2, first), (2, second)] == one.revisions(2)
        assert one.cancel(0).canceled
        third = client.put("m/2", "b").header.revision
        assert {(1, third), (2, third)} == set(one.revisions(2))
        assert other.progress().header.revision >= third
        assert one.progress().watch_id == -1


def test_progress_is_answered_in_an_idle_store_beside_a_watcher_of_the_future(spaced: Proxy) -> None:
    with Client([spaced.endpoint]) as client, watching(spaced.endpoint) as one, watching(spaced.endpoint) as other:
        now = client.put("idle", "v").header.revision
        assert other.create(key=b"future", start_revision=now + 100).created
        assert one.create(key=b"idle").created
        assert one.progress().header.revision == now
        assert other.create(key=b"idle", prev_kv=True, start_revision=now + 1).watch_id == 1
        client.put("idle", "w")
        assert [(1, now + 1)] == other.revisions(1)


def test_a_refused_watcher_gets_the_error_of_the_member(spaced: Proxy) -> None:
    with watching(spaced.endpoint) as stream:
        assert stream.create(key=b"a", watch_id=3).watch_id == 3
        refused = stream.create(key=b"b", watch_id=3)
        assert (refused.watch_id, refused.created, refused.canceled) == (-1, True, True)
        assert refused.cancel_reason == "mvcc: duplicate watch ID provided on the WatchStream"
        assert stream.create(key=b"c", range_end=b"b").canceled
        assert stream.create(key=b"d").watch_id == 0


def test_a_compacted_start_is_reported_as_by_the_member(spaced: Proxy) -> None:
    with Client([spaced.endpoint]) as client, watching(spaced.endpoint) as stream:
        client.put("compacted", "1")
        revision = client.put("compacted", "2").header.revision
        client.compact(revision)
        assert stream.create(key=b"compacted", start_revision=revision - 1).created
        ended = stream.next()
        assert (ended.canceled, ended.compact_revision) == (True, revision)


def test_a_serializable_read_is_kept_until_the_next_write(spaced: Proxy) -> None:
    with Client([spaced.endpoint]) as client, calling(spaced.endpoint) as caller:
        read = rpc.RangeRequest(key=b"kept", serializable=True)

        def value() -> bytes:
            found: bytes = caller.unary("KV/Range", read).kvs[0].value
            return found

        def is_kept() -> bool:
            hits = figure(spaced, "cache_hits_total")
            return value() == value() and figure(spaced, "cache_hits_total") > hits

        client.put("kept", "1")
        wait_until(is_kept, "two reads follow each other closely")
        assert value() == b"1"
        client.put("kept", "2")
        assert value() == b"2"


def posted(endpoint: str, path: str, body: dict[str, Any]) -> Any:
    return urllib.request.urlopen(f"http://{endpoint}{path}", json.dumps(body).encode(), timeout=UNTIL_S)


def test_the_json_gateway_answers_on_the_same_port(spaced: Proxy, cluster: Cluster) -> None:
    key, word = (base64.b64encode(octets).decode() for octets in (b"json", b"hello"))
    with posted(spaced.endpoint, "/v3/watch", {"create_request": {"key": key}}) as events:
        assert json.loads(events.readline())["result"]["created"]
        posted(spaced.endpoint, "/v3/kv/put", {"key": key, "value": word}).close()
        (event,) = json.loads(events.readline())["result"]["events"]
        assert (event["kv"]["key"], event["kv"]["value"]) == (key, word)
    with posted(spaced.endpoint, "/v3/kv/range", {"key": key}) as answer:
        assert json.loads(answer.read())["kvs"][0]["value"] == word
    with Client(cluster.endpoints) as client:
        assert client.get(NAMESPACE + "json").kvs[0].value == b"hello"
    with pytest.raises(urllib.error.HTTPError) as refused:
        posted(spaced.endpoint, "/v3/kv/put", {})
    assert json.loads(refused.value.read())["message"] == "etcdserver: key is not provided"


def test_the_loss_of_the_member_ends_merged_watches_so_that_clients_resume(tmp_path: Path) -> None:
    with quorate_cluster() as cluster:
        words = ("grpc-proxy", "start", "--endpoints", cluster.endpoints[0])
        with proxy(tmp_path, *words) as started, watching(started.endpoint) as one, watching(started.endpoint) as other:
            for stream in (one, other):
                stream.create(key=b"a")
            cluster.nodes[0].kill()
            for stream in (one, other):
                with pytest.raises(grpc.RpcError) as ended:
                    stream.next()
                assert ended.value.code() is grpc.StatusCode.UNAVAILABLE
