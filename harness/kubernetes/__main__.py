"""`make kubernetes`: a control plane moves to Quorate, outlives faults, a restore and an upgrade, and moves back.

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
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from harness import deadlines
from harness.kubernetes.machines import PROGRAMS, Machine
from harness.kubernetes.workload import OBJECT_BYTES, Workload
from harness.nodes import document, releases, servers
from harness.nodes.namespaces import isolated
from harness.programs import reference

WITHIN_S: Final = 300.0
REPLICAS: Final = 20
LOADERS: Final = 8  # clients that write the large objects
STEADY_S_MIN: Final = 10.0
COMPARED_S_MAX: Final = 330.0  # includes one of the API server's compactions
MOVE: Final = "Moving a kubeadm cluster, and back"
RESTORE: Final = "Restoring under a running control plane"


def scripts_of(heading: str) -> list[str]:
    """The blocks of commands in a section of the manual."""
    return re.findall(r"```sh\n(.*?)```", document.section("kubernetes.md", heading), re.DOTALL)


class Scenario:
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
        objects, failed = len(self.workload.acknowledged), self.workload.failed
        print(f"{time.strftime('%X')} {step}: {objects} objects, none lost, {failed} writes failed so far")
        for machine in self.machines:
            print(f"  {machine.name}: {machine.store_usage()}", flush=True)

    def write_steadily(self, until: float) -> None:
        """Write until this time of the monotonic clock, and print the share of a core that each store needed."""
        began, before = time.monotonic(), [machine.store_cpu_seconds() for machine in self.machines]
        with self.workload.writing():
            threading.Event().wait(max(until - began, STEADY_S_MIN))
        took_s = time.monotonic() - began
        cores = [(one.store_cpu_seconds() - then) / took_s for one, then in zip(self.machines, before, strict=True)]
        print(f"steady writes for {took_s:.0f} s: {', '.join(f'{share:.3f}' for share in cores)} cores")

    def move(self, product: servers.Product) -> None:
        """Follow the manual, with etcd's tools."""
        save, restore = scripts_of(MOVE)
        self.first.stop(*PROGRAMS)
        self._run(save, self.first)
        for machine in self.machines:
            machine.stop("etcd")
            self._run(restore, machine)
        self.start(product, self.machines)

    def restore(self) -> None:
        """Follow the manual while the API server runs. Its cache and its clients' watches have to notice."""
        save, restore = scripts_of(RESTORE)
        workload, api_server = self.workload, self.first.pods[PROGRAMS[0]]
        deleted = workload.write()
        self._run(save, self.first)
        self._wait(lambda: deleted in workload.cached(), "the saved objects in the cache")
        saved = workload.cached()
        added = workload.write()
        version = workload.delete(deleted)
        self._wait(lambda: workload.cached() == saved - {deleted} | {added}, "the later changes in the cache")
        for machine in self.machines:
            machine.stop("etcd")
        for machine in self.machines:
            self._run(restore, machine)
        self.start(self.quorate, self.machines)
        workload.acknowledged = workload.acknowledged - {added} | {deleted}
        self._wait(lambda: workload.cached() == saved, "the state of the backup in the cache")
        assert workload.is_expired(version), "an informer would continue its watch of the lost history"
        assert self.first.pods[PROGRAMS[0]] is api_server, "the API server has ended"

    def replace_each(self, end: Callable[[Machine], None], product: servers.Product) -> None:
        with self.workload.writing():
            for machine in self.machines:
                end(machine)
                self.start(product, [machine])

    def _run(self, script: str, machine: Machine) -> None:
        variables = {
            "PATH": f"{reference.DIRECTORY}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "NAME": machine.name,
            "CLIENT_URL": machine.client_url,
            "PEER_URL": machine.peer_url,
            "PKI": str(machine.pki),
            "DATA": str(machine.data),
            "MEMBERS": self.members,
        }
        with (self.directory / "commands.log").open("ab") as log:
            subprocess.run(
                ["sh", "-euc", script], cwd=self.directory, env=variables, stdout=log, stderr=log, check=True
            )

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        def holds() -> bool:
            self.first.start_control_plane(self.machines)
            return condition()

        deadlines.wait_until(holds, what, WITHIN_S)


def play(scenario: Scenario, megabytes: int, minutes: float) -> None:
    scenario.start(scenario.etcd, scenario.machines)
    scenario.workload.add_node()
    with scenario.workload.writing():
        scenario.check("on etcd")
    scenario.move(scenario.quorate)
    with ThreadPoolExecutor(LOADERS) as pool:
        list(pool.map(scenario.workload.write, [OBJECT_BYTES] * (megabytes * 1_000_000 // OBJECT_BYTES)))
    end = time.monotonic() + minutes * 60
    scenario.check("moved to Quorate")
    scenario.replace_each(lambda machine: machine.kill("etcd"), scenario.quorate)
    scenario.check("each member killed")
    with scenario.workload.writing():
        for machine in scenario.machines:
            machine.kill("etcd")
        scenario.start(scenario.quorate, scenario.machines)
    scenario.check("all members killed at once")
    with scenario.workload.writing():
        scenario.first.kill("etcd")
        shutil.rmtree(scenario.first.data)
        scenario.start(scenario.quorate, [scenario.first])
    scenario.check("a disk emptied")
    scenario.restore()
    scenario.check("restored from a backup")
    for product, step in (
        (releases.release(releases.ALL[-1]), "back to the last release"),
        (scenario.quorate, "upgraded"),
    ):
        scenario.replace_each(lambda machine: machine.stop("etcd"), product)
        scenario.check(step)
    scenario.write_steadily(until=end)
    scenario.check("after steady writes")
    scenario.move(scenario.etcd)
    scenario.check("moved back to etcd")
    scenario.write_steadily(until=time.monotonic() + min(minutes * 60, COMPARED_S_MAX))
    scenario.check("after steady writes on etcd")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=20, help="of large objects")
    parser.add_argument("--minutes", type=float, default=0, help="on Quorate with these objects, at least")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if missing := [name for name in ("kubeadm", *PROGRAMS, "ip", "unshare") if not shutil.which(name)]:
        sys.exit(f"not on PATH: {', '.join(missing)}; conda-forge's package kubernetes-server has those of Kubernetes")
    if not arguments.inside:
        sys.exit(subprocess.run(isolated(*sys.orig_argv, "--inside"), check=False).returncode)
    directory = Path(tempfile.mkdtemp(prefix="quorate-kubernetes-"))
    print(f"logs and data are in {directory}, which stays after a failure")
    play(Scenario(directory), arguments.megabytes, arguments.minutes)
    shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
