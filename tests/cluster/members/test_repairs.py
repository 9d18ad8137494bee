"""`doctor`, `--join`, `--replace` and `recover` on real members, as docs/repairs.md describes them."""

import json
import shutil
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.nodes import members
from harness.nodes.cluster import quorate_cluster, restart_service
from harness.nodes.members import joiner
from harness.nodes.secure import encrypt, secured_cluster
from harness.nodes.servers import Node
from quorate.client import Client
from quorate.ctl import quoratectl
from tests.ctl.offline import utl_ok

Capture = pytest.CaptureFixture[str]


def has_joined(node: Node) -> None:
    member = node.data_dir / "member"
    wait_until(lambda: any(member.glob("wal/*.wal")) and not (member / "joining").exists(), "it has joined", 60)


def voters(node: Node) -> list[str]:
    listed = members.members(node).values()
    assert not any(member.isLearner for member in listed)
    return sorted(member.name for member in listed)


def doctor(capsys: Capture, *flags: str) -> dict[str, list[str]]:
    """The commands by kind of finding, without those about the speed of this machine's disk."""
    capsys.readouterr()
    status = quoratectl.run(["doctor", "-w", "json", *flags])
    findings = json.loads(capsys.readouterr().out)["findings"]
    assert any(each["level"] in ("bad", "warning") for each in findings) == bool(status)
    return {
        each["type"]: each["commands"] for each in findings if each["type"] not in ("slow-disk", "slow-reads", "well")
    }


def test_a_replacement_survives_a_kill_at_every_step(capsys: Capture) -> None:
    with quorate_cluster(3) as cluster:
        first, _, lost = cluster.nodes
        eager = joiner(cluster, "eager", "--replace", lost.name)
        eager.start()
        eager.wait_ended()
        assert "is not replaced" in eager.log_path.read_text()
        lost.kill()
        wait_until(lambda: "silent" in doctor(capsys, "--endpoints", first.endpoint), "doctor misses the member")
        node = joiner(cluster, "new", "--replace", lost.name)
        for step in ("starting an etcd", "removed the lost", "as a learner", "started a new member"):
            node.start()
            if not (step == "as a learner" and first.metric("quorate_learners")):  # added just before the last kill
                node.wait_logged(step, 60)
            node.kill()
        assert 1 == first.metric("quorate_learners")
        node.start()
        wait_until(lambda: members.members(first)[node.peer_url].name, "it has published its name", 60)
        node.kill()
        node.start()
        has_joined(node)
        assert ["infra1", "infra2", "new"] == voters(first)
        node.kill()
        shutil.rmtree(node.data_dir)
        node.start_and_wait()
        wait_until(lambda: not members.members(first)[node.peer_url].isLearner, "it has healed", 60)
        assert ["infra1", "infra2", "new"] == voters(first)
        for one in (first, node):  # the URL of --join is dead now
            one.kill()
        node.start_and_wait()


def test_a_cluster_returns_from_the_loss_of_its_majority(capsys: Capture) -> None:
    with quorate_cluster(3) as cluster:
        first, *lost = cluster.nodes
        at = "--endpoints", first.endpoint
        assert {"open", "no-backup"} == doctor(capsys, *at).keys()
        assert 0 == quoratectl.run(["move-leader", first.name, "--endpoints", ",".join(cluster.endpoints)])
        with Client(first.endpoint) as client:
            client.put("kept", "1")
        for node in lost:
            node.kill()
        wait_until(lambda: "no-majority" in doctor(capsys, *at), "doctor sees no majority")
        first.kill()
        result = utl_ok("recover", first.data_dir, "--keep", first.name)
        first.start()
        for node in lost:  # with their old flags, and at the same time
            shutil.rmtree(node.data_dir)
            node.flags += (result.output.split()[-1],)
            node.start()
        for node in lost:
            has_joined(node)
        assert ["infra1", "infra2", "infra3"] == voters(first)
        with Client(lost[1].endpoint) as client:
            assert b"1" == client.get("kept").kvs[0].value


def test_a_forgotten_force_new_cluster_removes_nobody() -> None:
    with quorate_cluster(2) as cluster:
        first = cluster.nodes[0]
        cluster.kill()
        first.flags += ("--force-new-cluster",)
        first.start_and_wait()
        node = joiner(cluster, "new")
        node.start()
        has_joined(node)
        restart_service(first, "consensus")
        first.wait_ready()
        for one in (first, node):
            one.kill()
        for one in (first, node):
            one.start()
        first.wait_ready()
        assert ["infra1", "new"] == voters(first)
        assert "ignoring --force-new-cluster" in first.log_path.read_text()


def test_joining_and_doctor_work_with_certificates_and_users(tmp_path: Path, capsys: Capture) -> None:
    with secured_cluster(tmp_path, 1) as secured:
        flags = [*secured.etcdctl_flags, "--user=root:secret"]
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            assert 0 == quoratectl.run([*words.split(), *secured.etcdctl_flags])
        node = joiner(secured.cluster, "new")
        encrypt(secured.authority, node)
        node.start()
        node.wait_ended()
        assert "--discovery-user names" in node.log_path.read_text()
        node.flags += ("--discovery-user=root:secret",)
        node.start()
        has_joined(node)
        assert "secret" not in node.log_path.read_text()
        wait_until(lambda: doctor(capsys, *flags).keys() - {"certificate"} == {"no-backup"}, "all is well")
        node.kill()
        wait_until(lambda: "no-majority" in doctor(capsys, *flags), "doctor needs no login")
