"""Adds, promotes, moves and removes members, as an operator does."""

from __future__ import annotations

from collections.abc import Callable, Iterable

import grpc
from google.protobuf.message import Message

from harness.callers.rpc import refusal
from harness.deadlines import MissedDeadline, wait_until
from harness.nodes import servers
from harness.nodes.calls import ask, member_list
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2 as rpc

WITHIN_S = 60.0


def members(node: Node) -> dict[str, rpc.Member]:
    """Members by peer URL, from a linearizable member list."""
    return {member.peerURLs[0]: member for member in member_list(node, linearizable=True)}


def attempted(node: Node, method: str, request: Message, is_done: Callable[[dict[str, rpc.Member]], bool]) -> None:
    """Repeat the request until the membership is as wanted: an answer may be lost, and a refusal may be temporary."""
    last = "not asked"

    def done() -> bool:
        nonlocal last
        try:
            if is_done(members(node)):
                return True
            ask(node, f"Cluster/{method}", request)
        except grpc.RpcError as error:
            last = " ".join(refusal(error))
        return False

    try:
        wait_until(done, method, WITHIN_S)
    except MissedDeadline as error:
        raise MissedDeadline(f"{error}: {last}") from error


def add(by: Node, peer_url: str, *, learner: bool) -> None:
    """Add a member without starting it."""
    request = rpc.MemberAddRequest(peerURLs=[peer_url], isLearner=learner)
    attempted(by, "MemberAdd", request, lambda known: peer_url in known)


def promote(by: Node, peer_url: str) -> None:
    """Promote the learner as soon as it has caught up."""
    request = rpc.MemberPromoteRequest(ID=members(by)[peer_url].ID)
    attempted(by, "MemberPromote", request, lambda known: not known[peer_url].isLearner)


def remove(by: Node, peer_url: str) -> None:
    """Remove a member for good."""
    known = members(by).get(peer_url)
    if known is not None:
        attempted(by, "MemberRemove", rpc.MemberRemoveRequest(ID=known.ID), lambda found: peer_url not in found)


def update(by: Node, old: str, new: str) -> None:
    """Change the peer URL of a member."""
    request = rpc.MemberUpdateRequest(ID=members(by)[old].ID, peerURLs=[new])
    attempted(by, "MemberUpdate", request, lambda known: new in known)


def grow(cluster: Cluster, by: Node, name: str) -> Node:
    """A new voter: added as a learner, started, promoted."""
    node = servers.newcomer(cluster, name)
    add(by, node.peer_url, learner=True)
    cluster.nodes.append(node)
    node.start()
    promote(by, node.peer_url)
    node.wait_ready()
    return node


def joiner(cluster: Cluster, name: str, *flags: str, url: str = "") -> Node:
    """A node of the cluster, not started, with `--join` and this URL, by default that of the first member."""
    node = Node(cluster.nodes[0].product, name, cluster.directory)
    node.flags = (*node.own_flags([])[:-2], "--join", url or f"http://{cluster.nodes[0].endpoint}", *flags)
    cluster.nodes.append(node)
    return node


def shrink(cluster: Cluster, node: Node) -> None:
    """Remove a member, whose node has to end by itself."""
    by = cluster.others(node)[0]
    remove(by, node.peer_url)
    node.wait_ended(WITHIN_S)
    cluster.nodes.remove(node)
    node.kill()


def has_ended(node: Node) -> bool:
    return node.process is None or node.process.poll() is not None


def changed(words: Iterable[str], old: str, new: str) -> tuple[str, ...]:
    """The flags with one address replaced."""
    return tuple(word.replace(old, new) for word in words)
