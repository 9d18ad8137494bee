"""The sums of clients: their period, their bounds, and the prefixes of requests."""

from random import Random

import pytest

from quorate.api.clients.prefixes import PREFIX_BYTES_MAX, key_in, prefix_of
from quorate.api.clients.usage import CLIENTS_MAX, OTHERS, PERIOD_S, PREFIXES_MAX, ClientIdentity, ClientUsage, Usages
from quorate.proto import rpc_pb2 as rpc

ALICE = ClientIdentity("10.0.0.1", "alice", "grpc")


def test_a_steady_load_has_its_rate_at_any_moment_and_is_forgotten_after_two_periods():
    usages = Usages()
    for tenth in range(300):
        if tenth >= 100:
            sums, seconds = usages.recent(tenth / 10)
            assert pytest.approx(70) == sums[ALICE].calls / seconds
        usages.of(ALICE, tenth / 10).calls += 7
    assert {} == usages.recent(30 + PERIOD_S)[0]


def test_clients_beyond_the_bound_are_summed_up():
    usages = Usages()
    for number in range(2 * CLIENTS_MAX):
        usages.of(ClientIdentity(str(number), "", "v1"), 1.0).calls += 1
    sums, _ = usages.recent(1.0)
    assert (CLIENTS_MAX + 1, CLIENTS_MAX) == (len(sums), sums[OTHERS].calls)


def test_a_frequent_prefix_is_found_among_countless_others():
    usage, dice = ClientUsage(), Random(1)
    for number in range(5000):
        usage.count_prefix(b"hot/" if dice.random() < 0.3 else b"%d/" % number, 1)
    assert (b"hot/", PREFIXES_MAX) == (max(usage.prefixes, key=usage.prefixes.get), len(usage.prefixes))


@pytest.mark.parametrize(
    ("key", "prefix"),
    [
        (b"/registry/pods/default/web", b"/registry/pods/"),
        (b"/registry/pods/", b"/registry/pods/"),
        (b"app/x", b"app/"),
        (b"/x", b"/"),
        (b"flat", b"flat"),
        (b"\xff\n/a", b"\xff\n/"),
        (b"x" * 10_000 + b"/", b"x" * PREFIX_BYTES_MAX),
    ],
    ids=range(7),
)
def test_a_prefix_is_the_first_two_folders(key, prefix):
    assert prefix == prefix_of(key)


@pytest.mark.parametrize(
    ("method", "message"),
    [
        ("KV/Range", rpc.RangeRequest(key=b"k", range_end=b"l", limit=5)),
        ("KV/Put", rpc.PutRequest(key=b"k", value=b"v")),
        ("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"k")),
        ("KV/Txn", rpc.TxnRequest(compare=[{"key": b"k"}])),
        ("KV/Txn", rpc.TxnRequest(failure=[{"request_range": {"key": b"k"}}])),
        ("Watch/Watch", rpc.WatchRequest(create_request={"key": b"k"})),
    ],
)
def test_the_key_of_a_request_is_found_and_a_broken_request_has_none(method, message):
    path = f"/etcdserverpb.{method}".encode()
    assert b"k" == key_in(path, message.SerializeToString())
    assert b"" == key_in(path, b"\xff")
