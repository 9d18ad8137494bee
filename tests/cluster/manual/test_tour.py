"""The tour of the manual, command by command. Variables replace the default ports and the time limits."""

import re
import shutil
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.nodes import document
from harness.nodes.document import Block, Shell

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


def is_backed_up(shell: Shell) -> bool:
    page = shell.run(f"curl --silent {CLIENT}/metrics")
    revisions = re.findall(r"^(?:quorate_backup|etcd_debugging_mvcc_current)_revision (\d+)", page, re.MULTILINE)
    return len(revisions) == 2 and revisions[0] == revisions[1]


@pytest.mark.skipif(shutil.which("curl") is None, reason="curl is not installed")
@pytest.mark.timeout(900)
def test_the_tour_has_the_documented_output(tmp_path: Path) -> None:
    with document.shell(tmp_path, ENVIRONMENT) as shell:
        for heading in document.headings("tour.md"):
            if heading == "Restore the backup":  # a reader is slower than the backup
                wait_until(lambda: is_backed_up(shell), "the backup has all changes", within_s=300)
            story = document.blocks("tour.md", heading)
            shell.play([Block(block.language, block.text.replace("quorateutl restore", RESTORE)) for block in story])
