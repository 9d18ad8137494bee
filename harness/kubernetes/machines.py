"""Control-plane machines as kubeadm sets them up. Each is a directory and an address; its pods run as processes."""

from __future__ import annotations

import os
import re
import shutil
import ssl
import subprocess
from base64 import b64decode
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import yaml

from harness.nodes import processes
from harness.nodes.servers import Product
from quorate.node.check import health
from quorate.testing.members import MARK, end, marked, new_mark

PHASES: Final = ("certs all", "kubeconfig all", "etcd local", "control-plane all")
PROGRAMS: Final = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
CONFIGURATION: Final = """
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {address}}}
nodeRegistration: {{name: {name}, criSocket: "unix:///none"}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {version}
encryptionAlgorithm: ECDSA-P256
"""


def output(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


class Machine:
    """One machine. All machines share the network, so each has a loopback address of its own for its store."""

    def __init__(self, parent: Path, number: int, first: Machine | None) -> None:
        """Run kubeadm. The machine gets the authority of `first`."""
        self.name, self.address, self._loopback = f"m{number}", f"10.0.1.{number}", f"127.0.1.{number}"
        self.root = parent / self.name
        self.pki, self.data = self.root / "etc/kubernetes/pki", self.root / "var/lib/etcd"
        self.client_url, self.peer_url = f"https://{self.address}:2379", f"https://{self.address}:2380"
        self.pods: dict[str, tuple[subprocess.Popen[bytes], str]] = {}  # by name: the process and its mark
        (self.pki / "etcd").mkdir(parents=True)
        if first is not None:
            for name in ("ca.crt", "ca.key"):
                shutil.copy(first.pki / "etcd" / name, self.pki / "etcd")
        # Peers check the source of a connection, and each certificate names 127.0.0.1.
        output("ip", "route", "add", "local", self.address, "dev", "lo", "src", "127.0.0.1")
        version = output("kubeadm", "version", "--output=short").strip()
        (self.root / "kubeadm.yml").write_text(CONFIGURATION.format(**vars(self), version=version))
        for phase in PHASES:
            output("kubeadm", "init", "phase", *phase.split(), "--rootfs", self.root, "--config=/kubeadm.yml")

    def start_store(self, product: Product, members: str) -> None:
        words = [word.replace("127.0.0.1", self._loopback) for word in self._command("etcd")[1:]]
        self._start("etcd", [*product.command, *words, f"--initial-cluster={members}"], product.environment)

    def start_control_plane(self, stores: Sequence[Machine]) -> None:
        for name in PROGRAMS:
            if name not in self.pods or self.pods[name][0].poll() is not None:  # as the kubelet does
                servers = [f"--etcd-servers={','.join(one.client_url for one in stores)}"] * (name == PROGRAMS[0])
                words = [word for word in self._command(name) if not word.startswith("--etcd-servers")]
                self._start(name, [*words, *servers], {})

    def stop(self, *names: str) -> None:
        for name in names:
            end(*self.pods.pop(name))

    def kill(self, *names: str) -> None:
        for name in names:
            end(*self.pods.pop(name), kill_after_s=0)

    def is_ready(self) -> bool:
        """The answer to the pod's readiness probe."""
        return health(f"http://{self._loopback}:2381/readyz")[0]

    def store_cpu_seconds(self) -> float:
        return processes.usage(self.pods["etcd"][1]).cpu_seconds

    def store_usage(self) -> str:
        """Memory and CPU of the store since its start. The peak is an upper bound: the sum of each process's own."""
        mark = self.pods["etcd"][1]
        used = processes.usage(mark)
        statuses = "".join(Path(f"/proc/{pid}/status").read_text() for pid in marked(mark))
        peak_kib = sum(map(int, re.findall(r"^VmHWM:\s*(\d+)", statuses, re.MULTILINE)))
        return f"{used.pss_bytes >> 20} MiB, at most {peak_kib >> 10} MiB, {used.cpu_seconds:.0f} CPU seconds"

    def admin(self) -> ssl.SSLContext:
        """The TLS settings of a client of the API server who may do everything."""
        (user,) = yaml.safe_load((self.root / "etc/kubernetes/super-admin.conf").read_text())["users"]
        pair = self.root / "admin.pem"
        pair.write_bytes(b"".join(b64decode(user["user"][f"client-{part}-data"]) for part in ("certificate", "key")))
        context = ssl.create_default_context(cafile=self.pki / "ca.crt")
        context.load_cert_chain(pair)
        return context

    def _command(self, pod: str) -> list[str]:
        manifest = yaml.safe_load((self.root / "etc/kubernetes/manifests" / f"{pod}.yaml").read_text())
        (container,) = manifest["spec"]["containers"]
        return [word.replace("=/", f"={self.root}/") for word in container["command"]]

    def _start(self, pod: str, command: list[str], environment: Mapping[str, str]) -> None:
        mark = new_mark()
        with (self.root / f"{pod}.log").open("ab") as log:
            variables = {"PATH": os.environ["PATH"], **environment, MARK: mark}
            self.pods[pod] = subprocess.Popen(command, env=variables, cwd=self.root, stdout=log, stderr=log), mark
