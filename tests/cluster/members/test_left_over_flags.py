"""One member of three starts with left-over flags on a disk that has changed. The two others keep their history.

The cases cover each flag, disk and timing of the peers. `tests/consensus/start/test_left_over_flags.py` has all
combinations.
"""

import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

import grpc
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes import members
from harness.nodes.calls import get, put
from harness.nodes.cluster import paused, quorate_cluster
from harness.nodes.servers import Cluster, Node, restore_flags
from quorate.ctl import quoratectl
from quorate.proto import rpc_pb2 as rpc
from tests.cluster.disks.healing import heals
from tests.ctl.offline import utl_ok

FORCE = "--force-new-cluster"
SECOND = "has begun a second history"


@contextmanager
def three_members(is_grown: bool, disk: str) -> Iterator[Cluster]:
    """A cluster whose first member is down and has this disk. Copy and backup are older than the other members."""
    with quorate_cluster(1 if is_grown else 3) as cluster:
        first = cluster.nodes[0]
        saved = cluster.directory / "saved"
        if disk == "restored":
            assert 0 == quoratectl.run(["snapshot", "save", str(saved), "--endpoints", first.endpoint])
        elif disk == "old copy":
            with paused(first):
                shutil.copytree(first.data_dir / "member", saved / "member")
        while len(cluster.nodes) < 3:
            members.grow(cluster, first, f"infra{len(cluster.nodes) + 1}")
        put(first, b"k", b"acknowledged")
        wait_until(lambda: all(member.name for member in members.members(first).values()), "all have started")
        first.kill()
        for node in cluster.nodes[1:]:
            node.wait_ready()
        if disk != "whole":
            shutil.rmtree(first.data_dir)
        if disk == "old copy":
            saved.rename(first.data_dir)
        yield cluster


def read(node: Node) -> list[bytes] | None:
    """The values of a linearizable read; None without an answer."""
    with suppress(grpc.RpcError), calling(node.endpoint) as caller:
        return [kv.value for kv in caller.unary("KV/Range", rpc.RangeRequest(key=b"k"), timeout_s=1).kvs]
    return None


@pytest.mark.parametrize(
    ("is_grown", "flags", "disk", "peers", "sentence"),
    [
        (False, FORCE, "empty", "there", "has no data to continue with"),
        (False, FORCE, "whole", "there", "other members run"),
        (False, FORCE, "old copy", "late", SECOND),
        (False, "short", "empty", "there", SECOND),
        (False, "existing", "restored", "there", ""),
        (True, "", "empty", "late", SECOND),
        (True, "existing", "old copy", "there", SECOND),
        (True, "join", "restored", "late", SECOND),
        (True, "replace", "empty", "there", ""),
    ],
)
def test_a_member_ends_in_the_cluster_or_with_one_sentence(
    is_grown: bool, flags: str, disk: str, peers: str, sentence: str
) -> None:
    with three_members(is_grown, disk) as cluster:
        first, *others = cluster.nodes
        usual, join = first.flags, f"--join=http://{others[0].endpoint}"
        if disk == "restored":
            utl_ok("snapshot", "restore", cluster.directory / "saved", *restore_flags(first.flags))
            for node in others * (not is_grown):  # a new leader does not know how far the member's log had come
                node.kill()
                node.start()
            others[0].wait_ready()
        first.flags += {
            FORCE: (FORCE,),
            "short": (f"--initial-cluster={first.name}={first.peer_url}",),
            "existing": ("--initial-cluster-state=existing",),
            "join": (join,),
            "replace": (join, f"--replace={others[1].name}"),
        }.get(flags, ())
        with ExitStack() as absent:
            for node in others * (peers == "late"):
                absent.enter_context(paused(node))
            first.start()
            if peers == "late":  # nothing tells it from the only member of a cluster
                first.wait_ready()

        def has_settled() -> bool:
            values = read(first)
            assert values in (None, [b"acknowledged"]) or peers == "late"
            return members.has_ended(first) if sentence else values is not None

        wait_until(has_settled, "the member has ended or serves", 60)
        if sentence:
            assert sentence in first.log_path.read_text().splitlines()[-1]
            assert "Traceback" not in first.log_path.read_text()
        if sentence == SECOND and peers == "late":
            with paused(others[0]), paused(others[1]):
                first.kill()
                first.start()
                first.wait_ended()
        if sentence:  # follow the advice
            first.kill()
            if sentence == SECOND:
                shutil.rmtree(first.data_dir)
            first.flags = (*usual, join) if sentence == SECOND else usual
            first.start()
        heals(cluster, first)
        assert [b"acknowledged"] * 3 == [get(node, b"k") for node in cluster.nodes]
