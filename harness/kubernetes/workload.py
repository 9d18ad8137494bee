"""Objects that a client writes through the API server, and the check that none of them is lost."""

from __future__ import annotations

import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from typing import Final

import httpx

from harness.kubernetes.machines import Machine

DEFAULT: Final = "/api/v1/namespaces/default"
DEPLOYMENTS: Final = "/apis/apps/v1/namespaces/default/deployments"
OBJECT_BYTES: Final = 100_000
WRITE_EVERY_S: Final = 0.05
_ONLY_METADATA: Final = {"Accept": "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"}


class Workload:
    """A client of the API server that remembers its acknowledged writes."""

    def __init__(self, machine: Machine) -> None:
        self._api = httpx.Client(
            base_url=f"https://{machine.address}:6443", verify=machine.admin(), timeout=60, trust_env=False
        )
        self._numbers = count()
        self.acknowledged: set[str] = set()
        self.failed = 0

    def is_served(self) -> bool:
        with suppress(httpx.TransportError):
            return self._api.get("/readyz").is_success and self._api.get(DEFAULT).is_success
        return False

    def add_node(self) -> None:
        """Add a node without a kubelet. The pods tolerate that."""
        room = {"cpu": "1000", "memory": "1Ti", "pods": "1000"}
        node = {"metadata": {"name": "worker"}, "status": {"capacity": room, "allocatable": room}}
        self._api.post("/api/v1/nodes", json=node).raise_for_status()

    def deploy(self, name: str, replicas: int) -> None:
        pod = {"containers": [{"name": "c", "image": "none"}], "tolerations": [{"operator": "Exists"}]}
        template = {"metadata": {"labels": {"app": name}}, "spec": pod}
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
        self._api.post(DEPLOYMENTS, json={"metadata": {"name": name}, "spec": spec}).raise_for_status()

    def scheduled(self, name: str) -> int:
        """The number of a deployment's pods that have a node."""
        query = {"labelSelector": f"app={name}", "fieldSelector": "spec.nodeName=worker"}
        return len(self._api.get(f"{DEFAULT}/pods", params=query).json().get("items", ()))

    def write(self, size_bytes: int = 100) -> None:
        name = f"object-{next(self._numbers)}"
        created = {"metadata": {"name": name}, "data": {"value": random.Random(name).randbytes(size_bytes // 2).hex()}}
        with suppress(httpx.TransportError):
            if self._api.post(f"{DEFAULT}/configmaps", json=created).is_success:
                self.acknowledged.add(name)
                return
        self.failed += 1

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Write steadily during the block."""
        ended = threading.Event()

        def run() -> None:
            while not ended.wait(WRITE_EVERY_S):
                self.write()

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()

    def lost(self) -> set[str]:
        """The acknowledged objects that a consistent list in pages lacks."""
        missing, token = set(self.acknowledged), ""
        while True:
            query = {"limit": "500", "continue": token}
            page = (
                self._api.get(f"{DEFAULT}/configmaps", params=query, headers=_ONLY_METADATA).raise_for_status().json()
            )
            missing -= {item["metadata"]["name"] for item in page["items"]}
            if not (token := page["metadata"].get("continue", "")):
                return missing
