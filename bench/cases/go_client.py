"""The cases under etcd's own program `benchmark`, which uses the real Go client and a fixed number of calls."""

import re
import subprocess
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

from bench.cases.basic import BIG_QUOTA, Case, Context, Figures, Goal
from harness.callers import messages
from harness.nodes import secure, servers
from harness.programs import go
from harness.tls.authority import Authority
from quorate.node.tls.certificates import Purpose, Subject

PACKAGE: Final = "go.etcd.io/etcd/v3/tools/benchmark"
RUN_S_MAX: Final = 300
QUICK_SHARE: Final = 20  # of the calls, in a quick run
MEAN_GOAL: Final = Goal("throughput", at_least=1.3)  # for the geometric mean of all cases

MANY: Final = "--conns 100 --clients 1000"
FEW: Final = "--conns 2 --clients 100"
PUT: Final = "put --key-size 8 --sequential-keys --key-space-size 1000000"
FILL: Final = f"{FEW} put --key-size 8 --sequential-keys --key-space-size 500 --val-size 3000 --total 500"


class LoadFailedError(Exception):
    """The program reported failed calls, or no figures."""


@dataclass(frozen=True, slots=True)
class Load:
    """A command line of the program, and the cluster for it. The last word of `words` is the flag for `calls`."""

    members: int
    words: str
    calls: int
    has_tls: bool = False
    is_filled: bool = False  # with 500 values of 3 kB

    def __call__(self, context: Context) -> Figures:
        cluster = self._cluster(context)
        calls = self.calls // QUICK_SHARE if context.quick else self.calls
        before_s = cluster.usage().cpu_seconds
        figures = parse(_run(cluster, f"{self.words} {calls}"))
        return {**figures, "cpu_s": cluster.usage().cpu_seconds - before_s}

    def _cluster(self, context: Context) -> servers.Cluster:
        """All rounds of a case use one cluster. That of the previous case is removed."""
        name = f"go {self}"
        if name not in context.kept:
            for previous in [kept for kept in context.kept if kept.startswith("go ")]:
                context.kept.pop(previous).remove()
            cluster = servers.cluster(context.product, self.members, context.parent, BIG_QUOTA)
            context.kept[name] = context.stack.enter_context(cluster)
            if self.has_tls:
                _encrypt(cluster)
            cluster.start()
            cluster.nodes[0].call(messages.KV_PUT, messages.put(b"foo", bytes(256)))
            if self.is_filled:
                _run(cluster, FILL)
        return context.kept[name]


def parse(output: str) -> Figures:
    """The figures of the last summary in the program's output. Raises LoadFailedError."""
    rates = re.findall(r"Requests/sec:\s+([\d.e+]+)", output)
    slowest = re.findall(r"99% in ([\d.e+-]+) secs", output)
    if "Error distribution" in output or not rates:
        raise LoadFailedError(output[-2000:])
    return {"throughput": float(rates[-1]), **({"p99_ms": float(slowest[-1]) * 1e3} if slowest else {})}


@cache
def program() -> Path:
    """Build the program if it has changed. Needs Go."""
    if not go.is_installed():
        raise servers.NotInstalledError("the cases go-* need Go, which builds etcd's program `benchmark`")
    path = go.BUILT / "benchmark"
    go.build("benchmark", PACKAGE, path)
    return path


def _encrypt(cluster: servers.Cluster) -> None:
    authority = Authority(cluster.directory, "bench")
    cert, key, _ = authority.files("client", Subject("client"), Purpose.CLIENT)
    for node in cluster.nodes:
        secure.encrypt(authority, node)
        node.context = authority.dialler(cert, key)
        node.context.set_alpn_protocols(["h2"])


def _run(cluster: servers.Cluster, words: str) -> str:
    is_encrypted = cluster.nodes[0].context is not None
    endpoints = ",".join(f"http{'s' * is_encrypted}://{endpoint}" for endpoint in cluster.endpoints)
    files = ("--cacert", "bench-ca.pem", "--cert", "client.pem", "--key", "client-key.pem") if is_encrypted else ()
    command = [str(program()), "--endpoints", endpoints, *files, "--precise", *words.split()]
    done = subprocess.run(
        command, cwd=cluster.directory, capture_output=True, text=True, errors="replace", timeout=RUN_S_MAX, check=False
    )
    if done.returncode:
        raise LoadFailedError(done.stderr[-2000:])
    return done.stdout


def _case(name: str, title: str, load: Load, p99: float | None = None) -> Case:
    cluster = f"{'one member' if load.members == 1 else 'three members'}{', TLS' * load.has_tls}"
    goals = (Goal("throughput", at_least=0.9), Goal("p99_ms", at_most=p99), Goal("cpu_s", at_most=1.15))
    return Case(f"go-{name}", f"{title}; {cluster}", load, goals)


_STM: Final = "stm --keys 10000 --keys-per-txn 2 --txn-wr-percent 50 --isolation r --val-size 1000"
_WATCH: Final = "watch --streams 10 --watch-per-stream 100 --watched-key-total 100 --put-rate 100000"

# fmt: off
GO_CASES: Final = (
    _case("put-alone", "1 client puts 256 bytes", Load(3, f"{PUT} --val-size 256 --total", 1500)),
    _case("put-many", "1,000 clients put 256 bytes", Load(3, f"{MANY} {PUT} --val-size 256 --total", 20_000)),
    _case("get-alone", "1 client reads a key", Load(3, "range foo --total", 3000)),
    _case("get-many", "1,000 clients read a key", Load(3, f"{MANY} range foo --total", 30_000)),
    _case("tls-put-alone", "1 client puts 3 kB", Load(3, f"{PUT} --val-size 3000 --total", 1200, has_tls=True)),
    _case("tls-put-10", "10 clients put 3 kB",
          Load(3, f"--conns 3 --clients 10 {PUT} --val-size 3000 --total", 4000, has_tls=True)),
    _case("tls-put-3k", "100 clients put 3 kB", Load(3, f"{FEW} {PUT} --val-size 3000 --total", 8000, has_tls=True)),
    _case("tls-put-100k", "10 clients put 100 kB",
          Load(3, f"--conns 2 --clients 10 {PUT} --val-size 100000 --total", 600, has_tls=True), p99=1.2),
    _case("tls-stm", "100 clients read and change two keys", Load(3, f"{FEW} {_STM} --total", 5000, has_tls=True)),
    _case("txn-128", "10 clients put 128 keys at once",
          Load(1, "--conns 2 --clients 10 txn-put --txn-ops 128 --key-space-size 100000 --val-size 256 --total", 800),
          p99=1.2),
    _case("tls-page-500", "4 clients list 500 values of 3 kB",
          Load(1, "--conns 2 --clients 4 range \x01 \U0010ffff --limit 500 --total", 400, True, is_filled=True)),
    _case("mixed", "100 clients put and list",
          Load(1, f"{FEW} txn-mixed --key-space-size 500 --limit 100 --val-size 1000 --total", 4000, is_filled=True)),
    _case("lock", "20 clients compete for a lock",
          Load(1, "--conns 4 --clients 20 stm --stm-locker lock-client --keys 10 --total", 800)),
    _case("keepalive", "100 clients renew leases", Load(3, f"{FEW} lease-keepalive --total", 15_000)),
    _case("watch", "1,000 watchers get events", Load(1, f"--conns 10 --clients 10 {_WATCH} --put-total", 2000)),
)
# fmt: on
