"""`doctor`, `--join`, `--replace` and `recover` on real members, as docs/repairs.md describes them."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import httpx
import pytest
from click.testing import CliRunner

from harness.deadlines import wait_until
from harness.nodes import members
from harness.nodes.cluster import quorate_cluster, restart_service
from harness.nodes.secure import encrypt, secured_cluster
from harness.nodes.servers import Cluster, Node
from quorate.client import Client
from quorate.ctl import quoratectl, quorateutl
from quorate.doctor import cluster as diagnosis

pytestmark = pytest.mark.thorough
Capture = pytest.CaptureFixture[str]


def joiner(cluster: Cluster, name: str, *flags: str) -> Node:
    node = Node(cluster.nodes[0].product, name, cluster.directory)
    node.flags = (*node.own_flags([])[:-2], "--join", f"http://{cluster.nodes[0].endpoint}", *flags)
    cluster.nodes.append(node)
    return node


def logged(node: Node, text: str) -> Callable[[], bool]:
    return lambda: text in node.log_path.read_text()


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
    return {each["type"]: each["commands"] for each in findings if each["type"] not in ("slow-disk", "well")}


def route(node: Node, **headers: str) -> dict[str, list[str]]:
    """The same from /v1/doctor."""
    findings = httpx.get(f"http://{node.endpoint}/v1/doctor", headers=headers, timeout=30).json()["findings"]
    return {each["type"]: each["commands"] for each in findings if each["type"] not in ("slow-disk", "well")}


def test_the_route_of_the_doctor_asks_all_members_as_its_caller(capsys: Capture) -> None:
    with quorate_cluster(3, "--bcrypt-cost=4") as cluster:
        first, second, third = cluster.nodes
        at = "--endpoints", f"http://{first.endpoint}"
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            assert 0 == quoratectl.run([*words.split(), *at])
        session = httpx.post(f"{at[1]}/v1/session", json={"name": "root", "password": "secret"}, timeout=30).json()
        wait_until(lambda: {"no-backup"} == route(first, authorization=session["token"]).keys(), "all have answered")
        third.kill()
        wait_until(lambda: "silent" in route(first, authorization=session["token"]), "the member is missed")
        assert f"--replace={third.name}" in route(first, authorization=session["token"])["silent"][0]
        assert doctor(capsys, *at, "--user=root:secret").keys() == route(first, authorization=session["token"]).keys()
        second.kill()
        wait_until(lambda: first.metric("etcd_server_has_leader") == 0, "there is no leader")
        wait_until(lambda: "no-majority" in route(first), "a caller without a login learns of the lost majority")


def test_the_route_of_the_doctor_lends_no_certificate(tmp_path: Path) -> None:
    with secured_cluster(tmp_path, 2) as secured:
        url = f"https://{secured.cluster.nodes[0].endpoint}/v1/doctor"
        findings = httpx.get(url, verify=secured.context, timeout=60).json()["findings"]
        assert ["infra2"] == [each["facts"]["member"] for each in findings if each["type"] == "unexamined"]


def test_the_route_of_the_doctor_keeps_a_token_encrypted() -> None:
    with quorate_cluster(3, "--auto-tls", ready=False) as cluster:
        first, second, plain = cluster.nodes
        for node in (first, second):
            node.flags = tuple(
                word.replace(f"http://{node.endpoint}", f"https://{node.endpoint}") for word in node.flags
            )
        for node in cluster.nodes:
            node.start()
        plain.wait_ready()
        wait_until(lambda: all(each.clientURLs for each in members.members(plain).values()), "all have started")

        def unexamined(**headers: str) -> list[str]:
            answer = httpx.get(f"https://{first.endpoint}/v1/doctor", headers=headers, verify=False, timeout=60)
            return [each["facts"]["member"] for each in answer.json()["findings"] if each["type"] == "unexamined"]

        assert [] == unexamined()
        assert [plain.name] == unexamined(authorization="token")


def test_a_replacement_survives_a_kill_at_every_step(capsys: Capture) -> None:
    with quorate_cluster(3) as cluster:
        first, _, lost = cluster.nodes
        eager = joiner(cluster, "eager", "--replace", lost.name)
        eager.start()
        wait_until(lambda: members.has_ended(eager), "it is refused")
        assert "is not replaced" in eager.log_path.read_text()
        lost.kill()
        wait_until(lambda: "silent" in doctor(capsys, "--endpoints", first.endpoint), "doctor misses the member")
        node = joiner(cluster, "new", "--replace", lost.name)
        for step in ("starting an etcd", "removed the lost", "as a learner", "started a new member"):
            node.start()
            wait_until(logged(node, step), step, 60)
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
        node.start()
        node.wait_ready()
        wait_until(lambda: not members.members(first)[node.peer_url].isLearner, "it has healed", 60)
        assert ["infra1", "infra2", "new"] == voters(first)
        for one in (first, node):  # the URL of --join is dead now
            one.kill()
        node.start()
        node.wait_ready()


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
        result = CliRunner().invoke(quorateutl.main, ["recover", str(first.data_dir), "--keep", first.name])
        assert 0 == result.exit_code, result.output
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
        for node in cluster.nodes:
            node.kill()
        first.flags += ("--force-new-cluster",)
        first.start()
        first.wait_ready()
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


def test_joining_and_doctor_work_with_certificates_and_users(
    tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    with secured_cluster(tmp_path, 1) as secured:
        flags = [*secured.etcdctl_flags, "--user=root:secret"]
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            assert 0 == quoratectl.run([*words.split(), *secured.etcdctl_flags])
        node = joiner(secured.cluster, "new")
        encrypt(secured.authority, node)
        node.start()
        wait_until(lambda: members.has_ended(node), "it is refused")
        assert "--discovery-user names" in node.log_path.read_text()
        node.flags += ("--discovery-user=root:secret",)
        node.start()
        has_joined(node)
        assert "secret" not in node.log_path.read_text()
        wait_until(lambda: doctor(capsys, *flags).keys() - {"certificate"} == {"no-backup"}, "all is well")
        monkeypatch.setattr(diagnosis, "CERTIFICATE_DAYS", 100_000)
        monkeypatch.setattr(diagnosis, "CLOCK_APART_S", -60)
        assert {"certificate", "clock"} <= doctor(capsys, *flags).keys()
        node.kill()
        wait_until(lambda: "no-majority" in doctor(capsys, *flags), "doctor needs no login")
