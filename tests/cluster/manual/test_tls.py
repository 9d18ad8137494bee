"""The commands of docs/tls.md, run unchanged except for the ports."""

import shutil
from pathlib import Path

import pytest

from harness.nodes import document
from harness.programs.etcd import etcdctls


@pytest.mark.skipif(not etcdctls() or shutil.which("curl") is None, reason="etcdctl or curl is not installed")
def test_certificates_are_renewed_and_the_ca_is_rotated_without_a_restart(tmp_path: Path) -> None:
    cluster = document.blocks("tls.md", "Three members with TLS")
    with document.shell(tmp_path) as shell:
        (certificates,) = document.blocks("tls.md", "Certificates")
        assert shell.run(certificates.text).count("good for") == 3
        shell.play(cluster)
        for heading in document.headings("rotation.md"):
            shell.play(document.blocks("rotation.md", heading))
        # Open connections prove nothing about the peer ports: a restarted member has to dial and be dialled anew.
        shell.play(cluster[-3:])
