"""`quoratectl clients`, `disconnect` and `limit` on real members (docs/load.md)."""

import json
import time
from base64 import b64encode
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial

import grpc
import httpx
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes import members, releases
from harness.nodes.calls import WatchStream, ask, outcome, put
from harness.nodes.cluster import SERVICES, paused, quorate_cluster, restart_service
from harness.nodes.secure import Secured, secured_cluster
from quorate.api.clients.usage import PERIOD_S
from quorate.ctl import quoratectl
from quorate.node.tls.certificates import Purpose, Subject
from quorate.proto import rpc_pb2 as rpc

REFUSED = ("RESOURCE_EXHAUSTED", "etcdserver: too many requests")
TIMEOUT_S = 30.0


@dataclass
class Site:
    """Two members with two api workers each. Clients need certificates, and auth is off."""

    secured: Secured

    def _files(self, name):
        return self.secured.authority.files(name, Subject(name), Purpose.CLIENT)[:2]

    def grpc(self, name, member=0, metadata=()):
        credentials = self.secured.authority.credentials(*self._files(name))
        return calling(self.secured.cluster.endpoints[member], metadata, credentials)

    def http(self, name, member=0, **options):
        context = self.secured.authority.dialler(*self._files(name))
        url = f"https://{self.secured.cluster.endpoints[member]}"
        return httpx.Client(base_url=url, verify=context, timeout=TIMEOUT_S, trust_env=False, **options)

    def spread_limits(self):
        """Wait until each worker has the limits, which reach it a moment after the answer to their change.

        After a linearizable read, consensus has sent them. The question for the clients follows on the same channels.
        """
        for member in (0, 1):
            with self.http("root", member) as http:
                http.get("/v1/keys", params={"prefix": "none"}).raise_for_status()
                wait_until(lambda: not http.get("/v1/clients").json()["silent"], "all workers answer")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with secured_cluster(tmp_path_factory.mktemp("load"), 2, "--api-workers=2", "--enable-v2") as secured:
        site = Site(secured)
        site.spread_limits()  # so all workers answer
        yield site


@pytest.fixture
def run(capfd):
    def run(*words, status=0):
        found = quoratectl.run(list(words))
        printed = capfd.readouterr()
        assert status == found, printed.err
        return printed.out + printed.err

    return run


@pytest.fixture
def ctl(site, run):
    return partial(run, *site.secured.etcdctl_flags)


def rows_of(ctl, user):
    listed = json.loads(ctl("clients", "--limit=100", "-w", "json"))["clients"]
    return {each["api"]: each for each in listed if each["user"] == user}


def is_limited(caller):
    return any(outcome(put, caller, b"/app/prod/x") == REFUSED for _ in range(20))


@contextmanager
def watching(caller, *keys):
    with WatchStream(caller, TIMEOUT_S) as stream:
        for key in keys:
            assert stream.create(key).created
        yield stream.call


def rows_after_calls_of(site, ctl, user):
    with site.grpc(user, 1) as caller, watching(caller, b"/app/prod/a", b"/app/prod/b"):
        caller.unary("KV/Put", rpc.PutRequest(key=b"/app/prod/x", value=bytes(500_000)))
        caller.unary("KV/Range", rpc.RangeRequest(key=b"/app/prod/x"))
        with site.http(user, 1, headers={"Connection": "close"}) as http:
            for _ in range(12):  # on both workers, almost certainly
                http.post("/v3/kv/range", json={"key": b64encode(b"jobs/1").decode()}).raise_for_status()
            http.get("/v1/keys?prefix=%FF%2Fx").raise_for_status()
            http.get("/v2/keys/old/key")
            http.get("/health")
        return rows_of(ctl, user)


def test_clients_of_every_api_are_listed_from_another_member(site, ctl):
    for attempt in range(10):  # a worker's first request to /v1 or /v2 may take longer than calls are remembered
        began = time.monotonic()
        found = rows_after_calls_of(site, ctl, f"lister{attempt}")
        if time.monotonic() - began < PERIOD_S:
            break
    shown = {
        api: (row.get("prefix", row.get("prefix_base64")), row["connections"], row["watchers"])
        for api, row in found.items()
    }
    assert {
        "grpc": ("/app/prod/", 1, 2),
        "gateway": ("jobs/", 0, 0),
        "v1": ("/y8=", 0, 0),
        "v2": ("/old/", 0, 0),
        "http": (None, 0, 0),
    } == shown
    assert ["grpc", "gateway"] == list(found)[:2]
    assert {("infra2", "127.0.0.1")} == {(row["member"], row["address"]) for row in found.values()}
    assert 0.8 <= found["gateway"]["calls_per_s"] <= 2.4
    assert 50_000 <= found["grpc"]["sent_bytes_per_s"] <= 101_000


def test_a_disconnect_closes_only_the_connections_of_that_client(site, ctl):
    with ExitStack() as stack:
        callers = [stack.enter_context(site.grpc(*who)) for who in (("gone", 0), ("gone", 1), ("kept", 1))]
        *gone, kept = (stack.enter_context(watching(caller, b"k")) for caller in callers)
        http = stack.enter_context(site.http("gone", 1))
        lines = stack.enter_context(http.stream("GET", "/v1/watch", headers={"Accept": "application/x-ndjson"}))
        assert 1 == rows_of(ctl, "gone")["v1"]["watchers"]
        assert "closed 3 connections\n" == ctl("disconnect", "127.0.0.1", "gone")
        for stream in gone:
            with pytest.raises(grpc.RpcError, match="UNAVAILABLE"):
                next(stream)
        with pytest.raises(httpx.TransportError):
            lines.read()
        callers[2].unary("KV/Put", rpc.PutRequest(key=b"k"))
        assert next(kept).events
    assert "disconnected a client" in site.secured.cluster.nodes[1].log_tail()
    assert "no open connection" in ctl("disconnect", "127.0.0.1", "root", "--api=v1", status=1)  # its own is spared


def test_a_limit_holds_for_open_connections_on_each_member_until_it_is_removed(site, ctl):
    with site.grpc("busy", 0) as here, site.grpc("busy", 1) as there, site.grpc("quiet") as quiet:
        assert not is_limited(here)
        assert "busy is limited to 1 call a second" in ctl("limit", "set", "busy", "--calls=1")
        site.spread_limits()
        assert is_limited(here)
        assert is_limited(there)
        assert not is_limited(quiet)
        assert {"user": "busy", "calls_per_s": 1, "bytes_per_s": 0} in json.loads(ctl("limit", "list", "-w=json"))[
            "limits"
        ]
        assert rows_of(ctl, "busy")["grpc"]["refused_per_s"] > 0
        ctl("limit", "remove", "busy")
        site.spread_limits()
        assert not is_limited(here)
        assert not is_limited(there)
    with site.http("root") as http:
        assert 'quorate_limit_refused_total{rate="calls"} 0' not in (page := http.get("/metrics").text)
        assert 'quorate_limit_refused_total{rate="calls"}' in page


def test_a_user_above_the_limit_changes_nothing_but_keeps_leases_health_and_the_way_out(site, ctl):
    with site.grpc("spent") as caller, site.http("spent") as http:
        lease = caller.unary("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=600)).ID
        http.put("/v2/keys/alive", data={"value": "1", "ttl": "600"}).raise_for_status()
        caller.unary("KV/Put", rpc.PutRequest(key=b"large", value=bytes(100_000)))
        ctl("limit", "set", "spent", "--bytes=1kB")
        site.spread_limits()
        revision = caller.unary("KV/Range", rpc.RangeRequest(key=b"large")).header.revision  # uses up a minute

        assert REFUSED == outcome(put, caller, b"/app/prod/x")
        with site.grpc("spent", metadata=(("grpcgateway-accept", "*/*"),)) as disguised:
            assert REFUSED == outcome(put, disguised, b"/app/prod/x")
        with pytest.raises(grpc.RpcError, match=REFUSED[1]):
            next(caller.stream("KV/RangeStream", [rpc.RangeRequest(key=b"k")]))
        for method, path, body in (
            ("POST", "/v3/kv/put", '{"key": "aw=="}'),
            ("POST", "/v3/kv/range", '{"key": "aw=="}'),
            ("POST", "/v3/kv/range", "{"),
            ("PUT", "/v1/keys/k", "v"),
            ("PUT", "/v2/keys/k?value=v", ""),
        ):
            answer = http.request(method, path, content=body)
            assert (429, REFUSED[1]) == (answer.status_code, answer.json()["message"]), path
            assert 1 < int(answer.headers["Retry-After"]) <= 60

        assert next(caller.stream("Lease/LeaseKeepAlive", [rpc.LeaseKeepAliveRequest(ID=lease)])).TTL
        with watching(caller, b"k"):
            pass
        for method, request in (
            ("KV/Range", rpc.RangeRequest(key=b"health")),
            ("KV/Range", rpc.RangeRequest(key=b"/registry/health")),
            ("Maintenance/Alarm", rpc.AlarmRequest()),
            ("Cluster/MemberList", rpc.MemberListRequest()),
        ):
            assert outcome(caller.unary, method, request) is None, request
        assert revision == caller.unary("Maintenance/Status", rpc.StatusRequest()).header.revision
        for method, path, body in (
            ("GET", "/health", ""),
            ("GET", "/readyz", ""),
            ("POST", "/v3/kv/range", '{"key": "aGVhbHRo"}'),
            ("POST", "/v3/maintenance/status", "{}"),
            ("POST", "/v3/lease/keepalive", json.dumps({"ID": lease})),
            ("PUT", f"/v1/leases/{lease:x}", ""),
            ("PUT", "/v2/keys/alive?refresh=true&ttl=600", ""),
            ("GET", "/v1/clients", ""),
            ("DELETE", "/v1/limits/spent", ""),
        ):
            assert http.request(method, path, content=body).is_success, path
        site.spread_limits()
        assert outcome(put, caller, b"/app/prod/x") is None


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ("clients x", "takes no arguments"),
        ("clients --limit=0", "limit: Input should be greater"),
        ("disconnect", "takes an address"),
        ("disconnect 192.0.2.1 --api=ftp", "api: Input should be 'grpc'"),
        ("limit set a", "give --calls or --bytes"),
        ("limit set a --calls=-1", "give --calls or --bytes"),
        ("limit set a --calls=10000000000000", "calls_per_s: Input should be less"),
        ("limit set a --bytes=much", "is no size"),
        ("limit set 127.0.0.1 --calls=1", "is an address"),
        ("limit set - --calls=1", "a limit needs a user"),
        (f"limit set {'a' * 129} --calls=1", "at most 128 characters"),
        ("limit remove nobody", "this user has no limit"),
    ],
    ids=lambda text: text[:30],
)
def test_bad_input_gets_a_sentence(site, capfd, words, sentence):
    assert 0 != quoratectl.run([*site.secured.etcdctl_flags, *words.split()])
    assert sentence in capfd.readouterr().err


def test_a_member_that_does_not_answer_is_named(site, ctl):
    with paused(site.secured.cluster.nodes[1], "api"):
        printed = ctl("clients")
    assert "infra1" in printed
    assert "member infra2 did not answer" in printed


def test_with_auth_only_root_may_ask_and_tokens_name_the_users(run):
    with quorate_cluster(1, "--bcrypt-cost=4") as cluster, ExitStack() as stack:
        (node,) = cluster.nodes
        http = stack.enter_context(httpx.Client(base_url=f"http://{node.endpoint}", timeout=TIMEOUT_S, trust_env=False))
        for name, roles in (("root", ["root"]), ("a/b", [])):
            http.post("/v1/users", json={"name": name, "password": "good", "roles": roles}).raise_for_status()
        node.call("/etcdserverpb.Auth/AuthEnable", b"")
        token = http.post("/v1/session", json={"name": "a/b", "password": "good"}).json()["token"]
        routes = ("GET /clients", "DELETE /clients/127.0.0.1", "GET /limits", "PUT /limits/x", "DELETE /limits/x")
        for method, path in map(str.split, routes):
            ask = partial(http.request, method, f"/v1{path}", json={"calls_per_s": 1} if method == "PUT" else None)
            assert (401, 403) == (ask().status_code, ask(headers={"Authorization": token}).status_code), path
        ctl = partial(run, "--endpoints", node.endpoint, "--user=root:good")
        for name in ("root", "a/b"):
            ctl("limit", "set", name, "--calls=1")
        assert is_limited(stack.enter_context(calling(node.endpoint, (("token", token),))))
        statuses = {http.post("/v3/kv/put", json={}, headers={"Authorization": token}).status_code for _ in range(20)}
        assert 429 in statuses
        assert {"grpc", "gateway", "v1"} == rows_of(ctl, "a/b").keys()
        ctl("limit", "remove", "root")


def enforced(node):
    try:
        return httpx.get(f"http://{node.endpoint}/v1/limits", timeout=TIMEOUT_S, trust_env=False).json().get("limits")
    except httpx.TransportError:
        return None


def test_limits_survive_restarts_and_reach_a_new_member_by_a_snapshot(run):
    wanted = [{"user": "a", "calls_per_s": 7, "bytes_per_s": 0}]
    with quorate_cluster(1, "--snapshot-catchup-entries=1") as cluster:
        (node,) = cluster.nodes
        run("--endpoints", node.endpoint, "limit", "set", "a", "--calls=7")
        for service in SERVICES:
            restart_service(node, service)
            node.wait_ready()
            wait_until(lambda: wanted == enforced(node), f"the limit after a restart of {service}")

        segments = node.data_dir / "member" / "wal"
        first = min(segments.glob("*.wal"))

        def has_dropped_the_entry():
            ask(node, "KV/Put", rpc.PutRequest(key=b"k", value=bytes(300_000)))
            return not first.exists()

        wait_until(has_dropped_the_entry, "the log no longer has the limit")
        members.grow(cluster, node, "new")
        for each in cluster.nodes:
            each.kill()
        cluster.start()
        wait_until(lambda: [wanted] * 2 == list(map(enforced, cluster.nodes)), "both members have the limit")


def test_only_the_first_limit_ends_the_way_back_to_the_last_release(run):
    with quorate_cluster(3) as cluster:
        first, _, third = cluster.nodes
        ctl, new = partial(run, "--endpoints", first.endpoint), third.product

        def install(product):
            third.stop()
            third.product = product
            third.start()

        ctl("clients")
        ctl("limit", "remove", "a", status=1)
        install(releases.release("0.2.0"))
        third.wait_ready()
        assert "member infra3 is older than 0.3.0" in ctl("clients")
        assert "infra3 is too old" in ctl("limit", "set", "a", "--calls=1", status=1)
        install(new)
        third.wait_ready()
        ctl("limit", "set", "a", "--calls=1")
        wait_until(lambda: enforced(third), "the third member has the limit")
        install(releases.release("0.2.0"))
        third.wait_ended()
        assert "start the member with version 0.3.0 or newer" in third.log_tail()
