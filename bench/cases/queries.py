"""The case with the most expensive questions below /v1, beside puts. etcd has no such questions."""

import http.client
import json
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import Final

from bench.cases.basic import BIG_QUOTA, PUT_RATE, Case, Context, Figures, Goal, generator, put_all, wait_until_idle
from harness.nodes import servers

# By folder: number of keys, bytes of a key, and the value. JSON needs six bytes for a control character.
FOLDERS: Final = {b"many": (100_000, 30, b"v" * 100), b"long": (3000, 4000, b"v"), b"large": (400, 30, b"\1" * 50_000)}
QUICK_SHARE: Final = 100
WINDOWS: Final = 3  # the median counts: a single stall, such as a checkpoint's, sets the p99 of a window
WORDS: Final = "+".join("k" * length for length in range(1, 16)) + "+kz"  # as many as allowed, and only one is missing
QUESTIONS: Final = {
    "search": (f"/v1/search?time=1&q={WORDS}", None),
    "search_values": ("/v1/search?time=1&in=values&q=vz", None),
    "tree": ("/v1/tree?prefix=many/&limit=5000", None),
    "list": ("/v1/keys?prefix=many/&limit=10000", None),
    "list_large": ("/v1/keys?prefix=large/&limit=10000", None),
    "diff": ("/v1/diff?since=1&limit=1000&values=true", None),
    "usage": ("/v1/usage?prefix=many/", None),
    "hot": ("/v1/hot?last=100000&limit=1000", None),
    "undo_preview": ("/v1/undo", {"prefix": "large/", "to": 1, "dry_run": True}),
}


def questions(context: Context) -> Figures:
    """The p99 of puts while one client repeats a question, as a multiple of the idle p99."""
    if context.product.name == "etcd":
        return {"put_p99_grew": 1.0}
    with servers.cluster(context.product, 1, context.parent, BIG_QUOTA) as cluster:
        cluster.start()
        node = cluster.nodes[0]
        for folder, (count, key_bytes, value) in FOLDERS.items():
            numbers = range(count // QUICK_SHARE if context.quick else count)
            put_all(node, [(b"%b/%06d" % (folder, number)).ljust(key_bytes, b"K") for number in numbers], value)
        _ask(node, "/v1/me", None)  # loads the code behind /v1
        if not context.quick:
            wait_until_idle(cluster)
        windows = range(1 if context.quick else WINDOWS)
        puts = generator(context, node, "put", "--prefix", "beside/", "--rate", str(PUT_RATE))
        idle_ms = median(servers.load(puts)["p99_ms"] for _ in windows)
        p99_ms = {}
        for name, question in list(QUESTIONS.items())[: 1 if context.quick else None]:
            p99_ms[f"{name}_put_p99_ms"] = median(_p99_ms_beside(puts, node, *question) for _ in windows)
    return {"idle_put_p99_ms": idle_ms, **p99_ms, "put_p99_grew": max(p99_ms.values()) / idle_ms}


def _p99_ms_beside(puts: list[str], node: servers.Node, target: str, body: object) -> float:
    with ThreadPoolExecutor(1) as thread:
        load = thread.submit(servers.load, puts)
        while not load.done():
            _ask(node, target, body)
    return load.result()["p99_ms"]


def _ask(node: servers.Node, target: str, body: object) -> None:
    connection = http.client.HTTPConnection(node.endpoint, timeout=60)
    try:
        content = None if body is None else json.dumps(body)
        connection.request("POST" if content else "GET", target, content, {"Content-Type": "application/json"})
        answer = connection.getresponse()
        text = answer.read()
    finally:
        connection.close()
    if answer.status != 200:
        raise RuntimeError(f"{target}: {answer.status} {text[:200]!r}")


QUESTION_CASES: Final = (
    Case(
        "questions",
        "p99 of puts beside the worst question below /v1",
        questions,
        (Goal("put_p99_grew", at_most=3, own=True),),
    ),
)
