"""Asks a server of etcd's v2 API, and writes its answers so that two servers can be compared.

A request is a line: `PUT /a?prevExist=true value=x&ttl=100` asks for the key /a, `GET /v2/members` for that path. A
user's name and password may come first, as `root:secret GET /a`. A body that begins with { or [ is JSON, any other one
a form.

Numbers of the store count from where it stood when the `Asker` last marked it: `{1}` in a request is the index of the
first write since then, `{1:020}` the name of the key that this write creates in order; answers have `+1` for both.
Members are called `<id0>` and so on as they appear, and `{id0}` in a request.
"""

import json
import re
from base64 import b64encode
from collections.abc import Callable
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPResponse
from typing import Any, Final, NamedTuple, Self
from urllib.parse import quote

TIMEOUT_S: Final = 10.0
KEYS: Final = "/v2/keys"
PLACEHOLDER: Final = re.compile(r"\{(id)?(\d+)(:020)?\}")
HEAD: Final = re.compile(r"(?:(?P<user>[^\s/]*:\S*) )?(?P<method>[A-Z]+) (?P<path>\S+)(?: (?P<body>.*))?", re.DOTALL)
IN_ORDER: Final = re.compile(r"\b\d{20}\b")
INDEX: Final = re.compile(
    r'(?<="modifiedIndex":)\d+|(?<="createdIndex":)\d+|(?<="index":)\d+|(?<=Index: )\d+|(?<=\) \[)\d+(?=])'
)
COMPARED: Final = re.compile(r"\[[^][]* != [^][]*]")  # "[5 != 7]": what was asked for and what there is
MEMBER: Final = re.compile(r"\b[0-9a-f]{12,16}\b")
PASSING: Final = re.compile(r'(?<="startTime":)"[^"]+"|(?<="uptime":)"[\dhms.µn]+"')
COUNTERS: Final = re.compile(r'"(\w+)":(\d+)')
TTL: Final = re.compile(r'"expiration":"([^"]*)"(?:,"ttl":(-?\d+))?')
TTL_LINE: Final = re.compile(r"(?<=TTL: )[1-9]\d*")
TTL_UNIT_S: Final = 100  # time passes between two servers: one of 99 s and one of 100 s are the same
TTL_SLACK_S: Final = 20
VARIES: Final = {  # headers whose value says nothing, and what it must look like
    "x-etcd-cluster-id": re.compile(r"[0-9a-f]{1,16}"),
    "x-raft-index": re.compile(r"[1-9]\d*"),
    "x-raft-term": re.compile(r"[1-9]\d*"),
}
UNSEEN: Final = ("date", "content-length", "transfer-encoding")  # etcd sends long answers in chunks


class Asker:
    """One server, and a connection to it."""

    def __init__(self, endpoint: str, peer_url: str = "") -> None:
        self.endpoint = endpoint
        self._connection = HTTPConnection(endpoint, timeout=TIMEOUT_S)
        self._opened: list[tuple[HTTPConnection, HTTPResponse]] = []
        self._start = 0
        self._counted: dict[str, int] = {}
        self._members: list[str] = []
        self._names = {endpoint: "<client>", peer_url or "<peer>": "<peer>"}

    def close(self) -> None:
        """End the connection and everything that is still open."""
        self._connection.close()
        while self._opened:
            self._opened.pop()[0].close()

    def mark(self) -> None:
        """Count indexes and operations from here on."""
        self._start = self.index()
        counters = self._send(self._connection, "GET /v2/stats/store")[1]
        self._counted = {name: int(count) for name, count in COUNTERS.findall(counters.decode())}

    def index(self) -> int:
        """How many writes the store has seen."""
        return int(self._send(self._connection, "GET /")[0].headers["X-Etcd-Index"])

    def clear(self) -> None:
        """Begin with a new connection, and remove all keys that can be seen."""
        self.close()
        listed = json.loads(self._send(self._connection, "GET /")[1])["node"].get("nodes", ())
        for node in listed:
            self._send(self._connection, f"DELETE {quote(node['key'])}?recursive=true")

    def ask(self, line: str) -> str:
        """The answer as text: its status, its headers and its body."""
        response, body = self._send(self._connection, line)
        return self._written(response, body.decode(), is_sorted="sorted=true" in line)

    def open(self, line: str) -> str:
        """The beginning of an answer without end, which `read` goes on with."""
        connection = HTTPConnection(self.endpoint, timeout=TIMEOUT_S)
        response = _sent(connection, self.filled(line))
        self._opened.append((connection, response))
        return self._written(response, "", is_sorted=False)

    def read(self) -> str:
        """The next line of the answer that was opened first; empty at its end."""
        return self.comparable(self._opened[0][1].readline().decode(), is_sorted=False)

    def leave(self) -> None:
        """Close the connection of the answer that was opened first."""
        self._opened.pop(0)[0].close()

    def perform(self, step: str) -> str:
        """A step of a scenario: a request, or `open` before one, `read` or `leave`."""
        word, _, rest = step.partition(" ")
        actions: dict[str, Callable[[], str | None]] = {
            "open": lambda: self.open(rest),
            "read": self.read,
            "leave": self.leave,
        }
        return (actions[word]() if word in actions else self.ask(step)) or ""

    def _send(self, connection: HTTPConnection, line: str) -> tuple[HTTPResponse, bytes]:
        response = _sent(connection, self.filled(line))
        return response, response.read()

    def filled(self, line: str) -> str:
        """A request with the numbers of this server."""

        def number(found: re.Match[str]) -> str:
            if found[1]:
                return self._members[int(found[2])]
            index = self._start + int(found[2])
            return f"{index:020}" if found[3] else str(index)

        return PLACEHOLDER.sub(number, line)

    def _written(self, response: HTTPResponse, body: str, is_sorted: bool) -> str:
        lines = [f"{response.status} {response.reason}"]
        for name, value in sorted((name.lower(), value) for name, value in response.getheaders()):
            if name == "x-etcd-index":
                value = self._relative(value)
            elif name in VARIES:
                value = "<as expected>" if VARIES[name].fullmatch(value) else value
            if name not in UNSEEN:
                lines.append(f"{name}: {value}")
        return "\n".join([*lines, "", self.comparable(body, is_sorted)])

    def comparable(self, text: str, is_sorted: bool) -> str:
        """What the server wrote, with numbers and names that other servers have, too."""
        if '"nodes":[' in text and not is_sorted:  # in no order, then
            text = json.dumps(_ordered(json.loads(text)), separators=(",", ":"), ensure_ascii=False) + "\n"
        text = IN_ORDER.sub(lambda found: self._relative(found[0]), text)
        text = INDEX.sub(lambda found: self._relative(found[0]), text)
        text = COMPARED.sub(lambda found: re.sub(r"\b\d+\b", lambda n: self._relative(n[0]), found[0]), text)
        if '"getsSuccess"' in text:
            text = COUNTERS.sub(lambda found: f'"{found[1]}":{int(found[2]) - self._counted[found[1]]}', text)
        text = MEMBER.sub(lambda found: self._named(found[0]), text)
        for actual, name in self._names.items():
            text = text.replace(actual, name)
        text = TTL_LINE.sub(lambda found: _rounded(int(found[0])), text)
        return TTL.sub(_lifetime, PASSING.sub("<time>", text))

    def _named(self, member_id: str) -> str:
        if member_id not in self._members:
            self._members.append(member_id)
        return f"<id{self._members.index(member_id)}>"

    def _relative(self, digits: str) -> str:
        number = int(digits)
        return f"{number - self._start:+}" if number else "0"


class HttpRequest(NamedTuple):
    """A request as http.client and httpx take it."""

    method: str
    path: str
    headers: dict[str, str]
    body: str | None

    @classmethod
    def parse(cls, line: str) -> Self:
        found = HEAD.fullmatch(line)
        assert found is not None, line
        path, body = found["path"], found["body"]
        headers = {}
        if found["user"] is not None:
            headers["Authorization"] = f"Basic {b64encode(found['user'].encode()).decode()}"
        if body is not None:
            is_json = body.startswith(("{", "["))
            headers["Content-Type"] = "application/json" if is_json else "application/x-www-form-urlencoded"
        return cls(found["method"], path if path.lstrip("/").startswith("v2") else KEYS + path, headers, body)


def _sent(connection: HTTPConnection, line: str) -> HTTPResponse:
    method, path, headers, body = HttpRequest.parse(line)
    connection.request(method, path, body, headers)
    return connection.getresponse()


def _ordered(value: Any) -> Any:
    """The same with all lists of nodes in the order of their keys."""
    if isinstance(value, dict):
        value = {name: _ordered(inner) for name, inner in value.items()}
        if "nodes" in value:
            value["nodes"].sort(key=lambda node: node["key"])
    elif isinstance(value, list):
        value = [_ordered(inner) for inner in value]
    return value


def _lifetime(found: re.Match[str]) -> str:
    """How long a key lives, roughly, if its two figures agree."""
    ttl = int(found[2] or 0)
    moment = datetime.fromisoformat(re.sub(r"(\.\d{6})\d*", r"\1", found[1]))
    left_s = (moment - datetime.now(UTC)).total_seconds()
    if not found[1].endswith("Z") or abs(left_s - ttl) > TTL_SLACK_S:
        return found[0]
    return f'"expiration":<soon>,"ttl":{_rounded(ttl)}' if ttl > 0 else "<over>"


def _rounded(ttl: int) -> str:
    return f"<{(ttl + TTL_SLACK_S) // TTL_UNIT_S} x {TTL_UNIT_S} s>"
