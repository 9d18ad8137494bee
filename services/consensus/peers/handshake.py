"""The start of a connection between members: an HTTP/1.1 request, because the peer port serves HTTP. Pure.

A member that connects requests an upgrade to a stream of frames. The request names the sender, the receiver and the
cluster. Any other GET is a request of a plain HTTP client. The headers are etcd's.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final

from quorate.consensus.members.membership import Membership
from quorate.wire import levels
from quorate.wire.versions import ETCD_VERSION

PROTOCOL: Final = "quorate-raft/1"
STREAM_PATH: Final = "/raft/stream/"
REPLACE_PATH: Final = "/members/replace"  # a member that lost its log requests a new id here
URGENT: Final = "urgent"
BULK: Final = "bulk"
SNAPSHOT: Final = "snapshot"
KINDS: Final = (URGENT, BULK, SNAPSHOT)  # of streams
HEAD_BYTES_MAX: Final = 8192
ID_LARGEST: Final = (1 << 64) - 1
MEMBERSHIP_INDEX: Final = "X-Quorate-Membership-Index"  # with /members: the log index of the list
EMPTY_LOG: Final = "X-Quorate-Empty-Log"  # EMPTY_LOG and KNOWS_RECEIVER: older members neither send nor read them
KNOWS_RECEIVER: Final = "X-Quorate-Knows-Receiver"
OTHER_LEADER: Final = "X-Quorate-Other-Leader"  # OTHER_LEADER and REACHED: versions up to 0.3.0 do not know them
REACHED: Final = "X-Quorate-Reached"  # with /members: the members that answer the sender at their peer URLs
LEVEL: Final = "X-Quorate-Level"  # of the features that the sender knows (wire.levels); version 0.1.0 says none
REMOVED_TEXT: Final = "the member has been permanently removed from the cluster"


class BadRequest(Exception):
    """Invalid data instead of an HTTP request or response."""


@dataclass(frozen=True, slots=True)
class Hello:
    """The request of a connecting member."""

    kind: str  # of the stream: urgent, bulk or snapshot
    cluster_id: int
    from_id: int
    to_id: int
    has_empty_log: bool = False  # the sender founds the cluster and has no entry yet
    knows_receiver: bool = False  # the sender knows that the receiver was started before
    level: int = levels.KNOWN  # of the features that the sender knows
    has_other_leader: bool = False  # the sender votes, and knows a leader that is not the receiver


@dataclass(frozen=True, slots=True)
class PeerRequest:
    """The head of a request."""

    method: str
    path: str
    headers: dict[str, str]  # by lower-case name


def pack_hello(hello: Hello, host: str) -> bytes:
    """Encode the request of a connecting member."""
    lines = (
        f"GET {STREAM_PATH}{hello.kind} HTTP/1.1",
        f"Host: {host}",
        "Connection: Upgrade",
        f"Upgrade: {PROTOCOL}",
        f"X-Etcd-Cluster-ID: {hello.cluster_id:x}",
        f"X-Server-From: {hello.from_id:x}",
        f"X-Raft-To: {hello.to_id:x}",
        f"X-Server-Version: {ETCD_VERSION}",
        *[f"{EMPTY_LOG}: true"] * hello.has_empty_log,
        *[f"{KNOWS_RECEIVER}: true"] * hello.knows_receiver,
        *[f"{OTHER_LEADER}: true"] * hello.has_other_leader,
        f"{LEVEL}: {hello.level}",
        "",
        "",
    )
    return "\r\n".join(lines).encode()


def parse_request(head: bytes) -> PeerRequest:
    """Parse a head that includes its empty line. BadRequest if it is invalid."""
    try:
        first, *rest = head.decode("ascii").removesuffix("\r\n\r\n").split("\r\n")
        method, target, version = first.split(" ")
        headers = {}
        for line in rest:
            name, colon, value = line.partition(":")
            if not colon:
                raise BadRequest(line)
            headers[name.strip().lower()] = value.strip()
    except ValueError as error:
        raise BadRequest("not an HTTP request") from error
    if not version.startswith("HTTP/1."):
        raise BadRequest(version)
    return PeerRequest(method, target.partition("?")[0], headers)


def parse_hello(request: PeerRequest) -> Hello | None:
    """The stream request in `request`; None if it is any other request."""
    if not request.path.startswith(STREAM_PATH) or request.headers.get("upgrade") != PROTOCOL:
        return None
    try:
        ids = [int(request.headers[name], 16) for name in ("x-etcd-cluster-id", "x-server-from", "x-raft-to")]
        level = int(request.headers.get(LEVEL.lower(), "0"))
    except (KeyError, ValueError) as error:
        raise BadRequest("the headers of a stream are incomplete") from error
    kind = request.path.removeprefix(STREAM_PATH)
    if kind not in KINDS or not 0 <= min(ids) <= max(ids) <= ID_LARGEST:
        raise BadRequest("a stream that members do not have")
    cluster_id, from_id, to_id = ids
    has_empty_log, knows_receiver = (name.lower() in request.headers for name in (EMPTY_LOG, KNOWS_RECEIVER))
    return Hello(
        kind, cluster_id, from_id, to_id, has_empty_log, knows_receiver, level, OTHER_LEADER.lower() in request.headers
    )


def has_forgotten(has_empty_log: bool, is_known: bool) -> bool:
    """True if a member lost its disk: its log is empty, but another member knows that it was started before.

    The member may have voted and acknowledged entries, and no longer knows this. Without a stream between the two it
    cannot do so a second time.
    """
    return has_empty_log and is_known


def check_hello(
    hello: Hello, membership: Membership, own_id: int, has_empty_log: bool = False, knows_sender: bool = False
) -> tuple[HTTPStatus, str]:
    """Decide on a stream request: SWITCHING_PROTOCOLS, or an error status with its reason.

    An unknown sender is accepted, because it may have been added while this member was away. It may even be the leader
    from which this member learns of the change (etcd's AddRemote). Only removed members are refused.
    """
    if hello.cluster_id != membership.cluster_id:
        text = f"cluster ID mismatch: got {hello.cluster_id:x}, want {membership.cluster_id:x}"
        return HTTPStatus.PRECONDITION_FAILED, text
    if hello.from_id in membership.removed:
        return HTTPStatus.GONE, REMOVED_TEXT
    if hello.to_id != own_id:
        return HTTPStatus.PRECONDITION_FAILED, f"member ID mismatch: got {hello.to_id:x}, want {own_id:x}"
    if has_forgotten(hello.has_empty_log, knows_sender):
        return HTTPStatus.CONFLICT, f"member {hello.from_id:x} has already been bootstrapped"
    if has_forgotten(has_empty_log, hello.knows_receiver):
        return HTTPStatus.CONFLICT, f"member {own_id:x} lost its log"
    return HTTPStatus.SWITCHING_PROTOCOLS, ""


def pack_response(
    status: HTTPStatus, body: bytes, content_type: str, cluster_id: int, headers: Iterable[str] = ()
) -> bytes:
    """Encode a whole response, after which the connection ends. With SWITCHING_PROTOCOLS the stream follows instead."""
    lines = [f"HTTP/1.1 {status.value} {status.phrase}", f"X-Etcd-Cluster-ID: {cluster_id:x}", *headers]
    if status is HTTPStatus.SWITCHING_PROTOCOLS:
        lines += ["Connection: Upgrade", f"Upgrade: {PROTOCOL}"]
    else:
        lines += [f"Content-Type: {content_type}", f"Content-Length: {len(body)}", "Connection: close"]
        if status is HTTPStatus.METHOD_NOT_ALLOWED:
            lines.append("Allow: GET")
    return ("\r\n".join(lines) + "\r\n\r\n").encode() + body


def parse_status(head: bytes) -> HTTPStatus:
    """The status of a response. BadRequest if it is invalid."""
    parts = head.split(b" ", 2)
    try:
        if not parts[0].startswith(b"HTTP/1."):
            raise BadRequest("not an HTTP response")
        return HTTPStatus(int(parts[1]))
    except (ValueError, IndexError) as error:
        raise BadRequest("not an HTTP response") from error


def answer(
    request: PeerRequest, membership: Membership, has_leader: bool, seen_index: int, reached: Iterable[int] = ()
) -> bytes:
    """Answer a plain HTTP client on the peer port.

    `membership` is at least as new as `seen_index`, which is 0 if this member cannot tell whether it is up to date.
    `reached` are the members that this one has dialled.
    """
    cluster = membership.cluster_id
    if request.path == "/downgrade/enabled" and request.method == "GET":
        return pack_response(HTTPStatus.OK, b"false", "text/plain", cluster)
    if request.path not in ("/members", "/version", "/health", "/downgrade/enabled"):
        return pack_response(HTTPStatus.NOT_FOUND, b"404 page not found\n", "text/plain; charset=utf-8", cluster)
    if request.method != "GET":
        body = b"Method Not Allowed\n"
        return pack_response(HTTPStatus.METHOD_NOT_ALLOWED, body, "text/plain; charset=utf-8", cluster)
    headers: list[str] = []
    if request.path == "/members":
        content: object = [member.as_json() for member in membership.ordered()]
        headers += [f"{MEMBERSHIP_INDEX}: {seen_index}", f"{REACHED}: {' '.join(f'{one:x}' for one in reached)}"]
    elif request.path == "/version":
        version = membership.cluster_version
        content = {"etcdserver": ETCD_VERSION, "etcdcluster": version or "not_decided", "storage": version or "unknown"}
    else:
        content = {"health": "true" if has_leader else "false", "reason": "" if has_leader else "RAFT NO LEADER"}
        if not has_leader:
            body = json.dumps(content, separators=(",", ":")).encode() + b"\n"
            return pack_response(HTTPStatus.SERVICE_UNAVAILABLE, body, "text/plain; charset=utf-8", cluster)
    body = json.dumps(content, separators=(",", ":")).encode() + (b"\n" if request.path == "/members" else b"")
    return pack_response(HTTPStatus.OK, body, "application/json", cluster, headers)
