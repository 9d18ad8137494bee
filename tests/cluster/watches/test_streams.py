"""Watch streams of a real node, message by message, compared with the messages of etcd."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from harness.callers.rpc import Caller, calling
from harness.deadlines import wait_until
from harness.nodes.calls import WatchStream, put, refused
from harness.nodes.cluster import quorate_cluster, single_node
from harness.nodes.servers import Node
from quorate.proto import kv_pb2, rpc_pb2
from quorate.testing.ports import HOST
from quorate.wire import errors

REQUEST_BYTES_MAX = 100_000
PROGRESS_MS = 200
HASLEADER = (("hasleader", "true"),)
TIMEOUT_S = 30.0


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    flags = f"--max-request-bytes={REQUEST_BYTES_MAX}", f"--watch-progress-notify-interval={PROGRESS_MS}ms"
    with single_node(*flags) as started:
        yield started


def test_a_half_closed_stream_continues(caller: Caller) -> None:
    with WatchStream(caller) as stream:
        assert stream.create(b"half").created
        stream.half_close()
        revisions = [put(caller, b"half") for _ in range(3)]
        told = [event.kv.mod_revision for _ in revisions for event in stream.next().events]
        assert revisions == told


def test_a_half_closed_stream_of_the_gateway_continues(node: Node, caller: Caller) -> None:
    body = b'{"create_request":{"key":"Z2F0ZQ=="}}'
    head = b"POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(body)
    with socket.create_connection((HOST, node.client_port), TIMEOUT_S) as client:
        client.sendall(head + body)
        lines = client.makefile("rb")
        answers = (json.loads(line)["result"] for line in lines if line.startswith(b"{"))
        assert next(answers)["created"] is True
        revisions = [put(caller, b"gate") for _ in range(3)]
        told = [int(event["kv"]["mod_revision"]) for _ in revisions for event in next(answers)["events"]]
        assert revisions == told


@pytest.mark.parametrize("watch_id", [7, -7, (1 << 63) - 1, -(1 << 63)])
def test_a_client_may_choose_any_watch_id(caller: Caller, watch_id: int) -> None:
    with WatchStream(caller) as stream:
        assert stream.create(b"chosen", watch_id=watch_id).watch_id == watch_id
        again = stream.create(b"chosen", watch_id=watch_id)
        assert (again.created, again.canceled, again.watch_id) == (True, True, -1)
        assert errors.DUPLICATE_WATCH_ID.text == again.cancel_reason
        put(caller, b"chosen")
        assert stream.next().watch_id == watch_id
        stream.send_cancel(12345)  # no event is expected for this one
        stream.send_cancel(watch_id)
        cancelled = stream.next()
        assert (cancelled.canceled, cancelled.watch_id, cancelled.cancel_reason) == (True, watch_id, "")
        assert stream.create(b"chosen").watch_id == 0


@pytest.mark.parametrize(
    ("asked", "reason"),
    [
        ({"key": b"b", "range_end": b"a"}, errors.EMPTY_WATCHER_RANGE.text),
        ({"key": b"b", "start_revision": -1}, errors.COMPACTED.text),
        ({"key": b"b", "start_revision": -(1 << 63)}, errors.COMPACTED.text),
    ],
)
def test_an_invalid_watcher_gets_the_reason(caller: Caller, asked: dict[str, Any], reason: str) -> None:
    with WatchStream(caller) as stream:
        answer = stream.create(**asked)
        assert (answer.created, answer.canceled, answer.watch_id) == (True, True, -1)
        assert answer.cancel_reason == reason
        assert stream.create(b"b").watch_id == 0


def test_a_watcher_from_the_highest_possible_revision_waits(caller: Caller) -> None:
    with WatchStream(caller) as stream:
        assert stream.create(b"late", start_revision=(1 << 63) - 1).created
        put(caller, b"late")
        stream.request_progress()  # not answered while a start revision is in the future
        assert stream.create(b"late").created
        revision = put(caller, b"late")
        response = stream.next()
        assert (response.watch_id, response.events[0].kv.mod_revision) == (1, revision)


def test_progress_is_sent_at_the_interval_on_request(caller: Caller) -> None:
    with WatchStream(caller) as stream:
        stream.create(b"quiet/1")
        notified = stream.create(b"quiet/2", progress_notify=True).watch_id
        revisions = []
        for _ in range(3):
            revision = put(caller, b"elsewhere")
            response = stream.next()
            while response.header.revision < revision:  # it was already in transit
                response = stream.next()
            assert (response.watch_id, len(response.events), response.created) == (notified, 0, False)
            revisions.append(response.header.revision)
        assert revisions == sorted(revisions)


def test_manual_progress_covers_all_watchers_of_the_stream(caller: Caller) -> None:
    with WatchStream(caller) as stream:
        stream.create(b"asked/1")
        stream.create(b"asked/2", start_revision=1)
        revision = put(caller, b"asked/1")
        assert stream.next().events[0].kv.mod_revision == revision

        def is_told() -> bool:
            """No progress is reported while a watcher still reads history. The stream itself continues."""
            stream.request_progress()
            stream.send_create(b"asked/3")
            response = stream.next()
            while not response.created:
                assert (response.watch_id, len(response.events)) == (-1, 0)
                told.append(response.header.revision)
                response = stream.next()
            return bool(told)

        told: list[int] = []
        wait_until(is_told, "progress is told")
        assert told[0] >= revision


def test_large_responses_are_fragmented_on_request(caller: Caller) -> None:
    values = {b"large/%02d" % number: b"x" * 90_000 for number in range(20)}
    with WatchStream(caller) as stream:
        pieces = stream.create(b"large/", b"large0", fragment=True).watch_id
        whole = stream.create(b"large/", b"large0").watch_id
        for key, value in values.items():
            put(caller, key, value)
        for _ in values:
            stream.next(), stream.next()
        request = rpc_pb2.DeleteRangeRequest(key=b"large/", range_end=b"large0")
        with WatchStream(caller) as other:
            other.create(b"large/", b"large0", fragment=True, prev_kv=True)
            deleted = caller.unary("KV/DeleteRange", request).header.revision
            responses = [other.next()]
            while responses[-1].fragment:
                responses.append(other.next())
        assert len(responses) > 2
        assert all(response.ByteSize() < REQUEST_BYTES_MAX + 512 * 1024 for response in responses)
        events = [event for response in responses for event in response.events]
        assert [(event.kv.key, event.prev_kv.value) for event in events] == list(values.items())
        assert {event.kv.mod_revision for event in events} == {deleted}
        for response in (stream.next(), stream.next()):  # small without the values
            assert response.watch_id in (pieces, whole)
            assert (len(response.events), response.fragment) == (len(values), False)


def test_deletes_and_puts_can_be_filtered_out(caller: Caller) -> None:
    filters = rpc_pb2.WatchCreateRequest
    with WatchStream(caller) as stream:
        puts = stream.create(b"both", filters=[filters.NODELETE]).watch_id
        deletes = stream.create(b"both", filters=[filters.NOPUT]).watch_id
        put(caller, b"both")
        caller.unary("KV/DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"both"))
        told = {response.watch_id: response.events[0].type for response in (stream.next(), stream.next())}
        assert {puts: kv_pb2.Event.PUT, deletes: kv_pb2.Event.DELETE} == told


def test_only_streams_that_require_a_leader_end_without_one() -> None:
    with quorate_cluster(3) as cluster:
        leader, *others = cluster.leader_first()
        with (
            calling(others[0].endpoint, HASLEADER) as demanding,
            calling(others[0].endpoint) as patient,
            WatchStream(demanding) as ending,
            WatchStream(patient) as staying,
        ):
            assert ending.create(b"a").created
            assert staying.create(b"a").created
            leader.kill()
            others[1].kill()
            assert refused(ending.next) == ("UNAVAILABLE", errors.NO_LEADER.text)
            with WatchStream(demanding) as new:
                assert refused(new.next) == ("UNAVAILABLE", errors.NO_LEADER.text)
            others[1].start_and_wait()
            revision = put(others[1], b"a")
            assert [event.kv.mod_revision for event in staying.next().events] == [revision]
