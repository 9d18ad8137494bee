"""`make kubernetes`: a control plane moves from etcd to Quorate, lives through faults and an upgrade, and moves back.

After each step, all acknowledged objects are listed and the controllers schedule a new deployment. The run has
namespaces of its own, so it reaches no other host and leaves no process behind.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Final

from harness import deadlines
from harness.kubernetes.machines import PROGRAMS, Machine
from harness.kubernetes.workload import OBJECT_BYTES, Workload
from harness.nodes import document, processes, releases, servers
from harness.nodes.namespaces import isolated
from harness.programs import reference

WITHIN_S: Final = 300.0
REPLICAS: Final = 20
LAST_RELEASE: Final = "0927024"
MOVE: Final = ("kubernetes.md", "Moving a kubeadm cluster, and back")


class Story:
    """Three machines with a store each; the first one has the control plane."""

    def __init__(self, directory: Path) -> None:
        self.first = Machine(directory, 1, None)
        self.machines = [self.first, Machine(directory, 2, self.first), Machine(directory, 3, self.first)]
        self.members = ",".join(f"{one.name}={one.peer_url}" for one in self.machines)
        self.directory = directory
        self.workload = Workload(self.first)
        self.quorate, self.etcd = servers.quorate(), servers.etcd(reference.server())
        self._steps = 0

    def start(self, product: servers.Product, machines: list[Machine]) -> None:
        for machine in machines:
            machine.start_store(product, self.members)
        self._wait(lambda: all(machine.is_ready() for machine in self.machines), "three ready members")
        self._wait(self.workload.is_served, "the API server")

    def check(self, step: str) -> None:
        self._steps += 1
        name = f"step-{self._steps}"
        self.workload.deploy(name, REPLICAS)
        self._wait(lambda: self.workload.scheduled(name) == REPLICAS, f"the pods of {name}")
        lost = self.workload.lost()
        assert not lost, f"{step}: lost {sorted(lost)}"
        used = [processes.usage(machine.pods["etcd"][1]) for machine in self.machines]
        print(
            f"{step}: {len(self.workload.acknowledged)} objects, none lost, {self.workload.failed} writes failed so far"
        )
        for machine, one in zip(self.machines, used, strict=True):
            print(f"  {machine.name}: {one.pss_bytes >> 20} MiB, {one.cpu_seconds:.0f} CPU seconds since its start")

    def move(self, product: servers.Product) -> None:
        """Follow the manual, with etcd's tools."""
        save, restore = re.findall(r"```sh\n(.*?)```", document.section(*MOVE), re.DOTALL)
        self.first.stop(*PROGRAMS)
        self._run(save, self.first)
        for machine in self.machines:
            machine.stop("etcd")
            self._run(restore, machine)
        self.start(product, self.machines)

    def replace_each(self, end: Callable[[Machine], None], product: servers.Product) -> None:
        with self.workload.writing():
            for machine in self.machines:
                end(machine)
                self.start(product, [machine])

    def _run(self, script: str, machine: Machine) -> None:
        variables = {
            "PATH": f"{reference.DIRECTORY}:{os.environ['PATH']}",
            "NAME": machine.name,
            "CLIENT_URL": machine.client_url,
            "PEER_URL": machine.peer_url,
            "PKI": str(machine.pki),
            "DATA": str(machine.data),
            "MEMBERS": self.members,
        }
        with (self.directory / "move.log").open("ab") as log:
            subprocess.run(
                ["sh", "-euc", script], cwd=self.directory, env=variables, stdout=log, stderr=log, check=True
            )

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        def has_come() -> bool:
            self.first.start_control_plane(self.machines)
            return condition()

        deadlines.wait_until(has_come, what, WITHIN_S)


def play(story: Story, megabytes: int, minutes: float) -> None:
    story.start(story.etcd, story.machines)
    story.workload.add_node()
    with story.workload.writing():
        story.check("on etcd")
    story.move(story.quorate)
    for _ in range(megabytes * 1_000_000 // OBJECT_BYTES):
        story.workload.write(OBJECT_BYTES)
    with story.workload.writing():
        threading.Event().wait(minutes * 60)
    story.check("moved to Quorate")
    story.replace_each(lambda machine: machine.kill("etcd"), story.quorate)
    story.check("each member killed")
    with story.workload.writing():
        for machine in story.machines:
            machine.kill("etcd")
        story.start(story.quorate, story.machines)
    story.check("all members killed at once")
    with story.workload.writing():
        story.first.kill("etcd")
        shutil.rmtree(story.first.data)
        story.start(story.quorate, [story.first])
    story.check("a disk emptied")
    for product, step in ((releases.release(LAST_RELEASE), "back to the last release"), (story.quorate, "upgraded")):
        story.replace_each(lambda machine: machine.stop("etcd"), product)
        story.check(step)
    story.move(story.etcd)
    story.check("moved back to etcd")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=20, help="of large objects")
    parser.add_argument("--minutes", type=float, default=0, help="of steady writes after them")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if missing := [name for name in ("kubeadm", *PROGRAMS, "ip", "unshare") if not shutil.which(name)]:
        sys.exit(f"not on PATH: {', '.join(missing)}; conda-forge's package kubernetes-server has those of Kubernetes")
    if not arguments.inside:
        sys.exit(subprocess.run(isolated(*sys.orig_argv, "--inside"), check=False).returncode)
    directory = Path(tempfile.mkdtemp(prefix="quorate-kubernetes-"))
    print(f"logs and data are in {directory}, which stays after a failure")
    play(Story(directory), arguments.megabytes, arguments.minutes)
    shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
