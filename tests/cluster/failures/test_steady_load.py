"""A cluster without faults keeps its leader, however busy it is."""

from harness.nodes import servers


def test_reads_without_a_pause_do_not_cost_the_leader_its_role(tmp_path):
    with servers.running(servers.quorate(), 3, tmp_path) as cluster:
        leader = cluster.leader()
        term = leader.status()["term"]
        # The generator writes its key first, then reads for three election timeouts.
        reads = ("range", "--endpoints", leader.endpoint, "--connections", "1", "--seconds", "3", "--warmup", "0")
        assert servers.load(["-m", "bench.load", *reads])["throughput"]  # a failed call raises
        assert term == leader.status()["term"]
