"""Replaces a member that lost its log by a new id: the request of the member, and the leader's decision.

The request is a plain POST on the peer port, because the member cannot open a stream without its state. Only the leader
can grant it. Other members answer with the address of the leader, which the requesting member may not know. The reason
for a new id is explained at `raft.confchange.replacement`.
"""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final

from google.protobuf.message import Message

from quorate.consensus.cluster.calls import ClusterCalls
from quorate.consensus.loop.replica import Replica
from quorate.consensus.members.membership import Member, Membership, derive_member_id, pack_newcomer
from quorate.consensus.peers.connections import Contexts, ask_peer
from quorate.consensus.peers.handshake import REPLACE_PATH, BadRequest, PeerRequest, pack_response
from quorate.consensus.raft.confchange import replacement
from quorate.node import logs
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import system
from quorate.wire.errors import MEMBER_NOT_FOUND, CallFailed, EtcdError

log = logs.named("cluster")

ANSWER_TIMEOUT_S: Final = 15.0


@dataclass(frozen=True, slots=True)
class ReplacementClaim:
    """The identity of the requesting member. If its id is lost too, the peer urls identify it."""

    cluster_id: int  # 0 if unknown
    lost_id: int  # 0 if unknown
    peer_urls: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Grant:
    """The leader's answer, with the new id."""

    cluster_id: int
    member_id: int
    votes: bool  # True if the old id had a vote, so that the new one gets it later
    members: tuple[Member, ...]


SendClaim = Callable[[str, ReplacementClaim], Grant]


class NotGranted(Exception):
    """The member cannot grant the request now. The text has the reason, and `leader_urls` the address of the leader."""

    def __init__(self, text: str, leader_urls: Sequence[str] = ()) -> None:
        super().__init__(text)
        self.leader_urls = tuple(leader_urls)


def claim_sender(context: Contexts, timeout_s: float = ANSWER_TIMEOUT_S) -> SendClaim:
    """Make a function that sends a claim to a peer url. It raises NotGranted, OSError or ValueError. `context` is for
    https.
    """

    def send(url: str, claim: ReplacementClaim) -> Grant:
        response = ask_peer(url, timeout_s, context, "POST", REPLACE_PATH, _headers(claim))
        if response.status != HTTPStatus.OK:
            raise refusal(url, HTTPStatus(response.status), response.body)
        return _unpack(json.loads(response.body))

    return send


def refusal(url: str, status: HTTPStatus, body: bytes) -> NotGranted:
    """Convert a negative answer to an exception. ValueError if the answer is invalid."""
    if status is not HTTPStatus.MISDIRECTED_REQUEST:
        return NotGranted(f"{url} answered {status.value}: {body.decode(errors='replace').strip()}")
    fields = json.loads(body)
    try:
        urls = [str(one) for one in fields["leader"]]
    except (KeyError, TypeError) as error:
        raise ValueError(f"{url} does not say who leads") from error
    return NotGranted(f"{url} says that the leader is at {', '.join(urls)}", urls)


def _headers(claim: ReplacementClaim) -> dict[str, str]:
    return {
        "X-Etcd-Cluster-ID": f"{claim.cluster_id:x}",
        "X-Server-From": f"{claim.lost_id:x}",
        "X-PeerURLs": ",".join(claim.peer_urls),
        "Content-Length": "0",
    }


def parse_claim(request: PeerRequest) -> ReplacementClaim:
    """Read a claim from the headers. BadRequest if they are invalid."""
    try:
        cluster, lost = (int(request.headers[name], 16) for name in ("x-etcd-cluster-id", "x-server-from"))
        urls = request.headers["x-peerurls"]
    except (KeyError, ValueError) as error:
        raise BadRequest("the headers of a claim are incomplete") from error
    return ReplacementClaim(cluster, lost, tuple(url for url in urls.split(",") if url))


def _unpack(fields: Any) -> Grant:
    """Read a grant. ValueError if it is invalid."""
    try:
        members = tuple(Member.from_json(one) for one in fields["members"])
        return Grant(int(fields["cluster"]), int(fields["id"]), bool(fields["votes"]), members)
    except (KeyError, TypeError) as error:
        raise ValueError("the answer is no grant") from error


class Replacing:
    """The leader's side. Called from handshake threads; the decision is made in the loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, replica: Replica, calls: ClusterCalls) -> None:
        self._loop = loop
        self._replica = replica
        self._calls = calls
        self._loop_thread = threading.get_ident()
        self._votes: dict[int, bool] = {}  # by new id: whether the old id had a vote

    def answer(self, request: PeerRequest) -> bytes:
        """The response to a claim; blocks."""
        assert threading.get_ident() != self._loop_thread
        done: Future[tuple[HTTPStatus, bytes]] = Future()
        if request.method != "POST":
            done.set_result((HTTPStatus.METHOD_NOT_ALLOWED, b"Method Not Allowed\n"))
        else:
            self._loop.call_soon_threadsafe(self._decide, parse_claim(request), done)
        try:
            status, body = done.result(ANSWER_TIMEOUT_S)
        except TimeoutError:
            status, body = HTTPStatus.GATEWAY_TIMEOUT, b"no majority agreed in time\n"
        kind = "application/json" if status is HTTPStatus.OK else "text/plain; charset=utf-8"
        return pack_response(status, body, kind, self._replica.membership.cluster_id)

    def _decide(self, claim: ReplacementClaim, done: Future[tuple[HTTPStatus, bytes]]) -> None:
        replica = self._replica
        membership = replica.membership
        lost = self._find(claim)
        if claim.cluster_id not in (0, membership.cluster_id):
            done.set_result((HTTPStatus.PRECONDITION_FAILED, b"another cluster\n"))
        elif not replica.is_leader:
            done.set_result(self._elsewhere())
        elif lost is None:
            done.set_result((HTTPStatus.NOT_FOUND, b"no such member\n"))
        elif lost.id == replica.id or replica.network.active_since(lost.id) is not None:
            done.set_result((HTTPStatus.CONFLICT, b"the member is connected\n"))
        else:
            self._replace(lost, claim, done)

    def _elsewhere(self) -> tuple[HTTPStatus, bytes]:
        """The answer of a member that does not lead: the address of the leader."""
        leader = self._replica.membership.members.get(self._replica.core.leader_id)
        if leader is None or leader.id == self._replica.id:
            return HTTPStatus.SERVICE_UNAVAILABLE, b"no leader\n"
        return HTTPStatus.MISDIRECTED_REQUEST, json.dumps({"leader": list(leader.peer_urls)}).encode()

    def _find(self, claim: ReplacementClaim) -> Member | None:
        members = self._replica.membership.members
        if claim.lost_id in members:
            return members[claim.lost_id]
        urls = set(claim.peer_urls)
        same = [member for member in members.values() if not urls.isdisjoint(member.peer_urls)]
        return max(same, key=lambda member: member.id) if same else None

    def _replace(self, lost: Member, claim: ReplacementClaim, done: Future[tuple[HTTPStatus, bytes]]) -> None:
        replica = self._replica
        membership = replica.membership
        second = int(system.clock.time())
        while (
            fresh := derive_member_id(lost.peer_urls, "", second)
        ) in membership.members or fresh in membership.removed:
            second += 1
        newcomer = Member(fresh, lost.peer_urls, is_learner=True)
        # A removed asking id was replaced already, but the reply was lost. Treat it as a voter unless we know better.
        votes = not lost.is_learner or self._votes.get(lost.id, claim.lost_id in membership.removed)
        self._votes[fresh] = votes
        log.warn("replacing a member that lost its log", lost_member_id=f"{lost.id:x}", member_id=f"{fresh:x}")

        def answer(outcome: Message | EtcdError) -> None:
            if isinstance(outcome, EtcdError):
                done.set_result((HTTPStatus.SERVICE_UNAVAILABLE, f"{outcome.text}\n".encode()))
                return
            members = [member.as_json() for member in replica.membership.ordered()]
            fields = {"cluster": membership.cluster_id, "id": fresh, "votes": votes, "members": members}
            done.set_result((HTTPStatus.OK, json.dumps(fields).encode()))

        def check(now: Membership) -> None:
            if lost.id not in now.members:  # replaced by an earlier leader; the member asks again
                raise CallFailed(MEMBER_NOT_FOUND)

        self._calls.change_conf(
            replacement(lost.id, fresh),
            pack_newcomer(newcomer),
            lambda now: fresh in now.members and lost.id not in now.members,
            rpc.MemberAddResponse,
            answer,
            check,
        )
