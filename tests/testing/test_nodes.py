"""Temporary nodes for tests, and the fixtures that pytest finds by itself."""

import errno
import socket
import subprocess
import sys

import pytest

from harness.deadlines import wait_until
from quorate.client import Client, OutcomeUnknownError
from quorate.testing import Cluster, Node, NotReadyError
from quorate.testing.members import MARK, end, marked, new_mark
from quorate.testing.ports import free_port

pytest_plugins = ("pytester",)


def test_a_node_keeps_its_data_until_it_is_removed() -> None:
    with Node() as node, node.client(timeout_s=30) as client:
        client.put("a", "1")
        node.restart()
        assert client.value("a") == b"1"
        node.stop()
        node.start()
        assert client.value("a") == b"1"
        with node.paused(), pytest.raises(TimeoutError):
            client.get("a", timeout_s=0.3)
        assert client.value("a") == b"1"
    assert not node.directory.exists()
    assert not marked(node.mark)


def test_a_node_that_cannot_start_gives_the_reason() -> None:
    with pytest.raises(NotReadyError, match="no-such-flag"), Node("--no-such-flag"):
        pass


def test_members_of_a_cluster_know_each_other() -> None:
    with Cluster(3) as cluster, cluster.client(timeout_s=30) as client:
        client.put("a", "1")
        cluster.nodes[0].kill()
        wait_until(lambda: _is_written(client), "the others accept writes")
        with cluster.nodes[1].client(timeout_s=30) as one:
            assert one.value("a") == b"2"


def _is_written(client: Client) -> bool:
    try:
        client.put("a", "2")
    except OutcomeUnknownError:  # it was on its way to the killed member, which may have been the leader
        return False
    return True


def test_pytest_finds_the_fixtures_by_itself(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        """
        def test_first(quorate_client):
            assert quorate_client.value("a") is None
            quorate_client.put("a", "1")

        def test_second(quorate_node, quorate_client):
            assert quorate_client.value("a") is None
            with quorate_node.client() as client:
                client.put("b", "2")
            assert quorate_client.value("b") == b"2"
        """
    )
    pytester.runpytest_subprocess("-p", "no:cacheprovider").assert_outcomes(passed=2)


def test_a_killed_process_has_given_up_its_port() -> None:
    """A large process needs a while for its exit, and is not found by its environment meanwhile."""
    port, mark = free_port(), new_mark()
    code = f"import socket; s = socket.create_server(('127.0.0.1', {port})); m = b'x' * (300 << 20); print(); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-uc", code], env={MARK: mark}, **pipes) as process:
        assert process.stdout.readline()
        end(None, mark, kill_after_s=0)
        with socket.socket() as probe:
            assert probe.connect_ex(("127.0.0.1", port)) == errno.ECONNREFUSED
