"""The members of a cluster of real etcd are swapped one at a time."""

import os
import random
import subprocess
import sys

from harness import seeds
from harness.callers.rpc import calling
from harness.checking.traffic import traffic
from harness.deadlines import BACK_WITHIN_S, wait_until
from harness.nodes import servers
from harness.nodes.cluster import page
from harness.programs import reference
from quorate.proto import rpc_pb2 as rpc
from quorate.swap.probes import CONVERTING
from tests.cluster.checked_load import judged, more
from tests.cluster.swap.etcds import VERSIONS, ended, of_etcd, swap

WAITING = "quorate: 1 of 3 members runs Quorate; swap another"


def wait_waiting(node):
    wait_until(lambda: WAITING in page(node, "/v3/maintenance/status", "{}")[1], "the status says that it waits")


def ctl(node, *words):
    command = [sys.executable, "-m", "quorate.ctl.quoratectl", "--endpoints", node.endpoint, "--command-timeout=60s"]
    return subprocess.run([*command, *words], capture_output=True, text=True, check=False).stdout


def unswap(node, *flags):
    command = [sys.executable, "-m", "quorate.ctl.quorateutl", "unswap", "--data-dir", node.data_dir, *flags]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@VERSIONS
def test_no_write_is_lost_while_three_members_are_swapped_in_any_order(version):
    seed = seeds.drawn()
    print("seed", seed)
    dice = random.Random(seed)
    with of_etcd(version, 3, "--snapshot-count=100") as cluster, traffic(cluster.endpoints, 4, seed=seed) as crowd:
        for number, node in enumerate(dice.sample(cluster.nodes, 3)):
            more(crowd, 200, f"before swap {number}", BACK_WITHIN_S)
            may_kill = version != "3.5"  # up to 3.5.2, a killed etcd may itself lose an applied entry
            (node.kill if may_kill and dice.random() < 0.7 else node.stop)()
            swap(node)
            if number == 0:
                wait_waiting(node)
            else:
                node.wait_ready()
        more(crowd, 200, "after the last swap", BACK_WITHIN_S)
        judged(cluster, crowd)


def test_a_member_goes_back_to_etcd_only_while_it_waits(tmp_path):
    with of_etcd(reference.GENERATION, 3, "--pre-vote=false", ready=False) as cluster:
        first, second, _ = cluster.nodes
        wal_dir = f"--wal-dir={tmp_path / 'wal'}"
        first.flags += (wal_dir,)
        cluster.start()
        etcd = first.product
        for end in (first.stop, first.kill):
            end()
            swap(first)
            wait_waiting(first)
        first.wait_logged(WAITING)
        assert f"{second.name} still runs etcd: swap it" in ctl(first, "doctor")
        assert "stop it first" in unswap(first, wal_dir).stderr
        first.stop()
        first.product = etcd
        ended(first)
        assert 0 == unswap(first, wal_dir).returncode
        first.start_and_wait()

        for node in (first, second):
            node.kill()
            swap(node)
        first.wait_ready()
        first.stop()
        assert "could split the cluster" in unswap(first, wal_dir).stderr


def test_a_member_that_converts_answers_probes_and_can_be_stopped(tmp_path):
    with of_etcd(reference.GENERATION, 1) as cluster:
        (node,) = cluster.nodes
        node.stop()
        os.mkfifo(stall := node.data_dir / "member/wal/stall.wal")  # opening it blocks, like a slow disk
        node.flags += ("--log-level=info", f"--log-outputs={tmp_path / 'log'}")
        swap(node)
        wait_until(lambda: page(node, "/livez")[0] == 200, "the member is alive")
        assert (503, f"{CONVERTING}\n") == page(node, "/readyz")
        node.process.terminate()
        node.wait_ended()
        stall.unlink()
        node.start_and_wait()
        assert "converted the data of etcd" in (tmp_path / "log").read_text()


def test_a_learner_and_an_alarm_stay():
    with of_etcd(reference.GENERATION, 1) as cluster:
        (voter,) = cluster.nodes
        learner = servers.newcomer(cluster, "learner")
        cluster.nodes.append(learner)
        add = rpc.MemberAddRequest(peerURLs=[learner.peer_url], isLearner=True)
        voter.wait_answer("/etcdserverpb.Cluster/MemberAdd", add.SerializeToString())
        learner.start()
        learner.wait_answer("/etcdserverpb.Maintenance/Status", b"")
        with calling(voter.endpoint) as caller:
            alarm = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=1 << 63, alarm=rpc.NOSPACE)
            alarms = caller.unary("Maintenance/Alarm", alarm).alarms
            members = caller.unary("Cluster/MemberList", rpc.MemberListRequest(linearizable=True)).members
        for node in (learner, voter):
            node.stop()
            swap(node)
        voter.wait_answer("/etcdserverpb.Maintenance/Status", b"")
        with calling(voter.endpoint) as caller:
            assert alarms == caller.unary("Maintenance/Alarm", rpc.AlarmRequest()).alarms
            assert members == caller.unary("Cluster/MemberList", rpc.MemberListRequest()).members
        promote = rpc.MemberPromoteRequest(ID=next(member.ID for member in members if member.isLearner))
        voter.wait_answer("/etcdserverpb.Cluster/MemberPromote", promote.SerializeToString())
