"""Fair shares on a real member (docs/load.md). `bench/` has the latencies."""

import httpx
import pytest

from harness.callers import blocking, messages
from harness.nodes.cluster import quorate_cluster
from quorate.api.clients.shares import SHARE_UNITS
from quorate.proto import rpc_pb2


@pytest.mark.parametrize("has_shares", [True, False])
def test_a_flood_waits_beside_a_client_of_http_and_all_of_it_is_served(has_shares):
    with quorate_cluster(1, f"--fair-shares={has_shares}") as cluster:
        (endpoint,) = cluster.endpoints
        with httpx.Client(base_url=f"http://{endpoint}", timeout=30, trust_env=False) as http:
            http.post("/v3/kv/put", json={"key": "cXVpZXQ="}).raise_for_status()
            puts = (messages.put(b"%d" % number, b"v") for number in range(1000))
            answers = blocking.pipeline(endpoint, messages.KV_PUT, puts, SHARE_UNITS)
            assert len({rpc_pb2.PutResponse.FromString(answer).header.revision for answer in answers}) == 1000
            metrics = http.get("/metrics").text.splitlines()
    assert "quorate_share_refused_total 0" in metrics
    assert has_shares != ("quorate_share_delayed_total 0" in metrics)
