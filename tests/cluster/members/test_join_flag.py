"""`--join` on real members: with wrong addresses, behind another learner, and beside a configuration file."""

from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes import members
from harness.nodes.cluster import quorate_cluster
from harness.nodes.servers import Cluster, Node, newcomer
from quorate.ctl import quoratectl
from quorate.proto import rpc_pb2 as rpc
from quorate.testing.members import marked
from quorate.testing.ports import HOST, free_port
from tests.cluster.writing import writing


def joiner(cluster: Cluster, url: str) -> Node:
    node = Node(cluster.nodes[0].product, "new", cluster.directory)
    node.flags = (*node.own_flags([])[:-2], "--join", url)
    cluster.nodes.append(node)
    return node


def logs(node: Node, text: str) -> None:
    wait_until(lambda: text in node.log_path.read_text(), f"{node.name} logs {text!r}", 60)


def is_caught_up(node: Node, leader: Node) -> bool:
    return node.status()["applied_index"] >= leader.status()["applied_index"]


def test_a_member_that_nobody_reaches_gets_no_vote() -> None:
    with quorate_cluster(1) as cluster:
        (first,) = cluster.nodes
        node, wrong = joiner(cluster, f"http://{first.endpoint}"), f"http://{HOST}:{free_port()}"
        node.flags += (f"--initial-advertise-peer-urls={wrong}",)
        node.start()
        logs(node, f"{first.name} cannot reach this member at {wrong}")
        wait_until(lambda: is_caught_up(node, first), "it has the log")
        with calling(first.endpoint) as caller, pytest.raises(grpc.RpcError, match="can only promote"):
            caller.unary("Cluster/MemberPromote", rpc.MemberPromoteRequest(ID=members.members(first)[wrong].ID))
        node.kill()
        node.flags += (f"--listen-peer-urls={wrong}",)
        node.start()
        logs(node, "has joined and votes")


def test_a_second_voter_that_nobody_reaches_is_not_needed_for_a_majority() -> None:
    with quorate_cluster(1) as cluster:
        (first,) = cluster.nodes
        node = newcomer(cluster, "new")
        cluster.nodes.append(node)
        node.flags += (f"--listen-peer-urls=http://{HOST}:{free_port()}",)
        members.add(first, node.peer_url, learner=False)
        node.start()
        node.wait_ready()
        with writing(cluster) as writer:  # for several ticks, at each of which the leader may give the vote
            writer.wait_for(300)
        node.kill()
        first.wait_ready(10)


def test_a_peer_url_and_a_dead_learner_are_named() -> None:
    with quorate_cluster(1) as cluster:
        (first,) = cluster.nodes
        node = joiner(cluster, first.peer_url)
        node.start()
        wait_until(lambda: members.has_ended(node), "it is refused", 60)
        assert node.log_path.read_text().endswith(f"not a peer URL: write --join http://{first.endpoint}\n")
        dead = f"http://{HOST}:{free_port()}"
        members.add(first, dead, learner=True)
        cure = f"member remove {members.members(first)[dead].ID:x}"
        node.flags = (*node.flags[:-1], f"http://{first.endpoint}")
        node.start()
        logs(node, f"at {dead} does not answer: start it, or run `quoratectl {cure}`")
        assert 0 == quoratectl.run([*cure.split(), "--endpoints", first.endpoint])
        logs(node, "has joined and votes")


def test_a_member_joins_beside_a_file_and_keeps_no_password_in_its_environment() -> None:
    with quorate_cluster(1, "--bcrypt-cost=4") as cluster:
        (first,) = cluster.nodes
        for words in ("user add root:open-sesame", "user grant-role root root", "auth enable"):
            assert 0 == quoratectl.run([*words.split(), "--endpoints", first.endpoint])
        node = joiner(cluster, f"http://{first.endpoint}")
        *own, _, url = node.flags
        file = cluster.directory / "new.yml"
        file.write_text("".join(f"{flag[2:]}: {value}\n" for flag, value in zip(own[::2], own[1::2], strict=True)))
        node.flags = (f"--config-file={file}", f"--join={url}")
        command = ("env", "ETCD_DISCOVERY_USER=root:open-sesame", *node.product.command)
        node.product = replace(node.product, command=command)
        node.start()
        logs(node, "has joined and votes")
        assert "open-sesame" not in node.log_path.read_text()
        assert not [pid for pid in marked(node.mark) if b"open-sesame" in Path(f"/proc/{pid}/environ").read_bytes()]
