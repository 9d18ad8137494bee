"""KV.RangeStream of a real node: the merged parts equal the answer of Range, at one revision."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from harness.callers.rpc import Caller, calling
from harness.nodes.calls import refused
from harness.nodes.cluster import quorate_cluster
from quorate.proto import rpc_pb2
from quorate.wire import errors

KEYS = 1500
WHOLE = {"key": b"k", "range_end": b"l"}


@pytest.fixture(scope="module")
def caller() -> Iterator[Caller]:
    """A client of a node with small values, then large ones, then small ones."""
    with quorate_cluster(1) as cluster, calling(cluster.nodes[0].endpoint) as made:
        for first in range(0, KEYS, 100):
            request = rpc_pb2.TxnRequest()
            for number in range(first, first + 100):
                value = b"v" * (12_000 if 700 <= number < 800 else 20)
                request.success.add().request_put.CopyFrom(rpc_pb2.PutRequest(key=b"k%04d" % number, value=value))
            made.unary("KV/Txn", request)
        yield made


def parts(caller: Caller, **options: object) -> list[rpc_pb2.RangeResponse]:
    request = rpc_pb2.RangeRequest(**options)  # type: ignore[arg-type]
    return [part.range_response for part in caller.stream("KV/RangeStream", [request], 20.0)]


def merged(found: list[rpc_pb2.RangeResponse]) -> rpc_pb2.RangeResponse:
    whole = rpc_pb2.RangeResponse()
    for part in found:
        whole.MergeFrom(part)
    return whole


@pytest.mark.parametrize(
    "options",
    [
        WHOLE,
        {"key": b"k0700"},
        {"key": b"absent"},
        {"key": b"\0", "range_end": b"\0"},
        *({**WHOLE, "limit": limit} for limit in (1, 5, 10, 11, 1000, KEYS - 1, KEYS, KEYS + 1)),
        {**WHOLE, "keys_only": True},
        {**WHOLE, "count_only": True},
        {**WHOLE, "serializable": True, "limit": 700},
        {**WHOLE, "revision": 5},
        {**WHOLE, "revision": 12, "limit": 30},
        {**WHOLE, "sort_target": "VALUE"},
        {**WHOLE, "sort_order": "ASCEND"},
    ],
    ids=str,
)
def test_the_parts_together_equal_a_range(caller: Caller, options: dict[str, object]) -> None:
    found = parts(caller, **options)
    expected = caller.unary("KV/Range", rpc_pb2.RangeRequest(**options))  # type: ignore[arg-type]
    assert expected == merged(found)
    assert all(not part.HasField("header") and not part.count and not part.more for part in found[:-1])


def test_the_number_and_size_of_parts_is_limited(caller: Caller) -> None:
    found = parts(caller, **WHOLE)
    assert 10 == len(found[0].kvs)
    assert 5 < len(found) < 20
    assert max(part.ByteSize() for part in found) < 5 * 1024 * 1024


def test_later_parts_do_not_contain_newer_writes(caller: Caller) -> None:
    stream = caller.stream("KV/RangeStream", [rpc_pb2.RangeRequest(**WHOLE)], 20.0)
    first = next(stream).range_response
    revision = caller.unary("KV/Put", rpc_pb2.PutRequest(key=b"k9999")).header.revision
    caller.unary("KV/DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"k9999"))
    whole = merged([first, *(part.range_response for part in stream)])
    assert (KEYS, revision - 1) == (whole.count, whole.header.revision)
    assert b"k9999" not in {pair.key for pair in whole.kvs}


REFUSED = {
    "DESCEND": (errors.RANGE_STREAM_SORT, {**WHOLE, "sort_order": "DESCEND"}),
    "by value": (errors.RANGE_STREAM_SORT, {**WHOLE, "sort_order": "ASCEND", "sort_target": "VALUE"}),
    "filters": (errors.RANGE_STREAM_FILTER, {**WHOLE, "min_mod_revision": 3}),
    "no key": (errors.EMPTY_KEY, {}),
    "the future": (errors.FUTURE_REV, {**WHOLE, "revision": 1 << 40}),
}


@pytest.mark.parametrize(("error", "options"), REFUSED.values(), ids=REFUSED)
def test_ranges_without_support_for_parts_are_rejected(
    caller: Caller, error: errors.EtcdError, options: dict[str, object]
) -> None:
    assert (error.code.name, error.text) == refused(parts, caller, **options)


def test_a_compaction_beyond_its_revision_ends_the_stream(caller: Caller) -> None:
    for number in range(300):
        caller.unary("KV/Put", rpc_pb2.PutRequest(key=b"large%03d" % number, value=b"v" * 100_000))
    request = rpc_pb2.RangeRequest(key=b"large", range_end=b"largf")
    stream = caller.stream("KV/RangeStream", [request], 20.0)
    received = [next(stream)]
    revision = caller.unary("KV/Put", rpc_pb2.PutRequest(key=b"later")).header.revision
    caller.unary("KV/Compact", rpc_pb2.CompactionRequest(revision=revision))
    assert (errors.COMPACTED.code.name, errors.COMPACTED.text) == refused(received.extend, stream)
    assert 10 <= sum(len(part.range_response.kvs) for part in received) < 300
