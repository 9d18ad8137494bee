"""A cluster with its operator, who asks the doctor and pastes its commands into a shell."""

from __future__ import annotations

import json
import os
import shlex
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx

from harness.deadlines import MissedDeadline, wait_until
from harness.nodes import secure
from harness.nodes.cluster import quorate_cluster
from harness.nodes.servers import Cluster, Node
from harness.tls.authority import Authority
from quorate.node.tls.certificates import Purpose, Subject

Finding = dict[str, Any]
PATH = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
USERS = ("user add root:secret", "user grant-role root root", "auth enable")
NO_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # httpx would load all public CAs for each request
WITHIN_S = 60.0
OF_THIS_MACHINE = ("slow-disk",)  # its disk may be busy


def faults(findings: list[Finding]) -> list[str]:
    found = (each for each in findings if each["level"] in ("bad", "warning") and each["type"] not in OF_THIS_MACHINE)
    return [each["text"] for each in found]


def ask_command(endpoint: str, *flags: str, **exported: str) -> list[Finding]:
    """The findings of `quoratectl doctor` in a shell that exports its settings. Empty if no member gives a report."""
    environment = {"PATH": PATH, "ETCDCTL_ENDPOINTS": endpoint, **exported}
    ran = subprocess.run(
        ["quoratectl", "doctor", "-w", "json", *flags], env=environment, capture_output=True, check=False
    )
    if ran.returncode == 2:
        return []
    assert ran.stdout, ran.stderr
    findings = json.loads(ran.stdout)["findings"]
    assert any(each["level"] in ("bad", "warning") for each in findings) == bool(ran.returncode)
    assert "_ssl.c" not in str(findings)
    return findings


@dataclass
class Site:
    """The operator talks to the first member. The shell exports its settings, as the manual's shells do."""

    cluster: Cluster
    authority: Authority | None = None
    exported: dict[str, str] = field(default_factory=dict)

    @property
    def nodes(self) -> list[Node]:
        return self.cluster.nodes

    def url(self, node: Node | None = None) -> str:
        return f"{'https' if self.authority else 'http'}://{(node or self.nodes[0]).endpoint}"

    def http(self, method: str, path: str, at: Node | None = None, **more: Any) -> httpx.Response:
        context = self.nodes[0].context or NO_TLS
        return httpx.request(method, self.url(at) + path, **{"verify": context, "timeout": 60, **more})

    def command(self) -> list[Finding]:
        return ask_command(self.url(), "--command-timeout=8s", **self.exported)

    def route(self, **more: Any) -> list[Finding]:
        findings = self.http("GET", "/v1/doctor", **more).json().get("findings", [])
        assert "_ssl.c" not in str(findings)
        return findings

    def named(self, *types: str, about: Node | None = None, by: tuple[str, ...] = ("command", "route")) -> Finding:
        """Wait until the command and the route have a finding of one of these types. Returns that of the last."""
        seen: list[Finding] = []

        def matching() -> list[Finding]:
            return [each for each in seen if each["type"] in types and (about is None or about.name in each["text"])]

        def is_named(way: str) -> bool:
            seen[:] = getattr(self, way)()
            return bool(matching())

        for way in by:
            try:
                wait_until(lambda: is_named(way), f"the {way} names {types}", WITHIN_S)  # noqa: B023 - called at once
            except MissedDeadline as missed:
                raise MissedDeadline(f"{missed}; it has {seen}") from None
        return matching()[0]

    def wait_well(self) -> None:
        """Wait until the doctor finds no fault, and each member accepts a write."""
        seen: list[Finding] = []

        def is_well() -> bool:
            seen[:] = self.command()
            return bool(seen) and not faults(seen)

        try:
            wait_until(is_well, "all is well", WITHIN_S)
        except MissedDeadline as missed:
            raise MissedDeadline(f"{missed}; the doctor has {faults(seen)}") from None
        self.cluster.wait_ready()

    def script(self, command: str, **variables: str) -> list[str]:
        exported = {"ETCDCTL_ENDPOINTS": self.url(), **self.exported, **variables}
        return [
            "sh",
            "-c",
            "".join(f"export {name}={shlex.quote(text)}\n" for name, text in exported.items()) + command,
        ]

    def run(self, command: str, **variables: str) -> subprocess.CompletedProcess[str]:
        script, directory = self.script(command, **variables), self.cluster.directory
        return subprocess.run(
            script, env={"PATH": PATH}, cwd=directory, input="", capture_output=True, text=True, check=False
        )

    def paste(self, *commands: str, **variables: str) -> str:
        """Run commands that have to succeed. Returns their output."""
        ran = [self.run(command, **variables) for command in commands]
        assert ran
        assert not any(each.returncode for each in ran), ran
        return "".join(each.stdout for each in ran)

    def paste_start(self, node: Node, command: str, **variables: str) -> None:
        """Run the command that starts a member, as this node."""
        node.launch(self.script(command, **variables), {**os.environ, "PATH": PATH})


@contextmanager
def site(size: int, *flags: str, has_tls: bool = False, start: bool = True) -> Iterator[Site]:
    """With `has_tls`, clients and members need certificates, and users are checked.

    The names of the members are unique on this machine, because `quorate supervisorctl` finds a node by its name.
    """
    with quorate_cluster(size, ready=False) as cluster:
        made, suffix = Site(cluster), cluster.nodes[0].client_port
        for node in cluster.nodes:
            node.name += f"-{suffix}"
        if has_tls:
            made.authority = Authority(cluster.directory, "cluster")
            cert, key, _ = made.authority.files("root", Subject("root"), Purpose.CLIENT)
            made.exported = {"ETCDCTL_CACERT": str(made.authority.ca_file), "ETCDCTL_CERT": cert, "ETCDCTL_KEY": key}
        for node in cluster.nodes:
            node.flags = (*node.own_flags(cluster.nodes), "--bcrypt-cost=4", *flags)
            if made.authority:
                secure.encrypt(made.authority, node)
                node.context = made.authority.dialler(cert, key)
        if start:
            cluster.start()
        if has_tls:
            made.paste(*(f"quoratectl {words}" for words in USERS))
        yield made
