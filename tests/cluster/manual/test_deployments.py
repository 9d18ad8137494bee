"""The deployments of docs/deploying.md and docs/tls.md, command by command."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from harness.nodes import document
from harness.nodes.document import Shell
from harness.programs.etcd import etcdctls
from tests.cluster.manual.engine import engine_answers

IN_CONTAINERS: Final = "A container with a configuration file"
ONE: Final = ("deploying.md", "One node")
THREE: Final = ("deploying.md", "Three members")
PLAYED: Final = [  # sections that continue each other
    [ONE, ("deploying.md", "From one member to three")],
    [THREE, ("tls.md", "Certificates"), ("tls.md", "From plain to TLS, member by member")],
    [("deploying.md", "A configuration file")],
    [("v2.md", "Keys")],
]


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    with document.shell(tmp_path) as opened:
        yield opened


@pytest.mark.skipif(not etcdctls() or shutil.which("curl") is None, reason="etcdctl or curl is not installed")
@pytest.mark.parametrize("sections", PLAYED, ids=lambda sections: sections[-1][1])
def test_a_deployment_has_the_documented_output(shell: Shell, sections: list[tuple[str, str]]) -> None:
    shell.play([block for section in sections for block in document.blocks(*section)])


@pytest.mark.containers
@pytest.mark.timeout(900)
def test_a_container_accepts_a_configuration_file(tmp_path: Path) -> None:
    if not engine_answers():
        pytest.skip("no Docker engine answers")
    with document.shell(tmp_path) as shell:
        file, commands, answer = document.blocks("deploying.md", IN_CONTAINERS)
        name = f"quorate-{shell.mark}"
        shell.write(file.text)
        text = commands.text.replace(" n1 ", f" {name} ").replace("--volumes n1", f"--volumes {name}")
        text = text.replace("--tag quorate .", f"--tag quorate {document.ROOT}")
        text = text.replace("--wait 60\n", "--wait 240\n")  # other tests may share the machine
        try:
            said = shell.run(text)
        finally:
            subprocess.run(["docker", "rm", "--force", "--volumes", name], capture_output=True, timeout=60, check=False)
        assert document.is_shown(said, answer.text.replace("\nn1\n", f"\n{name}\n")), said
