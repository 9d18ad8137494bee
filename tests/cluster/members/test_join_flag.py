"""`--join` on real members: with wrong addresses, behind another learner, and beside a configuration file."""

from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes import members
from harness.nodes.cluster import quorate_cluster
from harness.nodes.members import joiner
from harness.nodes.servers import Node, newcomer
from quorate.ctl import quoratectl
from quorate.proto import rpc_pb2 as rpc
from quorate.testing.members import marked
from quorate.testing.ports import HOST, free_port
from tests.cluster.writing import writing


def is_caught_up(node: Node, leader: Node) -> bool:
    return node.status()["applied_index"] >= leader.status()["applied_index"]


def test_a_member_that_nobody_reaches_gets_no_vote() -> None:
    with quorate_cluster(1) as cluster:
        (first,) = cluster.nodes
        node, wrong = joiner(cluster, "new"), f"http://{HOST}:{free_port()}"
        node.flags += (f"--initial-advertise-peer-urls={wrong}",)
        node.start()
        node.wait_logged(f"{first.name} cannot reach this member at {wrong}", 60)
        wait_until(lambda: is_caught_up(node, first), "it has the log")
        with calling(first.endpoint) as caller, pytest.raises(grpc.RpcError, match="can only promote"):
            caller.unary("Cluster/MemberPromote", rpc.MemberPromoteRequest(ID=members.members(first)[wrong].ID))
        node.kill()
        node.flags += (f"--listen-peer-urls={wrong}",)
        node.start()
        node.wait_logged("has joined and votes", 60)


def test_a_second_voter_that_nobody_reaches_is_not_needed_for_a_majority() -> None:
    with quorate_cluster(1) as cluster:
        (first,) = cluster.nodes
        node = newcomer(cluster, "new")
        cluster.nodes.append(node)
        node.flags += (f"--listen-peer-urls=http://{HOST}:{free_port()}",)
        members.add(first, node.peer_url, learner=False)
        node.start_and_wait()
        with writing(cluster) as writer:  # for several ticks, at each of which the leader may give the vote
            writer.wait_for(300)
        node.kill()
        first.wait_ready(10)


def test_a_peer_url_and_a_dead_learner_are_named() -> None:
    with quorate_cluster(1) as cluster:
        (first,) = cluster.nodes
        node = joiner(cluster, "new", url=first.peer_url)
        node.start()
        node.wait_ended(60)
        assert node.log_path.read_text().endswith(f"not a peer URL: write --join http://{first.endpoint}\n")
        dead = f"http://{HOST}:{free_port()}"
        members.add(first, dead, learner=True)
        cure = f"member remove {members.members(first)[dead].ID:x}"
        node.flags = (*node.flags[:-1], f"http://{first.endpoint}")
        node.start()
        node.wait_logged(f"at {dead} does not answer: start it, or run `quoratectl {cure}`", 60)
        assert 0 == quoratectl.run([*cure.split(), "--endpoints", first.endpoint])
        node.wait_logged("has joined and votes", 60)


def test_a_member_joins_beside_a_file_and_keeps_no_password_in_its_environment() -> None:
    with quorate_cluster(1, "--bcrypt-cost=4") as cluster:
        (first,) = cluster.nodes
        for words in ("user add root:open-sesame", "user grant-role root root", "auth enable"):
            assert 0 == quoratectl.run([*words.split(), "--endpoints", first.endpoint])
        node = joiner(cluster, "new")
        *own, _, url = node.flags
        file = cluster.directory / "new.yml"
        file.write_text("".join(f"{flag[2:]}: {value}\n" for flag, value in zip(own[::2], own[1::2], strict=True)))
        node.flags = (f"--config-file={file}", f"--join={url}")
        command = ("env", "ETCD_DISCOVERY_USER=root:open-sesame", *node.product.command)
        node.product = replace(node.product, command=command)
        node.start()
        node.wait_logged("has joined and votes", 60)
        assert "open-sesame" not in node.log_path.read_text()
        assert not [pid for pid in marked(node.mark) if b"open-sesame" in Path(f"/proc/{pid}/environ").read_bytes()]
