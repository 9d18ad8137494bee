"""One release of the chart in a namespace of its own, with a writer beside it."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from harness.deadlines import check

CHART: Final = Path(__file__).resolve().parents[2] / "deploy" / "chart"
WRITER: Final = Path(__file__).with_name("writer.py").read_text()
NAME: Final = "q-quorate"
MEMBERS: Final = "app.kubernetes.io/instance=q,app.kubernetes.io/component=member"
WITHIN_S: Final = 600.0
POLL_S: Final = 2.0


class CommandFailed(Exception):
    """kubectl or helm has failed."""


def eventually(condition: Callable[[], object], what: str) -> None:
    """Poll until the condition holds; a failing command counts as not yet."""
    deadline, failure = time.monotonic() + WITHIN_S, ""
    while True:
        try:
            if condition():
                return
        except CommandFailed as error:
            failure = f"; {error}"
        check(deadline, f"within {WITHIN_S:g} s: {what}{failure}")
        time.sleep(POLL_S)


class Release:
    """The release `q`. `values` are those of its next installation or upgrade."""

    def __init__(self, namespace: str, image: str, values: dict[str, object]) -> None:
        self.namespace = namespace
        self.image = image
        self.values = values
        self.url = f"https://{NAME}.{namespace}.svc:2379"

    def run(self, program: str, *words: str, given: str = "") -> str:
        command = [program, "--namespace", self.namespace, *words]
        ran = subprocess.run(command, input=given, capture_output=True, text=True, check=False, timeout=WITHIN_S + 60)
        if ran.returncode:
            raise CommandFailed(f"{program} {words[0]}: {ran.stderr.strip()[-1000:]}")
        return ran.stdout

    def kubectl(self, *words: str, given: str = "") -> str:
        return self.run("kubectl", *words, given=given)

    def get(self, *words: str) -> Any:
        return json.loads(self.kubectl("get", *words, "--output=json"))

    def apply(self, changed: dict[str, object]) -> None:
        """Install or upgrade."""
        self.values |= changed
        settings = [f"--set-json={name}={json.dumps(value)}" for name, value in self.values.items()]
        self.run("helm", "upgrade", "--install", "q", str(CHART), *settings)

    def pods(self) -> dict[str, tuple[str, int]]:
        """The id and the restarts of each member's pod."""
        return {
            pod["metadata"]["name"]: (
                pod["metadata"]["uid"],
                sum(each["restartCount"] for each in pod["status"].get("containerStatuses", ())),
            )
            for pod in self.get("pods", "--selector", MEMBERS)["items"]
        }

    def secrets(self) -> dict[str, dict[str, str]]:
        return {one["metadata"]["name"]: one["data"] for one in self.get("secrets", "--selector", MEMBERS)["items"]}

    def wait_for(self, size: int) -> dict[str, int]:
        """Wait until exactly `size` pods exist, are ready and vote. Returns their member ids."""
        names = {f"{NAME}-{position}" for position in range(size)}
        members: dict[str, int] = {}

        def is_complete() -> bool:
            pods = self.get("pods", "--selector", MEMBERS)["items"]
            if len(pods) != size or names != {pod["metadata"]["name"] for pod in pods if _is_ready(pod)}:
                return False
            members.clear()
            members.update(self.ask("members"))
            return members.keys() == names and all(members.values())

        eventually(is_complete, f"{size} members are ready and vote")
        return members

    def start_writer(self) -> None:
        secrets = [{"secret": {"name": f"{NAME}-{suffix}"}} for suffix in ("auth", "client-tls")]
        container = {
            "name": "writer",
            "image": self.image,
            "command": ["python", "-c", WRITER, "write", self.url],
            "resources": {"requests": {"cpu": "100m"}},  # without a request it starves on a busy node
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
            "volumeMounts": [{"name": "secrets", "mountPath": "/secrets"}],
        }
        spec = {
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 1,
            "securityContext": {"runAsNonRoot": True, "runAsUser": 2379, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [container],
            "volumes": [{"name": "secrets", "projected": {"sources": secrets}}],
        }
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "writer"}, "spec": spec}
        self.kubectl("create", "--filename=-", given=json.dumps(pod))

    def ask(self, command: str, url: str = "") -> Any:
        """The result of a command of `writer.py`."""
        return json.loads(self.kubectl("exec", "writer", "--", "python", "-c", WRITER, command, url or self.url))

    def answer(self, command: str) -> Any:
        """The first result that `ask` gets."""
        results: list[Any] = []

        def is_answered() -> bool:
            results.append(self.ask(command))
            return True

        eventually(is_answered, f"an answer to {command}")
        return results[0]

    def acknowledged(self) -> dict[int, float]:
        """The time of each acknowledged write, by its number."""
        lines = self.kubectl("logs", "writer").split("\n")[:-1]
        return {int(number): float(at) for number, at in map(str.split, lines)}


def _is_ready(pod: dict[str, Any]) -> bool:
    conditions = {each["type"]: each["status"] for each in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
