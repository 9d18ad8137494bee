"""The tour of the manual, command by command. Variables replace the default ports and the time limits."""

import shutil
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.nodes import document
from harness.nodes.document import Block

CLIENT, PEER = "http://127.0.0.1:2379", "http://127.0.0.1:2380"
ENVIRONMENT = {
    "ETCD_LISTEN_CLIENT_URLS": CLIENT,
    "ETCD_ADVERTISE_CLIENT_URLS": CLIENT,
    "ETCD_LISTEN_PEER_URLS": PEER,
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": PEER,
    "ETCD_ELECTION_TIMEOUT": "20000",  # a request may wait for two of these
    "ETCDCTL_ENDPOINTS": CLIENT,
    "ETCDCTL_COMMAND_TIMEOUT": "90s",
    "ETCDCTL_DIAL_TIMEOUT": "90s",
}
RESTORE = f"quorateutl restore --initial-cluster default={PEER} --initial-advertise-peer-urls {PEER}"


@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not installed")
@pytest.mark.timeout(900)
def test_the_tour_has_the_documented_output(tmp_path: Path) -> None:
    story = [block for heading in document.headings("tour.md") for block in document.blocks("tour.md", heading)]
    start, *rest = (Block(block.language, block.text.replace("quorateutl restore", RESTORE)) for block in story)
    with document.shell(tmp_path, ENVIRONMENT) as shell:
        shell.start(start.text)
        shell.wait_ready()
        # A reader is slower than the start of the backup process.
        wait_until(lambda: "quorate_backup_shipping 1" in shell.run(f"curl --silent {CLIENT}/metrics"), "it ships")
        shell.play(rest)
